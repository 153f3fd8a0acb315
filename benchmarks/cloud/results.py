"""The figures of one run, their table, and their targets."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from statistics import mean

LARGEST_RATIOS = {"drain": 0.25, "crash": 0.65}  # of flip's mean outage to keepalived's
MOST_CALLS = 400  # per hour


@dataclass
class Figures:
    """Those of one cloud.

    :ivar outages: the seconds of each move, by its kind and the program.
    :ivar calls: per hour, of three idle nodes, by the number of addresses.
    :ivar memory: the largest RSS of their workers, in MB, by the same.
    """

    outages: dict[tuple[str, str], list[float]] = field(default_factory=lambda: defaultdict(list))
    calls: dict[int, float] = field(default_factory=dict)
    memory: dict[int, float] = field(default_factory=dict)


def table(results: Mapping[str, Figures]) -> Iterator[str]:
    """Yield the lines of a Markdown table, with a column for each cloud."""
    rows = defaultdict[str, list[str]](list)
    for figures in results.values():
        for (move, program), times in sorted(figures.outages.items()):
            cell = f"{mean(times):.2f} ({min(times):.2f}-{max(times):.2f})"
            rows[f"{move}, {program}: seconds lost"].append(cell)
        for count, calls in figures.calls.items():
            rows[f"calls per hour, {count} VIPs"].append(f"{calls:.0f}")
            rows[f"worker's RSS in MB, {count} VIPs"].append(f"{figures.memory[count]:.0f}")
    yield f"| | {' | '.join(results)} |"
    yield "|---" * (len(results) + 1) + "|"
    for title, cells in rows.items():
        yield f"| {title} | {' | '.join(cells)} |"


def misses(results: Mapping[str, Figures]) -> Iterator[str]:
    """Yield each target that was missed."""
    for cloud, figures in results.items():
        for move, ratio in LARGEST_RATIOS.items():
            own, other = (mean(figures.outages[move, name]) for name in ("flip", "keepalived"))
            if own > ratio * other:
                yield f"{cloud}: a {move} costs {own:.2f} s, more than {ratio} of {other:.2f} s"
        for count, calls in figures.calls.items():
            if calls > MOST_CALLS:
                yield f"{cloud}: {calls:.0f} calls per hour with {count} VIPs"
