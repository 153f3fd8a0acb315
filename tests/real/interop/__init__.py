"""Tests of flip against the real programs that it is deployed with."""

from tests.support.marks import needs_lan

MARKS = [needs_lan]
