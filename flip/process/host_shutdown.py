"""Detects that the host is shutting down; systemd sends the same SIGTERM as for a plain stop."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.subprocesses import run_command
from flip.base.timers import Timers
from flip.errors import NoExitStatus

QUERY = ("systemctl", "is-system-running")
# The answers of `QUERY` that rule out a shutdown.
OTHER_STATES = {"initializing", "starting", "running", "degraded", "maintenance", "offline"}
NO_LOGIN = Path("/run/nologin")
QUERY_LIMIT = 5.0  # seconds
INTERVAL = 1.0  # seconds between queries

_log = Logger()


def host_is_stopping(query: Sequence[str] = QUERY, no_login: Path = NO_LOGIN) -> bool:
    """Return whether the host is rebooting, halting or powering off. Blocks."""
    state = ""
    with suppress(NoExitStatus):
        state = run_command(query, timeout=QUERY_LIMIT).stdout.strip()
    if state in OTHER_STATES:
        return False
    # Without D-Bus, only root can query systemd. Every shutdown also forbids logins.
    return state == "stopping" or no_login.exists()


class HostShutdownWatch:
    """Polls for a shutdown of the host, which can begin long after the node was told to stop.

    :param query: runs `host_is_stopping` without blocking.
    :param detected: called once, when the host is shutting down.
    """

    def __init__(
        self, clock: IReactorTime, query: Callable[[], Deferred[bool]], detected: Callable[[], None]
    ) -> None:
        self._query = query
        self._detected = detected
        self._timers = Timers(clock)

    def start(self) -> None:
        """Begin polling; a node that exits within `INTERVAL` makes no query."""
        self._timers.start(INTERVAL, self._poll)

    def stop(self) -> None:
        """Stop polling, and ignore the answer to a running query."""
        self._timers.stop()

    def _poll(self) -> None:
        answer = self._query()
        answer.addErrback(lambda failure: _log.failure("cannot query the host's state", failure))
        answer.addCallback(self._answered)

    def _answered(self, stopping: bool | None) -> None:
        """Report a shutdown, or poll again. `stopping` is None if the query has failed."""
        if self._timers.stopped:
            return
        if stopping:
            self._detected()
        else:
            self.start()
