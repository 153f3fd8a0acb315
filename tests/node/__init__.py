"""Tests of `flip.node`."""
