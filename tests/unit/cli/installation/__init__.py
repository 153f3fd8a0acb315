"""Tests of `flip.cli.installation`."""
