"""The table of partial failures."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from benchmarks.failover.partial.measures import HEALTH_LIMIT, OK, Result, judge
from benchmarks.failover.partial.scenarios import CLUSTERS, SCENARIOS
from benchmarks.failover.table import markdown, seconds

STATUSES = ("OK", "WARNING", "CRITICAL", "UNKNOWN")
HEADING = (
    "fault",
    "nodes",
    "outage: flip",
    "keepalived",
    "two owners: flip",
    "keepalived",
    "`flip health`",
    "OK while dead",
    "goals",
)


class Cell(NamedTuple):
    """Identifies a trial, by keys of `SCENARIOS`, `CLUSTERS` and `PROGRAMS`."""

    scenario: str
    nodes: int
    program: str

    def __str__(self) -> str:
        return f"{SCENARIOS[self.scenario].title}, {CLUSTERS[self.nodes]}, {self.program}"


def details(cell: Cell, result: Result) -> str:
    """Describe one trial, with the proof of its fault and the messages of `flip health`."""
    lines = [f"{cell}: outage {_outage(result)}; {result.proof}"]
    lines += [
        f"    {change.at:.0f} s, node{change.node + 1}: {change.message}"
        for change in result.health
        if change.status != OK
    ]
    return "\n".join(lines)


def report(results: Mapping[Cell, Result | None]) -> tuple[bool, list[str]]:
    """Return whether every row was measured and is acceptable, and the lines to print."""
    rows = []
    failures = 0
    for cell, flip in results.items():
        if cell.program != "flip":
            continue
        scenario = SCENARIOS[cell.scenario]
        keepalived = results[cell._replace(program="keepalived")]
        row = [scenario.title, str(cell.nodes)]
        if flip is None or keepalived is None:
            acceptable = False
            row += ["-"] * 6 + ["NOT MEASURED"]
        else:
            acceptable, verdict = judge(flip, keepalived, scenario.limitation)
            row += [_outage(flip), _outage(keepalived)]
            row += [_time(flip.two_owners), _time(keepalived.two_owners)]
            row += [_health(flip), _time(flip.stale_ok), verdict]
        failures += not acceptable
        rows.append(row)
    return not failures, [
        *markdown([HEADING, *rows]),
        "",
        "Goals: flip's outage is at most keepalived's, and no node says OK more than"
        f" {HEALTH_LIMIT:.0f} s after a VIP has died.",
        'An outage after the end of the fault follows "+".'
        ' docs/start/comparison.md explains the "worse" rows.',
        f"{failures} of {len(rows)} rows missed a goal otherwise, or were not measured.",
    ]


def _time(value: float) -> str:
    if value >= 1:
        return f"{value:.1f} s"
    return seconds(value) if round(value, 3) else "0"


def _outage(result: Result) -> str:
    after = f" + {_time(result.outage_after)}" if round(result.outage_after, 3) else ""
    return _time(result.outage) + after


def _health(result: Result) -> str:
    changes = [f"{STATUSES[change.status]} {change.at:.0f} s" for change in result.health]
    return ", ".join(changes) or "OK"
