"""Forecasts which data points this host could not serve, from its interfaces and its past hooks.

`forecast.py` calls these functions, which only read the running node. Each result is an
`Impediment`: a reason, the data points that it affects, and one of two kinds.

===============  ========================================================================
``fails=True``   acquiring the data points fails; those that the node keeps are not affected
``fails=False``  the data points do not work on this node, even those that it keeps
===============  ========================================================================

A `SystemReconciler` runs one system of the active configuration, whereas a `System` argument is
from the new one. The members of a data point are its resources; only a group has several.
"""

from __future__ import annotations

from collections.abc import Collection, Hashable, Iterable, Iterator, Mapping, Sequence

from flip.cluster.wire.claims import Phase
from flip.cluster.wire.forecast import Impediment
from flip.config import System
from flip.node.reconfiguration.inspection import InterfaceFault
from flip.process.programs.call import Hook
from flip.reconciler.local.acquisitions import acquisition, carries_over
from flip.reconciler.per_system.system import SystemReconciler

ALL_DATA: tuple[str, ...] = ()  # as the `data` of an `Impediment`: every data point of the system
TIMED_EVENTS = ("alive", "down")


def held_data(running: SystemReconciler | None) -> set[str]:
    """Return the data points that this node holds in a system; None stands for a new system."""
    if running is None:
        return set()
    return {datum for datum, phase in running.claims().items() if phase is Phase.HELD}


def interface_obstacles(
    fault: InterfaceFault, faults_before: Sequence[InterfaceFault], kept: Collection[str]
) -> Iterator[Impediment]:
    """Yield the obstacles that a fault causes, except where the node already lives with it.

    :param faults_before: the faults under the active configuration.
    :param kept: the data points of the fault's system that the node holds and need not release.
    """
    already_affected: set[str] = set()
    for earlier in faults_before:
        if _same_fault(earlier, fault):
            already_affected.update(earlier.data)
    tolerated = already_affected.intersection(kept)
    data = tuple(datum for datum in fault.data if datum not in tolerated)
    if not data:
        return
    # Even a kept one counts: a VIP without a detectable interface would not survive a restart.
    yield Impediment(fault.reason, data, fails=False)
    if fault.fails:
        yield Impediment(fault.reason, data, fails=True)


def _same_fault(first: InterfaceFault, second: InterfaceFault) -> bool:
    """Return whether two faults are the same problem, whichever data points they affect."""
    same_place = first.system == second.system and first.interface == second.interface
    return same_place and first.reason == second.reason


def start_obstacle(running: SystemReconciler, system: System, alive: Hook) -> Impediment | None:
    """Return the obstacle that the failures of `alive` in a running system suggest for a new one.

    :param alive: the hook of the new system.
    """
    if running.hooks["alive"].recorded != alive.recorded:  # `recorded` identifies the program
        return None
    failing = _recurring_failures(running, system)
    if not failing:
        return None
    is_same_system = running.system.name == system.name
    takes_failing_data = any(datum in system.points for datum in failing)
    if not (is_same_system or takes_failing_data):
        return None
    # If the node holds nothing, the hook has not shown that it works for the others.
    data = tuple(failing) if held_data(running) else ALL_DATA
    return Impediment("its resources fail to start", data, fails=True, presumed=True)


def failed_starts(running: SystemReconciler) -> list[str]:
    """Return the data points whose `alive` is failing, or else has failed since it last worked."""
    return running.failing_starts() or sorted(_failed_members(running))


def _failed_members(running: SystemReconciler) -> Mapping[str, tuple[str, ...]]:
    """Return each data point's members when `alive` failed; any success clears this record."""
    return running.durations.failed.get(running.hooks["alive"], {})


def _recurring_failures(running: SystemReconciler, after: System) -> list[str]:
    """Return the data points whose `alive` has failed, unless a change removes the likely cause."""
    failed_members = _failed_members(running)
    failed = failed_starts(running)
    return [datum for datum in failed if _fails_again(datum, running.system, after, failed_members)]


def _fails_again(
    datum: str, before: System, after: System, failed_members: Mapping[str, tuple[str, ...]]
) -> bool:
    """Return whether a change keeps the likely cause of a data point's failure to start."""
    if datum not in before.points or datum not in after.points:
        return after.runs_programs  # a program may be broken for every data point
    has_service = after.units or (after.provider is not None and after.runs_programs)
    if has_service:
        return True  # it starts once for the data point, whatever the members
    if after.provider is not None:
        # The addresses are the likely cause, and they are the same if they could stay active.
        return carries_over(acquisition(before, datum), acquisition(after, datum))
    # Any member may be the cause, so removing one may be the repair.
    suspects = failed_members.get(datum, before.points[datum].members)
    return set(suspects).issubset(after.points[datum].members)


class KnownRunTimes:
    """The seconds that each hook has taken for each member, in whichever system it ran."""

    def __init__(self, running_systems: Iterable[SystemReconciler]) -> None:
        # By event, and by the program as it was resolved, or as it was configured.
        self._by_program: dict[tuple[str, Hashable], dict[str, float]] = {}
        self._by_setting: dict[tuple[str, Hashable], dict[str, float]] = {}
        for running in running_systems:
            for event in TIMED_EVENTS:
                hook = running.hooks[event]
                setting = getattr(running.system, event)
                by_member = running.durations.known(hook, event)
                self._by_program.setdefault((event, hook.recorded), {}).update(by_member)
                self._by_setting.setdefault((event, setting), {}).update(by_member)

    def of(self, system: System, hooks: Mapping[str, Hook]) -> dict[str, dict[str, float]]:
        """Return the seconds that a new system's hooks are known to take, by event and data point.

        A data point takes the sum of its members, and an unknown member as long as the fastest one.
        If `alive` has taken 1 s for a and 3 s for b, it takes 5 s for the group of a, b and c.

        :param hooks: those of the new system, by event; empty if this node does not serve it.
        """
        times = {}
        for event in TIMED_EVENTS:
            by_member = self._by_setting.get((event, getattr(system, event)), {})
            if event in hooks:
                by_member = by_member | self._by_program.get((event, hooks[event].recorded), {})
            if by_member:
                fastest = min(by_member.values())
                times[event] = {
                    point.id: sum(by_member.get(member, fastest) for member in point.members)
                    for point in system.points.values()
                }
        return times


def is_release_failing(running: SystemReconciler) -> bool:
    """Return whether `down` is failing for a resource that may be active."""
    for holding in running.holdings.values():
        may_be_active = holding.evidence.recorded
        if may_be_active and holding.failed_event == "down":
            return True
    return False


def dormant_data(
    running: SystemReconciler, faults_before: Iterable[InterfaceFault]
) -> Iterator[str]:
    """Yield the claimed data points that clients cannot reach, or whose acquisition fails."""
    unreachable: set[str] = set()
    for fault in faults_before:
        if fault.system == running.system.name and fault.unreachable:
            unreachable.update(fault.data)
    for datum, holding in running.holdings.items():
        is_claimed = holding.phase is not None
        is_failing = holding.hook.error is not None and holding.phase is not Phase.HELD
        if is_claimed and (is_failing or datum in unreachable):
            yield datum
