"""Tests of `flip.reconciler.per_system`."""
