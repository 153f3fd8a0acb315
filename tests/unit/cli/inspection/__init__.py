"""Tests of `flip.cli.inspection`."""
