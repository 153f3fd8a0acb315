"""Tests of `flip.config.changes`."""
