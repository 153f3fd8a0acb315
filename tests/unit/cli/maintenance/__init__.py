"""Tests of `flip.cli.maintenance`."""
