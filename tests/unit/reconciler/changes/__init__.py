"""Tests of `flip.reconciler.changes`."""
