"""The report: a Markdown table with the winner of each row, and the conditions of the run."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from statistics import median
from typing import NamedTuple

from benchmarks.failover.table import NOTHING, markdown, median_and_range, value_range
from benchmarks.pacemaker.results import FLIP, PACEMAKER, Results

NAMES = {PACEMAKER: "Pacemaker", FLIP: "flip"}
HEADINGS = {PACEMAKER: "Pacemaker, without fencing", FLIP: "flip, as `init --unit` writes it"}


class Row(NamedTuple):
    """A row's title, and the number of decimal places of its values. Lower values are better."""

    title: str
    places: int = 2


ROWS = {
    "power-off": Row("power-off of the owner, s"),
    "move": Row("planned move, s"),
    "drain": Row("standby or drain, s"),
    "crash": Row("SIGKILL of the service, s"),
    "restart": Row("restart of the owner's daemon, s"),
    "maintenance": Row("the same, Pacemaker in maintenance mode, s"),
    "owner-cpu": Row("idle CPU of the owner, % of a core"),
    "standby-cpu": Row("idle CPU of a standby, %"),
    "host-cpu": Row("idle CPU of the owner's whole host, %"),
    "owner-memory": Row("memory of the owner (PSS), MiB", 0),
    "standby-memory": Row("memory of a standby, MiB", 0),
    "processes": Row("processes on the owner", 0),
}


def report(results: Mapping[str, Results]) -> list[str]:
    """Return the lines of the table, and one line of conditions for each contender."""
    table = [["median (range)", *(HEADINGS[name] for name in results), "winner"]]
    for key, row in ROWS.items():
        samples = {name: measured.samples.get(key, []) for name, measured in results.items()}
        if any(samples.values()):
            cells = [median_and_range(values, row.places) for values in samples.values()]
            table.append([row.title, *cells, _winner(samples, row.places)])
    conditions = [_conditions(name, measured) for name, measured in results.items()]
    return [*markdown(table), "", *conditions]


def _winner(samples: Mapping[str, Sequence[float]], places: int) -> str:
    medians = {name: round(median(values), places) for name, values in samples.items() if values}
    if len(medians) < 2:
        return NOTHING
    better, worse = sorted(medians, key=medians.__getitem__)
    if medians[better] == medians[worse]:
        return "tie"
    if max(samples[better]) >= min(samples[worse]):
        return f"{NAMES[better]}; the ranges overlap"
    return NAMES[better]


def _conditions(name: str, measured: Results) -> str:
    facts = [measured.versions]
    if measured.lease is not None:
        facts.append(f"lease {measured.lease:g} s")
    if measured.loads:
        facts.append(f"load average {value_range(measured.loads, 1)}")
    facts.append(f"on two hosts at {measured.overlaps} of {measured.starts} starts of the service")
    return f"- {NAMES[name]}: {'; '.join(facts)}."
