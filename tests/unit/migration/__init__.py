"""Tests of `flip.migration`."""
