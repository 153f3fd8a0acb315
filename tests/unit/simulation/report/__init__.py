"""Tests of `flip.simulation.report`."""
