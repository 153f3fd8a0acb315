"""The tables of the benchmark, and its targets."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from statistics import median

from benchmarks.dead_service.contenders import DRAINING, FLIP, FLOOR, RELEASED
from benchmarks.dead_service.events import HARM
from benchmarks.dead_service.trials import Harm, Idle
from benchmarks.failover.table import markdown, median_and_range

# By contender and event, the highest acceptable share of keepalived's outage.
SHARES = {(FLIP, "SIGKILL"): 1 / 3, (DRAINING, "systemctl stop"): 0.5}
MORE_CPU = 0.1  # percent of a core


@dataclass
class Results:
    """The measurements of one contender, by event."""

    outages: dict[str, list[float]] = field(default_factory=dict)
    harm: dict[str, Harm] = field(default_factory=dict)
    idle: Idle | None = None


def report(results: Mapping[str, Results]) -> Iterator[str]:
    """Yield the lines of a table for each kind of measurement that was made."""
    ours = results[FLIP]
    flips = (RELEASED, FLIP)
    if ours.outages:
        rows = [[name, *map(_outage, each.outages.values())] for name, each in results.items()]
        yield from (*markdown([["outage in seconds", *ours.outages], *rows]), "")
        for (name, event), limit in SHARES.items():
            share = _share(results, name, event)
            yield f"{event} costs {name} {share:.2f} of keepalived's outage (at most {limit:.2f})"
    if ours.harm:
        rows = [[row, *(_harm(results[name].harm[row]) for name in flips)] for row in ours.harm]
        yield from (*markdown([["moves / resets / alerts / failed requests", *flips], *rows]), "")
    for name in flips:
        if idle := results[name].idle:
            yield f"idle CPU of {name}: {idle.flip:.2f} % of a core, {idle.host:.2f} % for its host"


def _share(results: Mapping[str, Results], name: str, event: str) -> float:
    return median(results[name].outages[event]) / median(results[FLOOR].outages[event])


def _outage(seconds: list[float]) -> str:
    return "no move" if math.isinf(median(seconds)) else median_and_range(seconds, 2)


def _harm(harm: Harm) -> str:
    return f"{harm.moves} / {harm.resets} / {harm.alerts} / {harm.failures}"


def failures(results: Mapping[str, Results]) -> Iterator[str]:
    """Yield a message for each missed target."""
    ours, released = results[FLIP], results[RELEASED]
    if ours.outages:
        for (name, event), limit in SHARES.items():
            share = _share(results, name, event)
            if not 0 < share <= limit:
                yield f"{event} costs {name} {share:.2f} of keepalived's outage"
    for row, harm in ours.harm.items():
        before = released.harm[row]
        if harm.early_moves and not HARM[row].is_everywhere:
            yield f"{row}: the VIP moved before three probes had failed"
        is_worse = (
            harm.moves > before.moves or harm.resets > before.resets or harm.alerts > before.alerts
        )
        if is_worse and not HARM[row].is_borderline:
            yield f"{row}: {_harm(harm)}, but {_harm(before)} with {RELEASED}"
    if ours.idle and released.idle and ours.idle.host > released.idle.host + MORE_CPU:
        yield f"an idle host uses over {MORE_CPU} % of a core more than with {RELEASED}"
