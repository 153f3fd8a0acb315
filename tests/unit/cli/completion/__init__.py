"""Tests of `flip.cli.completion`."""
