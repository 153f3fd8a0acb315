"""Tests of `flip.simulation.picture`."""
