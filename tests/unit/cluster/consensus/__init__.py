"""Tests of `flip.cluster.consensus`."""

from tests.support.marks import first_tier

MARKS = [first_tier]  # safety
