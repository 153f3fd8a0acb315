"""Counts the outages that no failover has cured; a survey misses those that are short.

An outage counts if the service has worked on no server, or if its owner has ended it by itself.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.cluster.journal.store import Event
from flip.cluster.membership.member import Change
from flip.cluster.wire.eligibility import changed_systems
from flip.config import System
from flip.monitoring.alerts.evidence import fails_checks
from flip.monitoring.alerts.findings import Finding, repeated_outage
from flip.monitoring.assessment.problems import NAMED
from flip.monitoring.parts import NodeParts

TOO_MANY = 3  # outages within `WINDOW`
WINDOW = 900.0  # seconds
QUIET = 300.0  # seconds without a further outage that end the problem
SIMULTANEOUS = 3.0  # seconds within which signs of an outage belong to the same one


class _Outage(NamedTuple):
    """:ivar is_repair: whether this node has begun to start the service again."""

    time: float
    data: tuple[str, ...]
    is_repair: bool


class RepeatedOutages:
    """The recent outages of each system."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._outages = defaultdict[str, list[_Outage]](list)
        self._failing: set[str] = set()  # the systems whose service works on no server

    def member_changed(self, change: Change) -> None:
        """Count an outage if the last working server of a system has failed its checks."""
        before, after = change.record_before, change.record
        if before is None or after is None:
            return
        systems = self._node.config.systems
        if before.silences != after.silences:
            names = list(systems)
        elif before.standings != after.standings or before.ineligible != after.ineligible:
            names = changed_systems(before, after)
        else:
            return
        for name in names:
            system = systems.get(name)
            if system is None or not self._fails_everywhere(system):
                self._failing.discard(name)
            elif name not in self._failing and before.boot == after.boot:
                self._failing.add(name)
                self._count(name, tuple(system.data))

    def event_recorded(self, event: Event) -> None:
        """Count an outage that an owner ends by itself."""
        about = event.about
        if about.routine or about.system is None:
            return
        if event.kind == "drift" and about.data:
            self._count(about.system, about.data, is_repair=True)
        elif event.kind == "taken" and about.source == about.target and about.unserved:
            self._count(about.system, about.data, length=about.unserved)
        elif event.kind == "taken" and about.source == self._node.config.id != about.target:
            outages = self._outages[about.system]
            if outages and outages[-1].is_repair:  # a failover has taken the place of that repair
                outages.pop()

    def findings(self) -> Iterator[Finding]:
        """Yield a critical problem for each system with too many outages."""
        now = self._node.clock.seconds()
        for name, outages in self._outages.items():
            system = self._node.config.systems.get(name)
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
            yield Finding(repeated_outage(name), AlarmCode.SERVICE_DOWN, message, remedy, data=data)

    def _fails_everywhere(self, system: System) -> bool:
        roster = self._node.membership.roster
        servers = list(filter(roster.present, self._node.config.servers_of(system.name)))
        return bool(servers) and all(fails_checks(roster[id].record, system) for id in servers)

    def _count(
        self, name: str, data: tuple[str, ...], *, length: float = 0.0, is_repair: bool = False
    ) -> None:
        if not self._node.membership.has_quorum:
            return  # the other side may serve
        now = self._node.clock.seconds()
        outages = [outage for outage in self._outages[name] if outage.time > now - WINDOW]
        if outages and outages[-1].time > now - length - SIMULTANEOUS:
            outages[-1] = outages[-1]._replace(data=(*outages[-1].data, *data))
        else:
            outages.append(_Outage(now, data, is_repair))
        self._outages[name] = outages
