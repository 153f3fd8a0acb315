"""Tests of the simulator itself."""

from tests.support.marks import slow

MARKS = [slow]
