"""Tests of the Spin models."""

from tests.support.marks import slow

MARKS = [slow]
