"""The reduction of a failing schedule to a short one that violates the same invariant.

Delta debugging (Zeller and Hildebrandt, "Simplifying and Isolating Failure-Inducing Input", 2002)
reduces the list of faults; then the faults and the cluster are simplified. The process is
deterministic, and every step keeps a failing schedule.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from flip.config.sections.points import id_of
from flip.errors import BadFault, ConfigError
from flip.simulation.schedules.schedule import Schedule
from flip.simulation.world import Violation
from tests.simulated.oracles.play import play

PLAYS = 600  # maximum schedules to try; each takes a few hundredths of a second
DIGITS = (0, 1, 2)  # decimal places to round times to, coarsest first


def broken(schedule: Schedule) -> str | None:
    """Return the name of the invariant that a schedule violates, or None."""
    try:
        play(schedule)
    except Violation as violation:
        return violation.invariant
    return None


def shrink(
    schedule: Schedule, fails: Callable[[Schedule], bool] | None = None, plays: int = PLAYS
) -> Schedule:
    """Return the simplest schedule found that fails in the same way.

    :param fails: returns whether a schedule fails; by default, whether it violates the same
        invariant.
    :param plays: the maximum number of schedules to try.
    """
    if fails is None:
        rule = broken(schedule)
        if rule is None:
            raise ValueError("the schedule violates no invariant")
        fails = lambda candidate: broken(candidate) == rule  # noqa: E731
    plays_left = plays
    current = schedule
    progress = True
    while progress and plays_left > 0:
        progress = False
        for simpler in _simplifications:
            for candidate in simpler(current):
                plays_left -= 1
                if plays_left < 0:
                    return current
                if _fails(fails, candidate):
                    current = candidate
                    progress = True
                    break
            if progress:
                break
    return current


def _fails(fails: Callable[[Schedule], bool], candidate: Schedule) -> bool:
    try:
        # The property parses the faults, and raises if one is invalid.
        candidate.parsed  # noqa: B018
        return fails(candidate)
    except BadFault, ConfigError:
        # Rounding made a time span empty, or a setting depends on the one that was removed.
        return False


def _fewer_faults(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules with all faults removed, then half, a quarter, and so on down to one."""
    faults = schedule.faults
    size = len(faults)
    while size > 0:
        for at in range(0, len(faults), size):
            remaining = faults[:at] + faults[at + size :]
            yield replace(schedule, faults=remaining)
        size //= 2


def _fewer_nodes(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules with one node removed from a fault that names several."""
    for number, fault in enumerate(schedule.faults):
        action, _, time = fault.rpartition("@")
        kind, _, nodes = action.partition(" ")
        if "," in nodes and "/" not in nodes:
            names = nodes.split(",")
            for name in names:
                rest = ",".join(other for other in names if other != name)
                yield _with_fault(schedule, number, f"{kind} {rest}@{time}")


def _rounder_times(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules with a rounded time, then schedules with a shorter duration."""
    for number, fault in enumerate(schedule.faults):
        span_start = max(fault.rfind("@"), fault.rfind(" ")) + 1  # `block-tcp` has no @
        head = fault[:span_start]
        times = fault[span_start:].split("-")
        for digits in DIGITS:
            for place, time in enumerate(times):
                rounded = f"{float(time):.{digits}f}"
                if len(rounded) < len(time) and float(rounded) > 0:
                    new_times = [*times[:place], rounded, *times[place + 1 :]]
                    yield _with_fault(schedule, number, head + "-".join(new_times))
    for share in (0.5, 0.75, 0.9):
        duration = round(schedule.duration * share, 1)
        last_event = max(
            (fault.span.end or fault.span.begin for fault in schedule.parsed), default=0.0
        )
        if last_event < duration < schedule.duration:
            yield replace(schedule, duration=duration)


def _plainer_cluster(schedule: Schedule) -> Iterator[Schedule]:
    """Yield schedules without one of a system's settings, or without its last data point."""
    for name, system in schedule.config["cluster"]["system"].items():
        for setting in sorted(system.keys() - {"alive", "down", "data"}):
            config: dict[str, Any] = copy.deepcopy(dict(schedule.config))
            del config["cluster"]["system"][name][setting]
            if "type" in config["cluster"]["system"][name]:  # a system needs one
                yield replace(schedule, config=config)
        if len(system["data"]) > 1:
            config = copy.deepcopy(dict(schedule.config))
            last = id_of(config["cluster"]["system"][name]["data"].pop())
            mentions = (f"/{last}@", f" {last}@")  # the ways in which a fault names it
            if not any(text in fault for fault in schedule.faults for text in mentions):
                yield replace(schedule, config=config)


def _with_fault(schedule: Schedule, number: int, fault: str) -> Schedule:
    faults = (*schedule.faults[:number], fault, *schedule.faults[number + 1 :])
    return replace(schedule, faults=faults)


_simplifications: tuple[Callable[[Schedule], Iterator[Schedule]], ...] = (
    _fewer_faults,
    _fewer_nodes,
    _plainer_cluster,
    _rounder_times,
)
