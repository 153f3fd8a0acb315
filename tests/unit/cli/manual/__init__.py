"""Tests of `flip.cli.manual`."""
