"""Reports a node's state to systemd: the end of its startup, a status line and keep-alives."""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import NAMED, few
from flip.base.log import Logger
from flip.base.plurals import portion, quantity
from flip.base.timers import Timers
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Record, Status
from flip.monitoring.assessment.headline import describe_disabled
from flip.monitoring.parts import NodeParts
from flip.process.systemd import SystemdLink
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.per_system.system import SystemReconciler

STARTING_INTERVAL = 0.1  # seconds between reports during startup
INTERVAL = 1.0  # seconds between later reports
QUORUM_WAIT = 5.0  # seconds for which a node without quorum delays the boot of its host
STARTUP_LIMIT = 60.0  # seconds for which any node does; below the units' TimeoutStartSec
EXTENSION = 15.0  # seconds after its last report at which systemd kills a stopping node
_REPORTS_PER_TIMEOUT = 4  # of systemd's watchdog, at least, so that a late one does no harm

_log = Logger()


class SystemdReporter:
    """Sends the reports from the event loop, so that systemd's watchdog detects a stall."""

    def __init__(self, clock: IReactorTime, link: SystemdLink) -> None:
        self._clock = clock
        self._link = link
        self._timers = Timers(clock)
        self._reporting = False  # from `start` until `stop`, if systemd expects reports
        self._started = False  # the startup is complete, or no longer awaited
        self._delivered: dict[str, str] = {}  # the last state that systemd has received
        self._failing = False  # the last report could not be sent

    def start(self, parts: NodeParts) -> None:
        """Begin reporting on a running node."""
        if self._link.enabled:
            self._parts = parts
            self._progress = StartupProgress(parts)
            self._began = self._clock.seconds()
            self._last_quorum = self._began  # the wait for quorum counts from here
            self._reporting = True
            self._timers.start(0, self._report)

    def stopping(self, *, restarting: bool = False) -> None:
        """Report that the node is stopping, and keep extending systemd's time limits until `stop`.

        :param restarting: the process continues as a new version, so the unit stays active.
        """
        if self._reporting:
            self._timers.clear()
            self._report_stop(restarting)

    def stop(self, *, restarting: bool = False) -> None:
        """Send a last report; see `stopping`."""
        self.stopping(restarting=restarting)
        self._reporting = False
        self._timers.stop()

    def _schedule(self, interval: float, report: Callable[..., None], *args: bool) -> None:
        watchdog = self._link.watchdog or math.inf  # its timeout in seconds
        self._timers.start(min(interval, watchdog / _REPORTS_PER_TIMEOUT), report, *args)

    def _report_stop(self, restarting: bool) -> None:
        self._schedule(INTERVAL, self._report_stop, restarting)
        status = "Restarting" if restarting else "Stopping"
        awaited = self._parts.shutdown.awaited
        if awaited:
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
        awaited = self._progress.check()
        now = self._clock.seconds()
        if awaited is None:
            _log.info("startup is complete")
            return None
        if self._parts.membership.has_quorum:
            self._last_quorum = now
        quorum_wait = max(QUORUM_WAIT, self._parts.config.ping_timeout)
        expects_quorum = now - self._last_quorum < quorum_wait
        if expects_quorum and now - self._began < STARTUP_LIMIT:
            return awaited
        log = _log.warn if expects_quorum else _log.info  # the first node to start has none
        log(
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


class StartupProgress:
    """Detects the end of a node's startup: the moment from which the next node may be restarted.

    Being ready is not enough. If the next node stops before its peers count on this one, or while
    resources are moving here, it releases resources that no node acquires at once.
    """

    def __init__(self, parts: NodeParts) -> None:
        self._parts = parts
        self._asking: set[str] = set()  # the peers with a ping in flight
        self._record: Record | None = None  # this node's, which the peers must acknowledge
        self._record_since = math.inf  # when `_inform` first saw that record

    def check(self) -> str | None:
        """Return what this node is waiting for, or None if its startup is complete.

        As the last step, this pings the peers with this node's record, so call it repeatedly.
        """
        parts = self._parts
        membership = parts.membership
        reconciler = parts.reconciler
        if reconciler.readiness.leaving:
            return None  # it was removed or locked out, and will acquire nothing
        if parts.admission.has_refused:
            return None  # it waits for an operator, who may be waiting for `systemctl start`
        if not membership.has_quorum:
            return "a quorum"
        if not reconciler.readiness.open:
            return "the initial sync"
        if parts.admission.is_deciding:
            return "the check for unsafe set-ups"
        if parts.hold_down.alarm:
            return "the end of the lease voter hold-down"
        for system in reconciler.systems.values():
            if awaited := _awaited_in(system, reconciler.cluster_view, parts.config.id):
                return awaited
        return self._awaited_peers()

    def _awaited_peers(self) -> str | None:
        peers = online_peers(self._parts)
        # A peer that lost quorum while this node was away has to become ready again.
        if joining := [id for id in peers if self._is_joining(id)]:
            return f"{few(joining, NAMED)} to become ready"
        if uninformed := [id for id in peers if not self._inform(id)]:
            return f"an acknowledgement from {few(uninformed, NAMED)}"
        return None

    def _is_joining(self, peer: str) -> bool:
        record = self._parts.membership.roster[peer].record
        return record is None or record.status == Status.JOINING

    def _inform(self, peer: str) -> bool:
        """Ping a peer with this node's record, or return True if it has acknowledged that."""
        membership = self._parts.membership
        record = membership.roster[membership.roster.me].record
        if record != self._record:
            self._record = record
            self._record_since = self._parts.clock.seconds()
        if membership.quorum_tracker.last_any_ack.get(peer, -math.inf) >= self._record_since:
            return True
        if peer not in self._asking:
            self._asking.add(peer)
            membership.consult(peer).addCallback(lambda _: self._asking.discard(peer))
        return False


def status_line(parts: NodeParts) -> str:
    """Summarize a node for ``systemctl status``, at less cost than a status document."""
    membership = parts.membership
    reconciler = parts.reconciler
    disabled = [name for name, system in parts.config.systems.items() if system.disabled]
    if reconciler.readiness.leaving:
        state = "is out of the cluster and acquires no resources"
    elif not membership.has_quorum:
        state = "has no quorum and acquires no resources"
    elif not reconciler.readiness.open:
        state = "is waiting for the initial sync"
    elif ineligible := sorted({*reconciler.eligibility.ineligible}.difference(disabled)):
        state = f"is not eligible for {few(ineligible, NAMED)}"
    else:
        state = "is ready"
    claims = reconciler.claims().values()
    held = sum(phase is Phase.HELD for phases in claims for phase in phases.values())
    nodes = portion(len(online_peers(parts)) + 1, len(membership.roster), "node")
    line = f"{membership.roster.me} {state}; {nodes} online; holds {quantity(held, 'resource')}"
    return f"{line}; {describe_disabled(disabled)}" if disabled else line


def online_peers(parts: NodeParts) -> list[str]:
    """Return the peers that are neither down nor stopped, and that this node reaches."""
    roster = parts.membership.roster
    reachable = parts.membership.quorum_tracker.reachable
    return [id for id in roster.others if roster.present(id) and reachable.get(id)]


def _awaited_in(system: SystemReconciler, view: ClusterView, me: str) -> str | None:
    """Return what a starting node is waiting for in one system, if anything."""
    name = system.system.name
    if system.system.disabled:
        return f"the resources of {name} to stop" if system.claims() else None
    if not system.gates.acting:
        return f"the health check and placement of {name}"
    return None if _at_rest(system, view, me) else f"the resources of {name} to reach their owners"


def _at_rest(system: SystemReconciler, view: ClusterView, me: str) -> bool:
    """Return whether the placement is final, and every data point is held by its owner."""
    name = system.system.name
    return (
        not system.placement.waiting
        and system.claims() == dict.fromkeys(system.wanted, Phase.HELD)
        and all(
            owner == me or view.claimants(name, datum).get(owner) is Phase.HELD
            for datum, owner in system.owners.items()
        )
    )
