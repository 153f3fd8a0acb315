"""The interface for running health check probes."""

from __future__ import annotations

from typing import Protocol

from twisted.internet.defer import Deferred


class Prober(Protocol):
    """Runs the configured health checks."""

    def probe(self, system: str) -> Deferred[None]:
        """Run the system's `check` once.

        The result arrives at most a second or two after the check's `timeout`, unless the probe
        cannot be killed (a process in uninterruptible sleep). Cancelling the Deferred kills the
        probe's processes and closes its connections.

        :returns: fires if this node can serve the system; otherwise fails with `CheckFailed`, which
            gives the reason.
        """
