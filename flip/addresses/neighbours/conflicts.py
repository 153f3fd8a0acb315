"""Address conflict detection: probes for other hosts that answer for this node's VIPs.

The probe is sent at the first failure vote against the owner, so that the reply arrives before the
votes reach a quorum. A node that is down should not reply, but its kernel does if only the daemon
was killed. An address acquired without a vote is probed shortly afterwards, and a reply then means
that it is a duplicate. `flip.addresses.peers.duplicates` asks for later probes.

A data point has a conflict if its last probe got a reply. Before the acquisition, that blocks it
only in a *waiting system*, one with `on_conflict: wait`. A conflict stays open while its data point
is held: that is probed and announced periodically until `SILENT_PROBES` probes in a row get no
reply. `ConflictDetector` lists the states.

A probe that cannot be sent is logged, and counts as unanswered.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.neighbours.gate import Transmitter
from flip.addresses.vips.managed import assignment
from flip.base.abbreviation import few
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.timers import Timers
from flip.cluster.membership.member import NO_CLAIMS, Change, State
from flip.cluster.membership.roster import Roster
from flip.config import System
from flip.errors import HookFailed
from flip.kernel.interface import Address
from flip.process.memories import Memory

SUSPECTED = (State.PROBABLY_DOWN, State.DOWN)
FRESH = 1.0  # seconds for which an unanswered probe permits an acquisition
EXPIRED = -FRESH  # the time of a result that has served its acquisition, and permits no other
WAIT_INTERVAL = 1.0  # seconds between probes while waiting for a conflict to clear
SILENT_PROBES = 4  # in a row end a conflict, because a probe or its reply can be lost
REPEATS = 2  # of a probe whose silence would permit an acquisition
REPEAT_PAUSE = 0.05  # seconds; the repeats fit into the timeout of the probe, and so add no delay
PROBE_DELAY = 3.0  # seconds between acquiring an address and probing it
PAUSE = 0.2  # seconds between two batches of probes
AT_ONCE = 10  # data points per batch
HELD_INTERVAL = 3.0  # minimum seconds between probes of a held address that has a conflict
REMIND_INTERVAL = 30.0  # seconds between re-announcements of a held address that has a conflict
REPORT_DELAY = 0.3  # seconds over which findings are combined into one event

Duplicates = Mapping[str, Mapping[str, list[str]]]  # held IPs, by system and the other host's MAC

_log = Logger()


class OpenConflict(Memory, frozen=True):
    """A conflict in any state, open or not, as it is passed to the next run.

    :ivar duplicate: whether this node held it then.
    :ivar owner: its suspected or down owner.
    :ivar announced: when this node last announced it against the other host; None unless the
        conflict is open.
    """

    point: tuple[str, str]
    address: Address
    mac: str
    duplicate: bool = False
    owner: str | None = None
    announced: float | None = None


class ConflictsMemory(Memory, frozen=True):
    """The state of `flip.addresses.neighbours.conflicts.ConflictDetector`."""

    conflicts: tuple[OpenConflict, ...] = ()


@dataclass(slots=True, eq=False)
class _Probe:
    """The pending probes for all addresses of one data point.

    :ivar left: how many probes have not completed yet.
    :ivar held: whether this node held the data point when they were sent.
    :ivar attempt: one more than the number of unanswered probes right before it.
    :ivar found: an address that was answered, with the responder's MAC address.
    """

    left: int
    held: bool
    attempt: int = 1
    found: tuple[Address, str] | None = None


class _Finding(NamedTuple):
    """What the conflicts in one event have in common.

    :ivar owner: the suspected or down owner, if there is one.
    :ivar reaction: completes the sentence "this node ...".
    """

    system: str
    mac: str
    owner: str | None
    reaction: str


class WantedPoints(Protocol):
    """The reconciler's view of the data points that this node should hold."""

    def inherited(self, system: str, member: str) -> Iterable[str]:
        """Return the data points that fail over to this node if a peer is down."""

    def pending(self, system: str, datum: str) -> bool:
        """Return whether this node wants a data point but does not hold it yet."""

    def configured(self, system: str, datum: str) -> tuple[tuple[str, ...], str]:
        """Return a data point's members, and its config as JSON, with an interface."""

    def mark(self, system: str, datum: str) -> None:
        """Schedule reconciliation of a data point that may have become acquirable."""


class HeldPoints(Protocol):
    """The data points whose addresses this node has added."""

    def holds(self, point: Point) -> bool:
        """Return whether this node holds a data point."""

    def remind(self, point: Point) -> None:
        """Announce a data point once, because another host also answers for it."""

    def reclaim(self, point: Point) -> None:
        """Restart a data point's announcements, because another host has stopped claiming it."""


class ConditionLog(Protocol):
    """Records events for operators."""

    def warn(self, kind: EventKind, text: str, /) -> None:
        """Record a problem."""

    def note(self, kind: EventKind, text: str, /) -> None:
        """Record the end of a problem."""


class _ConflictEvents:
    """Combines new and resolved conflicts into few events; one host may answer for thousands."""

    def __init__(self, events: ConditionLog) -> None:
        self._events = events
        self._new: list[Point] = []
        self._resolved: list[Point] = []

    def add_new(self, point: Point) -> None:
        self._new.append(point)

    def add_resolved(self, point: Point) -> None:
        self._resolved.append(point)

    def report_new(self, finding_for: Callable[[Point], tuple[_Finding, str] | None]) -> None:
        """Record one event for each distinct finding.

        :param finding_for: returns a conflict's finding and IP, or None if it has ended.
        """
        points = self._new
        self._new = []
        ips_by_finding: dict[_Finding, list[str]] = {}
        for finding, ip in filter(None, map(finding_for, dict.fromkeys(points))):
            ips_by_finding.setdefault(finding, []).append(ip)
        for finding, ips in ips_by_finding.items():
            although = "" if finding.owner is None else f" although {finding.owner} is down"
            text = f"{finding.system}: {finding.mac} answers for {few(ips)}{although}"
            self._events.warn("address-conflict", f"{text}; this node {finding.reaction}")

    def report_resolved(self) -> None:
        """Record one event for each system with resolved conflicts."""
        resolved = self._resolved
        self._resolved = []
        for system in dict.fromkeys(system for system, _ in resolved):
            data = few([datum for name, datum in resolved if name == system])
            text = f"{system}: no other host answers for {data} any more"
            self._events.note("address-conflict", text)


class ConflictDetector:
    """Tracks which other hosts answer for this node's current and prospective VIPs.

    A data point is in one of these states, and may also have one probe in flight::

        state      listed in                  next probe
        clear      nothing                    on demand, or from `_unprobed` once it is held
        noted      `answered`                 at its acquisition, which it does not block
        blocking   `answered`                 `_recheck`, every `WAIT_INTERVAL`
        open       also in `_announced_at`    `_check_held`, every `HELD_INTERVAL` or more
        duplicate  also in `_duplicates`      the same

    These events change the state::

        a reply, while it is not held            blocking in a waiting system; otherwise noted
        a reply, if it was acquired meanwhile    open; the previous owner may have replied
        a reply to a probe sent while held       duplicate
        silence, while it is noted               clear
        `SILENT_PROBES` silent probes in a row   clear
        a release, outside a waiting system      clear; a probe in flight is ignored
        a release, seen around the next probe    probed again if still wanted; otherwise clear
        `_forget`                                clear; a probe in flight is ignored

    `_unprobed` and `_suspected_owners` only say why a data point is probed, and are independent
    of its state. `_forget` leaves it in the former, and the end of a conflict in the latter.

    :param kernel: sends the probes; in a node, this is the `AnnouncementGate`.
    :param systems: the systems that use this provider, by name.
    :ivar ready: whether the kernel is available; nothing is probed before that.
    :ivar answered: the address and the responder's MAC for each data point whose last probe got a
        reply.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Transmitter,
        roster: Roster,
        systems: Mapping[str, System],
        *,
        wanted: WantedPoints,
        held: HeldPoints,
        events: ConditionLog,
    ) -> None:
        self.answered: dict[Point, tuple[Address, str]] = {}
        self._clock = clock
        self._kernel = kernel
        self._roster = roster
        self._wanted = wanted
        self._held = held
        self._events = _ConflictEvents(events)
        self._observers: list[Callable[[Duplicates], None]] = []
        self._timers = Timers(clock)
        # The probes.
        self._unprobed: dict[Point, None] = {}  # acquired data points, in the order to probe them
        self._probes: dict[Point, _Probe] = {}  # in flight
        # When the last probe completed, or `EXPIRED`; every conflict has an entry.
        self._probed_at: dict[Point, float] = {}
        # Why a data point is probed, apart from its acquisition.
        self._suspected_owners: dict[Point, str] = {}  # its owner is suspected or down
        self._announced_by_other: set[Point] = set()  # held, and announced by another host
        # The conflicts of held data points.
        self._duplicates: dict[Point, tuple[Address, str]] = {}  # the entry of `answered`
        self._announced_at: dict[Point, float] = {}  # the last announcement of each open conflict
        self.ready = False
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration, and forget the data points that it removes."""
        self._systems = systems
        tracked = {*self._suspected_owners, *self._probes, *self._probed_at, *self._unprobed}
        for point in tracked:
            name, datum = point
            if name not in systems or datum not in systems[name].points:
                self._forget(point)
                self._unprobed.pop(point, None)
        self._waiting_systems = {
            name
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.on_conflict == "wait"
        }

    def on_duplicates(self, observer: Callable[[Duplicates], None]) -> None:
        """Call `observer` with the held IPs that other hosts answer for, after each report."""
        self._observers.append(observer)

    def learn(self, change: Change) -> None:
        """Probe a peer's addresses when it is suspected, and report conflicts once it is down."""
        member = change.member
        if member == self._roster.me or not self.ready:
            return
        if self._waiting_systems and change.claims is not change.claims_before:
            self._forget_reassigned(change)
        suspected = change.state in SUSPECTED
        if suspected and change.state_before not in SUSPECTED:
            self._probe_inherited(member)
        went_down = change.state is State.DOWN and change.state_before is not State.DOWN
        if self.answered and went_down:
            for point in self._points_of(member):
                self._report(point)
        if not suspected:
            self._withdraw_suspicion(member)

    def _probe_inherited(self, member: str) -> None:
        """Probe the data points that fail over to this node if a suspected peer is down."""
        for name in self._systems:
            inherited = [(name, datum) for datum in self._wanted.inherited(name, member)]
            self._suspected_owners.update(dict.fromkeys(inherited, member))
            # Unless acquisition waits for the replies, do not delay the failover with thousands
            # of probes. Every address is probed after it is acquired.
            to_probe = inherited if name in self._waiting_systems else inherited[:AT_ONCE]
            for point in to_probe:
                self._probe(point)

    def _withdraw_suspicion(self, member: str) -> None:
        """Forget the probes of a peer's data points, because it is not suspected."""
        for point in self._points_of(member):
            if point in self._duplicates:  # its timer finds out whether the conflict has ended
                del self._suspected_owners[point]
            else:
                self._forget(point)

    def _forget_reassigned(self, change: Change) -> None:
        """Discard the probes that a peer may have answered, once its claim begins or ends."""
        before = change.claims_before or NO_CLAIMS
        after = change.claims or NO_CLAIMS
        for point in [*self.answered, *self._probes]:
            name, datum = point
            changed = (datum in before.get(name, ())) != (datum in after.get(name, ()))
            if changed and name in self._waiting_systems and not self._held.holds(point):
                self._forget(point)
                self._wanted.mark(name, datum)

    @property
    def duplicates(self) -> Collection[Point]:
        """The data points for which another host has answered while this node held them."""
        return self._duplicates.keys()

    def responders(self) -> dict[Point, str]:
        """Return the other host's MAC address for each of the `duplicates`."""
        return {point: mac for point, (_, mac) in self._duplicates.items()}

    def concerns(self, system: str) -> bool:
        """Return whether a system's data points can be blocked by a conflict."""
        return system in self._waiting_systems

    def _is_waiting(self, point: Point) -> bool:
        """Return whether a data point belongs to a waiting system."""
        system, _ = point
        return system in self._waiting_systems

    def _is_open(self, point: Point) -> bool:
        """Return whether a data point's conflict is open, or a duplicate."""
        return point in self._announced_at

    def obstacle(self, system: str, datum: str) -> str | None:
        """Return why a data point must not be acquired yet, or None; start a probe if needed."""
        point = system, datum
        if (
            system not in self._waiting_systems
            or not self.ready
            or not self._wanted.pending(system, datum)
        ):
            return None
        if self._held.holds(point):
            return None  # its release was called off in time, so there is nothing to add
        if point in self.answered:
            address, mac = self.answered[point]
            return f"{mac} answers for {address.ip} (on_conflict: wait)"
        if point not in self._probes and self._is_stale(point):
            self._probe(point)
        return "probing for an address conflict" if point in self._probes else None

    def acquired(self, points: Iterable[Point]) -> None:
        """Schedule a probe of newly acquired data points, to detect duplicates."""
        self._enqueue(points)

    def discard_findings(self, point: Point) -> None:
        """Stop reporting a released data point, because its next owner may have answered."""
        if self._is_waiting(point):
            self._set_duplicate(point, None)  # the reply still blocks the next acquisition
        elif point in self.answered or point in self._probes:
            self._forget(point)

    def _enqueue(self, points: Iterable[Point]) -> None:
        """Queue held data points for `_probe_acquired`, and void their earlier results."""
        for point in points:
            self._unprobed[point] = None
            self._probed_at[point] = EXPIRED
            if self.ready and point in self.answered and not self._is_open(point):
                self._probe(point)  # the earlier reply may be from an owner that has released it
        if self._unprobed and self.ready:
            self._timers.ensure(PROBE_DELAY, self._probe_acquired)

    def suspect(self, point: Point, *, claimed: bool) -> None:
        """Schedule a probe of a held data point that a neighbour has asked for or announced.

        :param claimed: whether the neighbour has announced it; this is not a claim in gossip.
        """
        if claimed:
            self._announced_by_other.add(point)
        self._enqueue((point,))

    def verify(self, points: Iterable[Point]) -> None:
        """Probe held data points now, unless they are already waiting for a probe."""
        for point in points:
            scheduled = point in self._unprobed or self._is_open(point)
            if self.ready and self._held.holds(point) and not scheduled:
                self._probe(point)

    def concede(self, point: Point) -> None:
        """Close the conflict of a data point that this node leaves to the other host (R12)."""
        self._forget(point)

    def memory(self) -> ConflictsMemory:
        """Return all conflicts."""
        conflicts = (
            OpenConflict(
                point,
                address,
                mac,
                duplicate=point in self._duplicates,
                owner=self._suspected_owners.get(point),
                announced=self._announced_at.get(point),
            )
            for point, (address, mac) in self.answered.items()
        )
        return ConflictsMemory(tuple(conflicts))

    def resume(self, memory: ConflictsMemory) -> None:
        """Keep the previous run's conflicts until a probe finds them resolved."""
        for conflict in memory.conflicts:
            point = conflict.point
            name, datum = point
            if name not in self._systems or datum not in self._systems[name].points:
                continue
            self.answered[point] = conflict.address, conflict.mac
            self._probed_at[point] = self._clock.seconds()
            if conflict.owner is not None:
                self._suspected_owners[point] = conflict.owner
            if conflict.duplicate:
                self._duplicates[point] = self.answered[point]
            if conflict.announced is not None:
                self._announced_at[point] = conflict.announced
                self._schedule_held_check(point)
            elif name in self._waiting_systems:
                self._timers.start(WAIT_INTERVAL, self._recheck, point)
        self._report_duplicates()

    def stop(self) -> None:
        """Stop probing, and cancel all timers."""
        self.ready = False
        self._timers.stop()
        self._probes.clear()  # late replies are ignored

    def _probe_acquired(self) -> None:
        """Probe the next batch of acquired data points, and schedule the one after it."""
        for point in list(islice(self._unprobed, AT_ONCE)):
            del self._unprobed[point]
            if not self._held.holds(point):
                self._announced_by_other.discard(point)
                continue  # `obstacle` probes it if it is wanted again
            if self._is_open(point):
                continue  # `_check_held` probes it
            if point in self.answered:  # for example, the kernel of a node whose daemon died
                self._schedule_held_check(point)
            else:
                self._probe(point)
        if self._unprobed:
            self._timers.start(PAUSE, self._probe_acquired)

    def _is_stale(self, point: Point) -> bool:
        """Return whether a data point lacks a result that is recent enough for an acquisition."""
        return self._clock.seconds() - self._probed_at.get(point, EXPIRED) >= FRESH

    def _probe(self, point: Point, attempt: int = 1) -> None:
        """Probe all addresses of a data point, unless a probe is in flight; see `_conclude`."""
        system = self._systems.get(point[0])
        if point in self._probes or (system and system.cloud):  # a cloud's network answers itself
            return
        try:
            addresses = assignment(*self._wanted.configured(*point)).probed
        except HookFailed as error:
            _log.warn("{error}", error=error)
            return
        probe = _Probe(left=len(addresses), held=self._held.holds(point), attempt=attempt)
        self._probes[point] = probe
        may_permit_acquisition = (
            self._is_waiting(point) and not probe.held and point not in self.answered
        )
        if may_permit_acquisition:
            self._timers.start(REPEAT_PAUSE, self._repeat, point, probe, tuple(addresses), REPEATS)
        for address in addresses:
            self._send(address).addCallback(self._completed, point, address, probe)

    def _repeat(
        self, point: Point, probe: _Probe, addresses: tuple[Address, ...], left: int
    ) -> None:
        """Send a pending probe again, `left` times, in case it or its reply was lost.

        Only the original completes the probe. A repeat can add a reply, but never delays the
        result, unlike the further attempts of `_retry_silent`.
        """

        def replied(mac: str | None, address: Address) -> None:
            if mac is not None:
                probe.found = address, mac

        if self._probes.get(point) is not probe:
            return
        for address in addresses:
            self._send(address).addCallback(replied, address)
        if left > 1:
            self._timers.start(REPEAT_PAUSE, self._repeat, point, probe, addresses, left - 1)

    def _send(self, address: Address) -> Deferred[str | None]:
        """Probe one address; fire with the responder's MAC, or None after silence or an error."""
        return self._kernel.probe(address).addErrback(self._probe_failed)

    def _probe_failed(self, failure: Failure) -> None:
        _log.warn("cannot probe for address conflicts: {error}", error=failure.getErrorMessage())

    def _completed(self, mac: str | None, point: Point, address: Address, probe: _Probe) -> None:
        """Handle the result for one address; `mac` is the responder, or None without a reply."""
        if self._probes.get(point) is not probe:
            return  # the probe was cancelled or superseded
        if mac is not None:
            probe.found = address, mac
        probe.left -= 1
        if not probe.left:
            del self._probes[point]
            self._conclude(point, probe)

    def _conclude(self, point: Point, probe: _Probe) -> None:
        """Record the result for a whole data point, or probe again before ending a conflict."""
        if probe.held and not self._held.holds(point):
            self._released(point)  # handed over, so the next owner may have replied
            return
        if probe.found is None and self._retry_silent(point, probe):
            return
        if probe.held:
            self._probed_at[point] = EXPIRED
            self._set_duplicate(point, probe.found)
        else:
            self._probed_at[point] = self._clock.seconds()
        self._record(point, probe.found)

    def _retry_silent(self, point: Point, probe: _Probe) -> bool:
        """Probe again if silence would end an open or blocking conflict too early.

        Return whether the result is left to that further attempt.
        """
        is_blocking = not probe.held and point in self.answered and self._is_waiting(point)
        is_open = self._held.holds(point) and self._is_open(point)
        if is_open and probe.attempt == 1:
            self._held.reclaim(point)  # if that host is gone, its clients must not wait
        if (is_blocking or is_open) and probe.attempt < SILENT_PROBES:
            self._probe(point, probe.attempt + 1)
            return True
        return False

    def _set_duplicate(self, point: Point, reply: tuple[Address, str] | None) -> None:
        """Store the address and MAC that answered for a held data point; None removes them."""
        if reply == self._duplicates.get(point):
            return
        if reply is None:
            del self._duplicates[point]
        else:
            self._duplicates[point] = reply
        self._report_soon()

    def _released(self, point: Point) -> None:
        """End the open conflict of a data point that this node no longer holds."""
        self._announced_at.pop(point, None)
        self._announced_by_other.discard(point)
        self._set_duplicate(point, None)
        self._cancel_next_probe(point)
        self._recheck(point)  # this node may want it again
        if self._is_waiting(point):
            self._wanted.mark(*point)

    def _record(self, point: Point, reply: tuple[Address, str] | None) -> None:
        """Apply the final result of a probe, and tell the reconciler if it waits for that."""
        had_conflict = self.answered.pop(point, None) is not None
        if reply is None:
            self._end_conflict(point)
        else:
            self.answered[point] = reply
            # An owner that is only suspected may well be alive; `learn` reports once it is down.
            if not had_conflict and self._owner_state(point) in (None, State.DOWN):
                self._report(point)
            self._schedule_next_probe(point)
        if self._is_waiting(point) and not self._held.holds(point):
            self._wanted.mark(*point)

    def _schedule_next_probe(self, point: Point) -> None:
        """Make a conflict open or blocking; one that is only noted gets no timer."""
        if self._held.holds(point):
            self._schedule_held_check(point)
        elif self._is_waiting(point):
            self._cancel_next_probe(point)  # a second owner may have failed in the meantime
            self._timers.start(WAIT_INTERVAL, self._recheck, point)

    def _end_conflict(self, point: Point) -> None:
        """Close a conflict, or win back the neighbours from a host that has only announced."""
        was_open = self._announced_at.pop(point, None) is not None
        if was_open:
            self._cancel_next_probe(point)
            self._events.add_resolved(point)
            self._report_soon()
        elif point in self._announced_by_other and self._held.holds(point):
            self._held.reclaim(point)
        self._announced_by_other.discard(point)

    def _owner_state(self, point: Point) -> State | None:
        """Return the state of the last known owner; None if there is none, or it was removed."""
        owner = self._suspected_owners.get(point)
        return self._roster.state(owner) if owner is not None and owner in self._roster else None

    def _recheck(self, point: Point) -> None:
        """Probe again if this node may still acquire a data point; otherwise drop the result."""
        suspected = self._owner_state(point) is State.PROBABLY_DOWN
        if suspected or self._wanted.pending(*point):
            self._probe(point)
        else:
            self.answered.pop(point, None)
            self._probed_at.pop(point, None)

    def _schedule_held_check(self, point: Point) -> None:
        """Open a conflict, and schedule its next probe; many conflicts lengthen the interval."""
        self._cancel_next_probe(point)
        self._announced_at.setdefault(point, self._clock.seconds())
        time_to_probe_all = len(self._announced_at) * PAUSE / AT_ONCE
        interval = max(HELD_INTERVAL, time_to_probe_all)
        self._timers.start(interval, self._check_held, point)

    def _check_held(self, point: Point) -> None:
        """Probe a held conflict again, and periodically re-announce to win back the neighbours."""
        if not self._held.holds(point):
            self._released(point)
            return
        now = self._clock.seconds()
        if now - self._announced_at[point] >= REMIND_INTERVAL:
            self._announced_at[point] = now
            self._held.remind(point)
        self._probe(point)

    def _points_of(self, member: str) -> list[Point]:
        return [point for point, owner in self._suspected_owners.items() if owner == member]

    def _report(self, point: Point) -> None:
        """Queue an event about a data point, if it has a conflict."""
        if point in self.answered:
            self._events.add_new(point)
            self._report_soon()

    def _report_soon(self) -> None:
        self._timers.ensure(REPORT_DELAY, self._report_all)

    def _report_all(self) -> None:
        self._events.report_new(self._finding)
        self._events.report_resolved()
        self._report_duplicates()

    def _finding(self, point: Point) -> tuple[_Finding, str] | None:
        """Return how to report a conflict, and the IP that was answered; None if it has ended."""
        if point not in self.answered:
            return None
        address, mac = self.answered[point]
        system, _ = point
        owner = self._suspected_owners.get(point)
        if owner is None and self._held.holds(point):
            reaction = "also holds it, so neighbours may reach either host"
        elif self._is_waiting(point):
            reaction = "is waiting"
        else:
            reaction = "takes over anyway"
        return _Finding(system, mac, owner, reaction), address.ip

    def _report_duplicates(self) -> None:
        duplicated: dict[str, dict[str, list[str]]] = {}
        for (system, _), (address, mac) in self._duplicates.items():
            duplicated.setdefault(system, {}).setdefault(mac, []).append(address.ip)
        for observer in self._observers:
            observer(duplicated)

    def _forget(self, point: Point) -> None:
        """Make a data point clear, without an event about its resolution."""
        self._suspected_owners.pop(point, None)
        self._probes.pop(point, None)
        self.answered.pop(point, None)
        self._probed_at.pop(point, None)
        self._announced_at.pop(point, None)
        self._announced_by_other.discard(point)
        self._set_duplicate(point, None)
        self._cancel_next_probe(point)

    def _cancel_next_probe(self, point: Point) -> None:
        self._timers.cancel(self._recheck, point)
        self._timers.cancel(self._check_held, point)
