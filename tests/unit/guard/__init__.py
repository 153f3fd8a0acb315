"""Tests of `flip.guard`."""

from tests.support.marks import first_tier

MARKS = [first_tier]  # safety
