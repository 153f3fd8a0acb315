"""Which certificates each of flip's TLS clients accepts, with real servers on loopback."""

from tests.support.marks import needs_processes

MARKS = [needs_processes]
