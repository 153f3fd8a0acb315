"""Whole clusters in the simulator."""

from tests.support.marks import slow

MARKS = [slow]
