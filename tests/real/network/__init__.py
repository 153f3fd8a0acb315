"""Real nodes and addresses in network namespaces."""

from tests.support.marks import needs_lan

MARKS = [needs_lan]
