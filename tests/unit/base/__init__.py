"""Tests of `flip.base`."""
