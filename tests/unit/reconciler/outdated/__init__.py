"""Tests of `flip.reconciler.outdated`."""
