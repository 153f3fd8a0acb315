"""Tests of `flip.config.parsing`."""
