"""Compares `flip import` with the real keepalived, on generated configurations."""

from tests.support.marks import needs_lan

MARKS = [needs_lan]
