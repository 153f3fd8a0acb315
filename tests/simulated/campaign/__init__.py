"""Campaigns of random schedules: their generators, their runs, and shrinking a failure."""

from tests.support.marks import slow

MARKS = [slow]
