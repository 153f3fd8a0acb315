"""Tests of `flip.reconciler.local`."""
