"""Tests of `flip.cli.evaluation`."""
