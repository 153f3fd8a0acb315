"""The `taken` and `released` events about this node that cluster-wide moves do not cover.

A move is reported only once the next owner is known, and not at all if the same node keeps a data
point after a split brain. Notify programs infer local ownership from these events, so this module
compares the events with what the node actually holds and adds the missing ones.

A `Resource` is a system and a member of a data point's group, or the data point itself. "Member"
never means a node here.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from twisted.internet.interfaces import IReactorTime

from flip.base.event_kinds import EventKind
from flip.base.steps import PORTION
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.claims import Phase
from flip.monitoring.movement.move_messages import TAKEN, UNSERVED
from flip.monitoring.movement.moves import GATHER, MoveTracker
from flip.process.part import Part
from flip.process.programs.listing import identity, members_of
from flip.reconciler.local.local_ownership import Resource
from flip.reconciler.reconciler import Reconciler

DELAY = GATHER + 0.5  # seconds within which both nodes report an ordinary move


class LocalMoves(Part):
    """A tracker that makes the last event about each local resource match its actual state."""

    def __init__(
        self,
        node: str,
        clock: IReactorTime,
        journal: Journal,
        reconciler: Reconciler,
        moves: MoveTracker,
    ) -> None:
        self._node = node
        self._clock = clock
        self._journal = journal
        self._reconciler = reconciler
        self._moves = moves
        self._reported: dict[Resource, str] = {}  # held according to the events: the data point
        self._unreported: dict[Resource, float] = {}  # since when the events may be out of date
        self._timers = Timers(clock)

    def start(self) -> None:
        """Start tracking, beginning with the resources that the previous run held."""
        adopted = self._reconciler.ownership.held  # in a graceful restart
        claims = self._reconciler.claims()
        self._reported = dict(adopted)
        for stored in self._journal.held():
            system = stored.system
            # `MoveTracker` reports a release that this run continues.
            continued = claims.get(system, {}).get(stored.datum) is Phase.RELEASING
            if stored.phase in (Phase.HELD, Phase.RELEASING) and not continued:
                self._reported |= {(system, member): stored.datum for member in stored.members}
                lost = [member for member in stored.members if (system, member) not in adopted]
                self._changed(system, lost)
        self._reconciler.ownership.subscribe(self._changed)
        self._moves.observers.append(self._moved)

    def stop(self) -> None:
        """Report the outstanding changes and stop."""
        self._timers.stop()
        self._report(list(self._unreported))

    def _changed(self, system: str, members: Sequence[str]) -> None:
        """Note that the events about some resources may be out of date."""
        now = self._clock.seconds()
        for member in members:
            self._unreported[system, member] = now
        self._timers.ensure(DELAY, self._expire)

    def _moved(self, kind: EventKind, about: EventDetails) -> None:
        """Note what a move event says about this node, and whether that matches its holdings."""
        if (
            kind == UNSERVED
            or about.system is None
            or self._node not in (about.source, about.target)
        ):
            return
        held = self._reconciler.ownership.held
        gained = about.target == self._node
        if gained and kind != TAKEN:
            return  # the peer released it after a split brain; the re-announcement is still due
        for member in about.members or about.data:
            resource = about.system, member
            if gained:
                # If it is not held any more, its own name stands in for that of its data point.
                self._reported[resource] = held.get(resource, member)
            else:
                self._reported.pop(resource, None)
            event_is_accurate = gained == (resource in held)
            if event_is_accurate:
                self._unreported.pop(resource, None)
            else:
                self._changed(about.system, (member,))
        if not gained:
            self._repeat_moved(about.system, about.members or about.data)

    def _repeat_moved(self, system: str, released: Sequence[str]) -> None:
        """Report again what this node holds under a new name, after a release under the former.

        If a VIP moves from system A to B, the release in A may be reported after the acquisition in
        B. The last event about the VIP would then say that this node does not hold it.
        """
        reconciler = self._reconciler.systems.get(system)
        still_listed = members_of(reconciler.system) if reconciler is not None else ()
        removed = {identity(member) for member in released if member not in still_listed}
        if not removed:
            return
        for name, member in self._reconciler.ownership.held:
            if identity(member) in removed:
                self._changed(name, (member,))

    def _expire(self) -> None:
        """Report the changes that no move event has covered in time.

        One timer serves all changes. `MoveTracker` gathers an event for up to `GATHER` seconds, so
        a younger change waits for the next turn.
        """
        limit = self._clock.seconds() - GATHER
        due = [resource for resource, since in self._unreported.items() if since < limit]
        ready = self._without_pending(due)
        systems = list(dict.fromkeys(system for system, _ in ready))
        portion = set(systems[:PORTION])
        self._report([(system, member) for system, member in ready if system in portion])
        if len(systems) > PORTION:
            self._timers.start(0, self._expire)
        elif self._unreported:
            self._timers.ensure(DELAY, self._expire)

    def _without_pending(self, resources: Sequence[Resource]) -> list[Resource]:
        """Omit the resources whose move is still to be reported, as on a node that lags."""
        held = self._reconciler.ownership.held
        claims = self._reconciler.claims()
        pending = self._moves.pending(claims)
        ready = []
        for resource in resources:
            system, _ = resource
            datum = held.get(resource, self._reported.get(resource))
            if (system, datum) not in pending:
                ready.append(resource)
        return ready

    def _report(self, resources: Sequence[Resource]) -> None:
        """Record the missing events: `released` for lost resources, and `taken` for held ones."""
        held = self._reconciler.ownership.held
        released = defaultdict[str, dict[str, str]](dict)
        kept = defaultdict[str, dict[str, str]](dict)
        for resource in resources:
            del self._unreported[resource]
            system, member = resource
            if resource in held:
                kept[system][member] = held[resource]
            elif resource in self._reported and not self._undecided(resource):
                released[system][member] = self._reported[resource]
        for system, members in released.items():
            self._moves.report_released(system, members)
        # A group that only lost a member is still held, but the event names the whole group.
        reduced = {(system, datum) for system in released for datum in released[system].values()}
        for (system, member), datum in held.items():
            if (system, datum) in reduced:
                kept[system][member] = datum
        for system, members in kept.items():
            if members:
                self._moves.report_kept(system, members)

    def _undecided(self, resource: Resource) -> bool:
        """Return whether the node may still keep the resource, as after a restart."""
        name, _ = resource
        system = self._reconciler.systems.get(name)
        return system is not None and system.claims().get(self._reported[resource]) is Phase.UNSURE
