"""The table of the benchmark, and its targets."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from statistics import median

from benchmarks.failover.second_lan.contenders import FLIP, KEEPALIVED
from benchmarks.failover.second_lan.trial import CRASH, CUT, Cell
from benchmarks.failover.table import markdown, median_and_range

# By fault and number of nodes, the highest acceptable share of keepalived's median outage.
LIMITS = {(CUT, 2): 0.6, (CUT, 3): 0.6, (CRASH, 2): 0.6, (CRASH, 3): 0.65}
TITLES = {CUT: "cut from the VIP's LAN", CRASH: "crash"}
HEADING = ("fault of the owner", "nodes", "flip, s", "keepalived, s", "ratio", "limit", "target")


def report(outages: Mapping[Cell, Sequence[float]]) -> tuple[bool, list[str]]:
    """Return whether all measured rows meet their targets, and the lines of the table."""
    rows: list[Sequence[str]] = [HEADING]
    all_met = True
    for (fault, nodes), limit in LIMITS.items():
        if Cell(fault, nodes, FLIP) not in outages:
            continue
        ours = outages[Cell(fault, nodes, FLIP)]
        theirs = outages[Cell(fault, nodes, KEEPALIVED)]
        ratio = median(ours) / median(theirs)
        has_always_moved = all(map(math.isfinite, (*ours, *theirs)))
        is_met = has_always_moved and ratio <= limit
        all_met &= is_met
        shown_ratio = f"{ratio:.2f}" if has_always_moved else "-"
        measured = _describe(ours), _describe(theirs), shown_ratio
        rows.append(
            (TITLES[fault], str(nodes), *measured, f"{limit:.2f}", "met" if is_met else "MISSED")
        )
    return all_met, markdown(rows)


def _describe(outages: Sequence[float]) -> str:
    if stuck := sum(map(math.isinf, outages)):
        return f"no move in {stuck} of {len(outages)}"
    return median_and_range(outages, 2)
