"""Tests of `flip.reconciler.exits`."""
