"""Tests of the programs in benchmarks/."""

from tests.support.marks import slow

MARKS = [slow]
