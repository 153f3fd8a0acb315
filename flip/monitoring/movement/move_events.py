"""The recording of move events; `flip.monitoring.movement.moves` derives the moves from the claims.

Until a pending event is flushed, similar moves are merged into it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from itertools import chain
from typing import NamedTuple

from msgspec import structs
from twisted.logger import LogLevel

from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.observers import call_each
from flip.base.steps import Backlog
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.cluster.membership.member import NO_CLAIMS
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.draining import decode_draining
from flip.config import Config
from flip.config.resources import resource_of
from flip.monitoring.assessment.data_problems import with_shortages
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.movement.move_causes import (
    DISABLED,
    ENABLED,
    RECOMPUTED,
    Cause,
    MoveCauses,
)
from flip.monitoring.movement.move_messages import RELEASED, TAKEN, UNSERVED, log_level, message

# Seconds without an owner that connection draining bridges. The old owner answers no ARP request,
# so neighbours begin to lose the VIP in a longer gap.
BRIDGED = 5.0
SLOW_RELEASE = 5.0  # seconds from which an event says how long the release took
REBALANCING = frozenset({"back", "division", "fit", "undrained"})  # reasons for a move

_log = Logger()


class _Key(NamedTuple):
    """What the data points of one event have in common; see `MoveEvents.note`."""

    kind: EventKind
    system: str
    source: str | None
    target: str | None
    cause: Cause
    kept_serving: bool


@dataclass(slots=True)
class _Move:
    """A pending event to which more data points may be added."""

    data: list[str] = field(default_factory=list)
    unserved: float | None = None
    release: float = 0.0  # the longest, in seconds


class MoveEvents:
    """The pending move events; true if there are any.

    :param service: returns the health verdict's state of each system.
    :ivar observers: called with the kind and the details of each event.
    """

    def __init__(
        self,
        config: Config,
        membership: Membership,
        journal: Journal,
        causes: MoveCauses,
        service: Callable[[], Mapping[str, DataStatus]],
        backlog: Backlog,
    ) -> None:
        self.observers: list[Callable[[EventKind, EventDetails], None]] = []
        self._config = config
        self._former = config  # has the members of data points that were removed
        self._membership = membership
        self._journal = journal
        self._causes = causes
        self._service = service
        self._backlog = backlog
        self._gathering: dict[_Key, _Move] = {}
        self._flushed: deque[tuple[_Key, _Move]] = deque()  # complete, but not yet recorded

    def __bool__(self) -> bool:
        return bool(self._gathering)

    def switch(self, config: Config) -> None:
        """Apply a new configuration, and record the systems that it disables or enables."""
        self._former = self._config
        self._config = config
        for name, system in config.systems.items():
            if system.disabled == self._former.is_disabled(name):
                continue
            kind: EventKind = "disabled" if system.disabled else "enabled"
            text = f"{name} is {kind}"
            if system.disabled:
                text += f", and is not served until 'flip enable {name}'"
            _log.info("{text}", text=text)
            self._journal.note_event(kind, text, EventDetails(name, routine=True))

    def pending_points(self) -> Iterator[tuple[str, str]]:
        """Yield the system and data point of everything in the pending events."""
        for key, move in chain(self._flushed, self._gathering.items()):
            yield from ((key.system, datum) for datum in move.data)

    def pending_causes(self) -> set[Cause]:
        """Return the causes of the pending events."""
        return {key.cause for key in self._gathering}

    def note(
        self,
        kind: EventKind,
        system: str,
        data: Sequence[str],
        cause: Cause | None,
        *,
        source: str | None,
        target: str | None,
        unserved: float | None = None,
        release: float = 0.0,
    ) -> None:
        """Add data points to the pending event with the same kind, source, target and cause.

        :param source: the previous owner, if there was one.
        :param target: the new owner, or the one that remains after a split brain.
        :param unserved: the seconds without service, if known.
        :param release: the seconds that the release took.
        """
        if source == target and cause is not None and cause.reason in REBALANCING:
            cause = RECOMPUTED  # that would have led to a different owner
        elif kind == TAKEN and cause is RECOMPUTED:
            # The gossip about a release can overtake that about its cause.
            cause = self._causes.of_placement(system)
        elif kind != RELEASED and cause is DISABLED:  # it was enabled before its stop had ended
            cause = ENABLED
        key = _Key(kind, system, source, target, cause or RECOMPUTED, kept_serving=False)
        if served := self._kept_serving(key, data, unserved):
            # No figure rather than 0, because a new neighbour had to wait for the new owner.
            gapless = key._replace(kept_serving=True)
            self._merge(gapless, [datum for datum in data if datum in served], None, release)
            data = [datum for datum in data if datum not in served]
        if data:
            self._merge(key, data, unserved, release)

    def _kept_serving(self, key: _Key, data: Sequence[str], gap: float | None) -> set[str]:
        """Return the data points that connection draining has kept in service during their move.

        A virtual MAC leaves the old owner at the release, so its VIPs are never among them.

        :param gap: the seconds since the release began, if known.
        """
        roster = self._membership.roster
        system = self._config.systems.get(key.system)
        is_prompt = key.kind == TAKEN and gap is not None and gap < BRIDGED
        if not is_prompt or system is None or key.source is None or key.source not in roster:
            return set()
        record = roster[key.source].record
        if record is None or not record.draining or not roster.present(key.source):
            return set()
        draining = set(map(resource_of, decode_draining(record.draining)))
        points = (system.points[datum] for datum in data if datum in system.points)
        return {
            point.id
            for point in points
            if draining.issuperset(map(resource_of, point.members))
            and not point.config.get("virtual_mac")
        }

    def _merge(
        self, key: _Key, data: Sequence[str], unserved: float | None, release: float
    ) -> None:
        move = self._gathering.setdefault(key, _Move(unserved=unserved))
        move.data += data
        if unserved is None or move.unserved is None:
            move.unserved = None
        else:
            move.unserved = max(unserved, move.unserved)
        move.release = max(move.release, release)

    def expects_more(self) -> bool:
        """Return whether an acquisition or release in progress may join a pending event."""
        return any(map(self._has_more_under_way, self._gathering))

    def _has_more_under_way(self, key: _Key) -> bool:
        """Return whether the member of a pending event has claims that lead to the same event."""
        if key.target is None:
            member = key.source
            coming = {Phase.RELEASING}
        else:
            member = key.target
            coming = {Phase.TAKING, Phase.UNSURE}
        roster = self._membership.roster
        if member is None or member not in roster:
            return False
        claims = roster[member].claims or NO_CLAIMS
        return not coming.isdisjoint(claims.get(key.system, {}).values())

    def flush(self) -> None:
        """Record the pending events; of many, most are recorded in later turns."""
        moves = self._gathering
        self._gathering = {}
        self._flushed.extend(moves.items())
        service = cache(self._service)
        for _ in moves:
            self._backlog.add(partial(self._record_oldest, service))

    def _record_oldest(self, service: Callable[[], Mapping[str, DataStatus]]) -> None:
        (kind, system, source, target, cause, _), move = self._flushed.popleft()
        data = tuple(move.data)
        members = self._members(system, move.data)
        about = EventDetails(system, data, source, target, unserved=move.unserved, members=members)
        if kind == UNSERVED and system in service():
            cause = cause._replace(text=with_shortages(cause.text, service()[system]))
        self.record(kind, about, cause, move.release)

    def _members(self, name: str, data: Sequence[str]) -> tuple[str, ...]:
        """Return the resources that data points name, with each group replaced by its members."""
        current = self._config.systems.get(name)
        before = self._former.systems.get(name)
        members: list[str] = []
        for datum in data:
            system = current if current is not None and datum in current.points else before
            point = system.special.get(datum) if system is not None else None
            members += point.members if point is not None else (datum,)
        return tuple(members)

    def record(
        self, kind: EventKind, about: EventDetails, cause: Cause, release: float = 0.0
    ) -> None:
        """Log and store an event now, and call the observers."""
        # An event lists the members only if they differ from the data points.
        members = () if about.members == about.data else about.members
        about = structs.replace(about, reason=cause.reason, members=members)
        system = self._config.systems.get(about.system or "")
        text = message(kind, about, cause.text, system)
        if release >= SLOW_RELEASE:
            text += f"; the release took {release:.0f} s"
        level = log_level(kind, about, is_demotion=self._causes.is_demotion(cause))
        _log.emit(level, "{text}", text=text)
        about = structs.replace(about, routine=level is LogLevel.info)
        is_coalescing = bool(self._membership.backoff())  # this node lags, or its cluster starts
        self._journal.note_event(kind, text, about, defer=is_coalescing)
        call_each(self.observers, kind, about)
