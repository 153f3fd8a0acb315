"""Tests for `flip.reconciler.checks.states`."""
