"""Real twistd processes on the loopback interface."""

from tests.support.marks import needs_nodes

MARKS = [needs_nodes]
