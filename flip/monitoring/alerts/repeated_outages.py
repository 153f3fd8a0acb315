"""Counts the outages that no failover has cured; a review misses those that are short.

An outage counts if the checks of an owner have failed, and so do those of the best server that
could take over. It also counts if its owner has ended it by itself.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.journal.store import Event
from flip.cluster.membership.member import Change
from flip.cluster.membership.service import Membership
from flip.cluster.wire.alerts import decode_notice, point_tag
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import changed_systems, eligibility_state
from flip.cluster.wire.messages import Record, Status
from flip.config import Config, System
from flip.monitoring.alerts.alert_problem import AlertProblem, repeated_outage
from flip.monitoring.assessment.evidence import fails_checks

TOO_MANY = 3  # outages within `WINDOW`
WINDOW = 900.0  # seconds
QUIET = 300.0  # seconds without a further outage that end the problem
STAGGERED = 30.0  # seconds within which all servers notice the failure of a shared service
SIMULTANEOUS = 3.0  # seconds within which signs of an outage belong to the same one


class _Outage(NamedTuple):
    """:ivar repairer: the owner that has begun to start the service again, if any."""

    time: float
    data: tuple[str, ...]
    repairer: str | None


class RepeatedOutages:
    """The recent outages of each system.

    :param config: returns the active configuration.
    :ivar repair: for this node's notice, so that its peers count its repairs too.
    """

    def __init__(
        self, clock: IReactorTime, membership: Membership, config: Callable[[], Config]
    ) -> None:
        self.repair: tuple[int, int] | None = None
        self._clock = clock
        self._membership = membership
        self._config = config
        self._outages = defaultdict[str, list[_Outage]](list)
        self._owner_failed: dict[str, float] = {}  # when, by system
        self._failing: set[str] = set()  # the systems that no server has been seen to recover

    def member_changed(self, change: Change) -> None:
        """Follow the checks of a server. A new run has no results yet, so it shows nothing."""
        before, after = change.record_before, change.record
        if before is None or after is None or before.boot != after.boot:
            return
        if before.alerts != after.alerts and change.member != self._membership.roster.me:
            self._note_peer_repair(change, _repair_of(before), _repair_of(after))
        if after.status != Status.ACTIVE:
            return
        systems = self._config().systems
        if before.silences != after.silences:
            names = list(systems)
        elif before.standings != after.standings or before.ineligible != after.ineligible:
            names = changed_systems(before, after)
        else:
            return
        for system in (systems[name] for name in names if name in systems):
            has_failed = fails_checks(after, system)
            if has_failed == fails_checks(before, system):
                continue
            if has_failed:
                claims = (change.claims_before or {}).get(system.name, {})
                self._checks_failed(system, was_owner=Phase.HELD in claims.values())
            elif not self._best_server_fails(system):
                self._failing.discard(system.name)

    def _note_peer_repair(
        self, change: Change, before: tuple[int, int] | None, after: tuple[int, int] | None
    ) -> None:
        if after is None or after == before:
            return
        for name, claims in (change.claims or {}).items():
            for datum in claims:
                if point_tag(name, datum) == after[1]:
                    self._count(name, (datum,), repairer=change.member)

    def _checks_failed(self, system: System, *, was_owner: bool) -> None:
        name = system.name
        now = self._clock.seconds()
        if was_owner:
            self._owner_failed[name] = now
        is_recent = now < self._owner_failed.get(name, -math.inf) + STAGGERED
        if is_recent and name not in self._failing and self._best_server_fails(system):
            self._failing.add(name)
            self._count(name, tuple(system.data))

    def event_recorded(self, event: Event) -> None:
        """Count an outage that an owner ends by itself."""
        about = event.about
        if about.routine or about.system is None:
            return
        if event.kind == "drift" and about.data:
            self._count(about.system, about.data, repairer=self._membership.roster.me)
            repairs = self.repair[0] if self.repair else 0
            self.repair = repairs + 1, point_tag(about.system, about.data[0])
        elif event.kind == "taken" and about.source == about.target and about.unserved:
            self._count(about.system, about.data, length=about.unserved)
        elif event.kind == "taken" and about.source not in (None, about.target):
            outages = self._outages[about.system]
            is_recent = outages and self._clock.seconds() < outages[-1].time + STAGGERED
            if is_recent and outages[-1].repairer == about.source:  # the failover has cured it
                outages.pop()

    def problems(self) -> Iterator[AlertProblem]:
        """Yield a critical problem for each system with too many outages."""
        now = self._clock.seconds()
        for name, outages in self._outages.items():
            system = self._config().systems.get(name)
            if len(outages) < TOO_MANY or now >= outages[-1].time + QUIET:
                continue
            if system is None or system.disabled:
                continue
            affected = {datum for outage in outages for datum in outage.data}
            data = tuple(datum for datum in system.data if datum in affected)
            message = (
                f"{name}: {len(outages)} outages of {few(data, NAMED)} within"
                f" {WINDOW / 60:.0f} minutes, which no failover has cured"
            )
            remedy = "Find out why the service keeps failing; 'flip events' has each outage"
            alarm = Alarm(AlarmCode.SERVICE_DOWN, message, name, remedy, data=data)
            yield AlertProblem(alarm, repeated_outage(name))

    def _best_server_fails(self, system: System) -> bool:
        roster = self._membership.roster
        servers = filter(roster.present, self._config().servers_of(system.name))
        ranks = [
            (
                eligibility_state(roster[id].record, system.name),
                fails_checks(roster[id].record, system),
            )
            for id in servers
        ]
        return bool(ranks) and min(ranks)[1]

    def _count(
        self, name: str, data: tuple[str, ...], *, length: float = 0.0, repairer: str | None = None
    ) -> None:
        if not self._membership.has_quorum:
            return  # the other side may serve
        now = self._clock.seconds()
        outages = [outage for outage in self._outages[name] if outage.time > now - WINDOW]
        if outages and outages[-1].time > now - length - SIMULTANEOUS:
            outages[-1] = outages[-1]._replace(data=(*outages[-1].data, *data))
        else:
            outages.append(_Outage(now, data, repairer))
        self._outages[name] = outages


def _repair_of(record: Record) -> tuple[int, int] | None:
    notice = decode_notice(record.alerts)
    return None if notice is None else notice.repair
