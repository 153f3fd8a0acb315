"""Tests of `flip.simulation.invariants`."""
