"""Reports a node's state to systemd: the end of its startup, a status line and keep-alives."""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.log import Logger, few
from flip.monitoring.parts import NodeParts
from flip.monitoring.startup import NAMED, StartupProgress, online_peers
from flip.process.systemd import SystemdLink
from flip.wire.claims import Phase

STARTING_INTERVAL = 0.1  # seconds between reports during startup
INTERVAL = 1.0  # seconds between later reports
QUORUM_WAIT = 5.0  # seconds for which a node without quorum delays the boot of its host
STARTUP_LIMIT = 60.0  # seconds for which any node does; below the units' TimeoutStartSec
EXTENSION = 15.0  # seconds after its last report at which systemd kills a stopping node

_log = Logger()


class SystemdReporter:
    """Sends the reports from the event loop, so that systemd's watchdog detects a stall."""

    def __init__(self, clock: IReactorTime, link: SystemdLink) -> None:
        self._clock = clock
        self._link = link
        self._timer: IDelayedCall | None = None
        self._started = False  # the startup is complete, or no longer awaited
        self._delivered: dict[str, str] = {}
        self._failing = False

    def start(self, parts: NodeParts) -> None:
        """Begin reporting on a running node."""
        if self._link.enabled:
            self._parts = parts
            self._progress = StartupProgress(parts)
            self._began = self._last_quorum = self._clock.seconds()
            self._timer = self._clock.callLater(0, self._report)

    def stopping(self, *, restarting: bool = False) -> None:
        """Report that the node is stopping, and keep extending systemd's time limits until `stop`.

        :param restarting: the process continues as a new version, so the unit stays active.
        """
        if self._timer is not None:
            self._timer.cancel()
            self._report_stop(restarting)

    def stop(self, *, restarting: bool = False) -> None:
        """Send a last report; see `stopping`."""
        self.stopping(restarting=restarting)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _schedule(self, interval: float, report: Callable[[], None]) -> None:
        watchdog = self._link.watchdog or math.inf
        self._timer = self._clock.callLater(min(interval, watchdog / 4), report)

    def _report_stop(self, restarting: bool) -> None:
        self._schedule(INTERVAL, partial(self._report_stop, restarting))
        shutdown = self._parts.shutdown
        status = "Restarting" if restarting else "Stopping"
        if awaited := shutdown.awaited if shutdown else []:
            status += f": waiting for {'; '.join(awaited)}"
        elif not restarting:
            status += ": handing over resources"
        # A restarting node extends the stop timeout too, because the unit may be stopped meanwhile.
        fields = {"STATUS": status, "EXTEND_TIMEOUT_USEC": f"{EXTENSION * 1e6:.0f}"}
        if self._link.watchdog is not None:
            fields["WATCHDOG"] = "1"
        self._send(fields if restarting else {"STOPPING": "1", **fields})

    def _report(self) -> None:
        self._schedule(INTERVAL if self._started else STARTING_INTERVAL, self._report)
        awaited = None if self._started else self._awaited()
        if awaited is None:
            self._started = True
            state = {"READY": "1", "STATUS": status_line(self._parts)}
        else:
            state = {"STATUS": f"Starting: waiting for {awaited}"}
        # Send only changes: systemd would take a second READY for the end of a running reload.
        fields = dict(state.items() - self._delivered.items())
        if self._link.watchdog is not None:
            fields["WATCHDOG"] = "1"
        if fields and self._send(fields):
            self._delivered = state

    def _awaited(self) -> str | None:
        """Return what the startup is waiting for; None if it is complete or has timed out."""
        awaited, now = self._progress.check(), self._clock.seconds()
        if awaited is None:
            _log.info("startup is complete")
            return None
        if self._parts.membership.has_quorum:
            self._last_quorum = now
        quorum_wait = max(QUORUM_WAIT, self._parts.config.ping_timeout)
        if now - self._last_quorum < quorum_wait and now - self._began < STARTUP_LIMIT:
            return awaited
        _log.warn(
            "still waiting for {awaited} after {seconds:.0f} s; reporting this node to systemd as"
            " started. Run 'flip health' before you restart another node",
            awaited=awaited,
            seconds=now - self._began,
        )
        return None

    def _send(self, fields: dict[str, str]) -> bool:
        error = self._link.notify(**fields)
        if error is not None and not self._failing:
            _log.warn(
                "cannot notify systemd, which may restart this node if that persists: {error}",
                error=error,
            )
        self._failing = error is not None
        return error is None


def status_line(parts: NodeParts) -> str:
    """Summarize a node for ``systemctl status``, at less cost than a status document."""
    membership, reconciler = parts.membership, parts.reconciler
    if not membership.has_quorum:
        state = "has no quorum and acquires no resources"
    elif not reconciler.readiness.open:
        state = "is waiting for the initial sync"
    elif ineligible := reconciler.eligibility.ineligible:
        state = f"is not eligible for {few(ineligible, NAMED)}"
    else:
        state = "is ready"
    claims = reconciler.claims().values()
    held = sum(phase is Phase.HELD for phases in claims for phase in phases.values())
    return (
        f"{membership.roster.me} {state}; {len(online_peers(parts)) + 1} of"
        f" {len(membership.roster)} nodes online; holds {held} resource{'' if held == 1 else 's'}"
    )
