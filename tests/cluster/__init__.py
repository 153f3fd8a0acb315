"""Tests of `flip.cluster`."""
