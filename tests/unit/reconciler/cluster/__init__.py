"""Tests of `flip.reconciler.cluster`."""
