"""Tests of `flip.reconciler.candidacy`."""
