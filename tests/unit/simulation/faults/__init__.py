"""Tests of `flip.simulation.faults`."""
