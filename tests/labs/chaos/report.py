"""The output of a campaign: a few lines for each round, and a table at the end."""

from __future__ import annotations

import math
import textwrap
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise

from tests.labs.chaos import bounds
from tests.labs.chaos.causes import is_planned_stop
from tests.labs.chaos.clusters import Kind, Resource
from tests.labs.chaos.expectations import bound, is_out
from tests.labs.chaos.rounds import Result
from tests.labs.chaos.timeline import (
    Verb,
    beginnings,
    between,
    concerning,
    duration,
    net_duration,
    until,
)
from tests.real.end_to_end.releases import LAST_RELEASE

MOST_BREACHES = 8  # that are printed for a round
ROW = "{:<17}{:>7}{:>7}{:>14}{:>17}{:>17}{:>8}"
HEADINGS = ("", "rounds", "mixed", "acquisitions", "one event", "any faults", "broken")


def verdict(result: Result) -> str:
    if result.breaches:
        return "BROKEN"
    return "NO VERDICT" if result.problem else "ok"


def exit_status(results: Sequence[Result], rounds: int) -> int:
    if any(result.breaches for result in results):
        return 1
    if len(results) < rounds:
        return 130
    return 0 if all(result.has_passed for result in results) else 2


def describe(result: Result) -> Iterator[str]:
    """Yield a line about a round, and one for each thing that went wrong."""
    old = f" ({', '.join(result.old)} old)" if result.old else ""
    cluster = result.cluster.name + (" (draining)" if result.cluster.drains else "")
    steps = ", ".join(f"{step} {host}" for step, host in result.steps)
    title = f"{cluster}{old}, {result.story.__name__}: {steps}".replace("_", " ")
    yield f"seed {result.seed}: {verdict(result)}: {title}"
    found = result.breaches + result.excused
    for at, name, resource, detail, excuse in found[:MOST_BREACHES]:
        yield f"    {name} at {at - result.began:.1f} s: {resource.name} ({resource.kind}) {detail}"
        if excuse:
            yield f"        a stated exception: {excuse}"
    if len(found) > MOST_BREACHES:
        yield f"    and {len(found) - MOST_BREACHES} more"
    if result.problem:
        yield f"    incomplete: {result.problem}"


def failure(result: Result, defect: str | None, focus: str) -> Iterator[str]:
    """Yield what a reader needs to investigate a round."""
    plant = f" PLANT={defect}" if defect else ""
    programme = f" {focus.upper()}=1" if focus else ""
    yield from describe(result)
    yield f"    evidence: {result.directory}/timeline, and the logs beside it"
    yield f"    repeat:   make chaos SEED={result.seed} ROUNDS=1{plant}{programme}"


def summary(results: Sequence[Result]) -> Iterator[str]:
    """Yield the table, and what the rounds have covered."""
    yield ROW.format(*HEADINGS)
    for kind in Kind:
        yield _row(kind, results)
    yield ""
    yield f"Times are the longest wait for service / its bound; {bounds.ALLOWANCE:g} s more pass."
    yield f"So do stalls of the machine, which took {_stalled_share(results):.0%} of the time."
    yield f"Mixed rounds have nodes of {LAST_RELEASE}."
    yield _tally("Steps", (step for result in results for step, _ in result.steps))
    commands = [command for result in results for command in result.commands]
    yield _tally("Commands that succeeded", (name for name, status in commands if not status))
    yield _tally("Commands refused or cut short", (name for name, status in commands if status))
    yield f"Slow stops: {_count(results, Verb.STOPPING)}. Resets: {_count(results, Verb.RESET)}."
    yield (
        f"Rounds with connection draining: {sum(result.cluster.drains for result in results)};"
        f" {_reached(results, Verb.DRAINS)} drained, {_reached(results, Verb.FORWARDS)} forwarded."
    )
    yield _tally("Rounds that reached", (name for result in results for name in features(result)))
    yield _tally("Breaches", (breach.name for result in results for breach in result.breaches))
    yield _tally("Excused", (breach.excuse for result in results for breach in result.excused))
    yield _tally("Rounds", map(verdict, results))


def features(result: Result) -> list[str]:
    """Return what a round has reached of `flip disable`, the shutdown and `vip_first`."""
    story = between(result.timeline, result.settled, math.inf)

    def saw(*verbs: Verb) -> bool:
        return any(all(map(state.hosts, verbs)) for state in story)

    starts = beginnings(result.timeline, Verb.SERVES)
    has_started = any(state.begin > result.settled for state, _ in starts)
    has_all = saw(Verb.DISABLED) and saw(Verb.HALTING) and has_started
    reached = {
        "disable": saw(Verb.DISABLED),
        "shutdown": saw(Verb.HALTING),
        "shutdown with a slow stop": saw(Verb.HALTING, Verb.STOPPING),
        "start after the VIP": has_started,
        "planned stop before the VIP": _has_planned_stop(result),
        "all three features": has_all,
        "all three with hold": has_all and result.cluster.kind is Kind.HOLD,
        "all three with a change": has_all and ("apply", 0) in result.commands,
        "all three with a removal": has_all and saw(Verb.REMOVED),
    }
    return [name for name, is_reached in reached.items() if is_reached]


def _has_planned_stop(result: Result) -> bool:
    """Return whether a service has stopped at a time when the checker demands its VIP."""
    resources = {resource.name: resource for resource in result.cluster.resources}
    return any(
        is_planned_stop(until(result.timeline, before), fact.host, resources[fact.target])
        for before, after in pairwise(result.timeline)
        for fact in before.facts - after.facts
        if fact.verb is Verb.SERVES and fact.target in resources and after.begin > result.settled
    )


def _row(kind: Kind, results: Sequence[Result]) -> str:
    rounds = [result for result in results if _resources(result, kind)]
    mixed = sum(bool(result.old) for result in rounds)
    acquisitions = sum(_acquisitions(result, kind) for result in rounds)
    failover = _longest(_waits(rounds, kind, alone=True))
    recovery = _longest(_waits(rounds, kind, alone=False))
    broken = sum(kind in {breach.resource.kind for breach in result.breaches} for result in rounds)
    return ROW.format(kind, len(rounds), mixed, acquisitions, failover, recovery, broken)


def _resources(result: Result, kind: Kind) -> list[Resource]:
    return [resource for resource in result.cluster.resources if resource.kind is kind]


def _acquisitions(result: Result, kind: Kind) -> int:
    names = {resource.name for resource in _resources(result, kind)}
    acquired = beginnings(result.timeline, Verb.HOLDS)
    return sum(fact.target in names and state.begin > result.settled for state, fact in acquired)


def _waits(results: Iterable[Result], kind: Kind, alone: bool) -> Iterator[tuple[float, float]]:
    """Yield each wait for service with its bound: those after single events, or the others."""
    for result in results:
        excused = {breach.resource for breach in result.excused}
        for resource in set(_resources(result, kind)) - excused:
            for state in concerning(result.timeline, resource.name):
                counts = state.begin > result.settled and bool(state.hosts(Verb.ONLY)) == alone
                if counts and is_out(state, resource):
                    yield state.end - state.disturbed, bound(state, resource)


def _longest(waits: Iterable[tuple[float, float]]) -> str:
    longest = max(waits, default=None)
    return "-" if longest is None else "{:.1f} / {:.1f} s".format(*longest)


def _stalled_share(results: Iterable[Result]) -> float:
    stories = [between(result.timeline, result.settled, math.inf) for result in results]
    played = [story for story in stories if story]
    return 1 - sum(map(net_duration, played)) / sum(map(duration, played)) if played else 0.0


def _count(results: Iterable[Result], verb: Verb) -> int:
    return sum(len(list(beginnings(result.timeline, verb))) for result in results)


def _reached(results: Iterable[Result], verb: Verb) -> int:
    """Count the rounds in which a fact held after the cluster's start."""
    stories = [between(result.timeline, result.settled, math.inf) for result in results]
    return sum(any(state.hosts(verb) for state in story) for story in stories)


def _tally(title: str, names: Iterable[str]) -> str:
    counts = ", ".join(f"{count} {name}" for name, count in Counter(names).most_common())
    text = f"{title}: {counts or 'none'}."
    return textwrap.fill(text, 100, subsequent_indent="    ").replace("_", " ")
