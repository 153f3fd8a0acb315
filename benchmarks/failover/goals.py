"""flip's performance targets, some relative to other programs, and their evaluation."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from statistics import median

from benchmarks.failover.contenders import LEASE, PROGRAMS, SHORTEST
from benchmarks.failover.faults import FAULTS
from benchmarks.failover.flip_program import DEFAULT_TIMERS, FAST
from benchmarks.failover.grid import Result
from benchmarks.failover.measures import Outcome
from benchmarks.failover.table import seconds
from benchmarks.failover.trial import FEW

Measure = Callable[[Sequence[Outcome]], float]

ORDINARY = ("flip", "flip-fast")
EXCLUSIVE = ("flip-exclusive", "flip-fast-exclusive")
ALL = ("flip", "flip-wait", "flip-exclusive", "flip-fast", "flip-fast-exclusive")
HANDOVER_GAP = 0.020  # seconds between a release and the next acquisition
THAWED, HEALED = 0.050, 0.100  # seconds
BULK_HANDOVER_GAP = 0.060  # the same for very many addresses, by kernel events
GRANT_ALLOWANCE = 0.3  # seconds allowed beyond detection and lease
NEGLIGIBLE = 0.0005  # seconds; the table rounds this to 0


def _gap(outcomes: Sequence[Outcome]) -> float:
    return median(one.gap.median for one in outcomes)


def _none(outcomes: Sequence[Outcome]) -> float:
    return median(one.none.median for one in outcomes)


def _after(outcomes: Sequence[Outcome]) -> float:
    return median(one.gap_after.median for one in outcomes)


def _after_at_worst(outcomes: Sequence[Outcome]) -> float:
    return max(one.gap_after.worst for one in outcomes)


def _two(outcomes: Sequence[Outcome]) -> float:
    return max(one.two.worst for one in outcomes)


def _needless(outcomes: Sequence[Outcome]) -> float:
    return max(one.needless for one in outcomes)


def _endless(outcomes: Sequence[Outcome]) -> float:
    return max(one.two_at_end for one in outcomes)


@dataclass(frozen=True)
class Goal:
    """An upper limit for one measure of one fault.

    :ivar limit: seconds, or a count.
    :ivar rival: if set, the limit is a factor of this program's value.
    """

    fault: str
    program: str
    title: str
    measure: Measure
    limit: float
    rival: str | None = None


def _detected(times: tuple[int, int], lease: float) -> float:
    """Return the seconds until an owner is declared down and its lease has expired."""
    return (sum(times) + lease) / 1000 + GRANT_ALLOWANCE


def _goals(count: int) -> Iterator[Goal]:
    yield Goal("crash", "flip", "gap", _gap, 0.8, "keepalived")
    yield Goal("crash", "flip-fast", "gap", _gap, 1.0, "keepalived-fast")
    yield Goal("stop", "flip-fast", "gap", _gap, 0.6, "keepalived-fast")
    for program in ALL:
        for fault in ("stop", "return"):
            if count > FEW:
                yield Goal(fault, program, "no owner", _none, BULK_HANDOVER_GAP)
            else:
                yield Goal(fault, program, "gap", _gap, HANDOVER_GAP)
            yield Goal(fault, program, "two owners", _two, NEGLIGIBLE)
        yield Goal("loss", program, "needless moves", _needless, 0)
        yield Goal("busy", program, "needless moves", _needless, 0)
        for fault in ("isolated", "deaf", "mute"):
            yield Goal(fault, program, "gap after, at worst", _after_at_worst, HEALED)
        yield Goal("freeze", program, "gap after", _after, THAWED)
    for program in ORDINARY:
        yield Goal("agent", program, "addresses with two owners indefinitely", _endless, 0)
    for program, times, lease in (
        ("flip-wait", DEFAULT_TIMERS, LEASE),
        ("flip-exclusive", DEFAULT_TIMERS, 2 * sum(DEFAULT_TIMERS)),
        ("flip-fast-exclusive", FAST, SHORTEST),
    ):
        yield Goal("agent", program, "two owners", _two, NEGLIGIBLE)
        yield Goal("agent", program, "gap", _gap, _detected(times, lease))
    for program in EXCLUSIVE:
        for fault in ("freeze", "isolated", "deaf", "mute"):
            yield Goal(fault, program, "two owners", _two, NEGLIGIBLE)


def verdicts(results: Sequence[Result]) -> list[tuple[bool, str]]:
    """Return, for each goal that has results, whether it is met and a description."""
    found = []
    for count in sorted({trial.addresses for trial, _ in results}):
        for goal in _goals(count):
            mine = _of(results, count, goal.fault, goal.program)
            limit = goal.limit
            suffix = ""
            if goal.rival is not None:
                rivals = _of(results, count, goal.fault, goal.rival)
                if not rivals:
                    continue
                theirs = goal.measure(rivals)
                limit = limit * theirs
                suffix = f" ({goal.limit:g} x {seconds(theirs)} of {PROGRAMS[goal.rival].title})"
            if mine:
                value = goal.measure(mine)
                counted = goal.measure in (_needless, _endless)
                shown, most = (
                    (f"{value:g}", f"{limit:g}") if counted else (seconds(value), seconds(limit))
                )
                text = f"{count}, {FAULTS[goal.fault].title}, {PROGRAMS[goal.program].title}, "
                found.append(
                    (value <= limit, f"{text}{goal.title}: {shown}, at most {most}{suffix}")
                )
    return found


def _of(results: Sequence[Result], count: int, fault: str, program: str) -> list[Outcome]:
    return [
        one
        for trial, one in results
        if (trial.addresses, trial.fault, trial.program) == (count, fault, program)
    ]
