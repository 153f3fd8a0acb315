"""Keeps a node out of the fenced systems that its watchdog device cannot protect.

In a fenced system, the watchdog device resets the host if a release is late. The guard reports two
kinds of findings per system. A problem excludes this node and raises an alarm. A shortfall means
that the reset may come too late for the lease, and only raises an alarm.

An earlier run may have left the device armed for a data point. Such a leftover must be disarmed
once this node no longer claims the data point, or the device would reset the host.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime

from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.base.raised_alarm import ReportAlarm
from flip.base.timers import Timers
from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Config
from flip.guard.interface import Guard
from flip.process.part import Part
from flip.reconciler.node_equipment import NodeEquipment
from flip.reconciler.reconciler import Reconciler

POLL = 0.1  # seconds between looks at the leftovers for which the device is armed


class FenceSupervisor(Part):
    """Connects the guard's `flip.guard.fencing.Fencing` with the reconciler.

    :param is_inherited: returns whether the journal records a device as an inherited fence, with
        at most the given lease. It is passed on to the guard's `Fencing`.
    """

    def __init__(
        self,
        equipment: NodeEquipment,
        clock: IReactorTime,
        reconciler: Reconciler,
        alarm: ReportAlarm,
        is_inherited: Callable[[str | None, float], bool],
    ) -> None:
        self._equipment = equipment
        self._is_inherited = is_inherited
        self._reconciler = reconciler
        self._alarm = alarm
        self._timers = Timers(clock)
        self._guard: Guard | None = None
        self._problems: dict[str, str] = {}
        self._shortfalls: dict[str, str] = {}

    def start(self) -> None:
        """Update the eligibility, after the reconciler has started."""
        self._follow(self._equipment.guard)

    def switch(self, config: Config) -> None:
        """Update the eligibility, after the reconciler has applied a configuration."""
        self._follow(self._equipment.guard)

    def stop(self) -> None:
        """Stop following the guard."""
        self._timers.stop()

    def _follow(self, guard: Guard | None) -> None:
        if self._guard is None and guard is not None and guard.fencing is not None:
            self._guard = guard  # a node starts at most one guard, and keeps it
            guard.fencing.is_inherited = self._is_inherited
            guard.fencing.on_change(self._update)
            self._watch(frozenset(filter(self._is_claimed, guard.fencing.leftovers)))
        self._update()

    def _update(self) -> None:
        if self._guard is None or self._guard.fencing is None or self._timers.stopped:
            return
        eligibility = self._reconciler.eligibility
        cause = ExclusionCause.NO_WATCHDOG
        before = self._problems
        self._problems = self._guard.fencing.problems()
        for system in sorted(before.keys() - self._problems.keys()):
            eligibility.remove(cause, system)
            self._alarm(AlarmCode.NO_WATCHDOG, None, system)
        for system, problem in self._problems.items():
            if problem != before.get(system) or not eligibility.has(cause, system):
                eligibility.add(cause, (system,), message=f"{cause.message}: {problem}")
                text = f"{system}: this node cannot own fenced data points, because {problem}"
                self._alarm(AlarmCode.NO_WATCHDOG, text, system)
        self._report_shortfalls(self._guard.fencing.shortfalls())

    def _report_shortfalls(self, shortfalls: dict[str, str]) -> None:
        for system in sorted(self._shortfalls.keys() - shortfalls.keys()):
            self._alarm(AlarmCode.LEASE_TOO_SHORT, None, system)
        for system, reason in shortfalls.items():
            if reason != self._shortfalls.get(system):
                text = f"{system}: fencing may be too late to prevent two owners, because {reason}"
                self._alarm(AlarmCode.LEASE_TOO_SHORT, text, system)
        self._shortfalls = shortfalls

    def _is_claimed(self, point: Point) -> bool:
        system, datum = point
        return datum in self._reconciler.claims().get(system, ())

    def _watch(self, claimed: frozenset[Point]) -> None:
        """Tell the guard of the leftovers that end without it, such as those of removed systems.

        Each is polled, and disarmed again if necessary, until the guard no longer lists it.
        """
        guard = self._guard
        assert guard is not None
        remaining = claimed.intersection(guard.fencing.leftovers if guard.fencing else ())
        if ended := [point for point in sorted(remaining) if not self._is_claimed(point)]:
            guard.disarm(ended)
        if remaining:
            self._timers.start(POLL, self._watch, remaining)
