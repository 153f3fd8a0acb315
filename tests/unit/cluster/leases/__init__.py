"""Tests of `flip.cluster.leases`."""

from tests.support.marks import first_tier

MARKS = [first_tier]  # safety
