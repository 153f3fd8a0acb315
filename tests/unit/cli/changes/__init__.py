"""Tests of `flip.cli.changes`."""
