"""Tests of `flip.simulation.invariants` and `tests.simulated.oracles`."""
