"""The table of a run, and its targets, which compare only rows of that run."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import mean, median
from typing import NamedTuple

from benchmarks.failover.systems.programs import Systems
from benchmarks.failover.systems.trial import SETUPS, Sample
from benchmarks.failover.table import markdown, median_and_range

Results = Mapping[str, Sequence[Sample]]  # by key of `SETUPS`


class Column(NamedTuple):
    """A measure, with the number of decimal places of its values."""

    title: str
    unit: str
    places: int = 2


COLUMNS = {
    "owner": Column("idle owner", "%"),
    "standby": Column("idle standby", "%"),
    "memory": Column("memory", "MiB", 0),
    "crash": Column("crash", "s"),
    "stop": Column("stop", "s"),
    "status": Column("`flip status`", "s"),
    "change": Column("change", "s"),
    "interrupted": Column("interrupted", "VIPs", 0),
}
COSTS = tuple(key for key in COLUMNS if key != "interrupted")


class Target(NamedTuple):
    """In these columns, the median of `row` is at most `factor` times that of `base`."""

    row: str
    base: str
    factor: int
    columns: tuple[str, ...] = COSTS


TARGETS = (
    Target("many", "one", 3, ("owner", "standby")),
    Target("many", "few", 12),
    Target("many-exclusive", "few-exclusive", 12),
)
# What `alert` may add to the mean of the release. The margin for a crash is for noise.
ALERT_MARGINS = {"owner": 0.2, "standby": 0.2, "crash": 0.1}


class Verdict(NamedTuple):
    """A measurement beside its limit, and whether it is within that limit."""

    text: str
    met: bool


def verdicts(results: Results) -> Iterator[Verdict]:
    """Judge each target whose rows were measured."""
    for target in TARGETS:
        if target.row in results and target.base in results:
            yield _judge(target, results)
    if "alert" in results and "release" in results:
        for key, margin in ALERT_MARGINS.items():
            yield _judge_alert(key, margin, results)
    interrupted = []
    for row, samples in results.items():
        if issubclass(SETUPS[row].program, Systems):
            interrupted += _values(samples, "interrupted")
    if interrupted:
        text = f"VIPs that flip's changes interrupted, in all trials: {sum(interrupted):.0f}"
        yield Verdict(text, not any(interrupted))


def _judge(target: Target, results: Results) -> Verdict:
    rows = f"{SETUPS[target.row].title} against {SETUPS[target.base].title}"
    ratios = {}
    for key in target.columns:
        costs = _values(results[target.row], key)
        base = _values(results[target.base], key)
        if not (costs and base):
            return Verdict(f"{rows}: {COLUMNS[key].title} was not measured", met=False)
        ratios[COLUMNS[key].title] = median(costs) / median(base)
    listed = ", ".join(f"{title} {ratio:.2f}" for title, ratio in ratios.items())
    text = f"{rows}, at most {target.factor} times: {listed}"
    return Verdict(text, max(ratios.values()) <= target.factor)


def _judge_alert(key: str, margin: float, results: Results) -> Verdict:
    """Compare means, because a median would hide work that only some idle samples include."""
    title, unit, _ = COLUMNS[key]
    costs = _values(results["alert"], key)
    base = _values(results["release"], key)
    if not (costs and base):
        return Verdict(f"`alert` against the release: {title} was not measured", met=False)
    added = mean(costs) - mean(base)
    text = f"`alert` against the release, at most {margin:+} {unit}: mean {title} {added:+.2f}"
    return Verdict(text, added <= margin)


def report(results: Results) -> list[str]:
    """Return the table and the verdicts as lines of Markdown."""
    headings = [f"{column.title}, {column.unit}" for column in COLUMNS.values()]
    table = [["median (range)", *headings]]
    for row, samples in results.items():
        cells = [median_and_range(_values(samples, key), COLUMNS[key].places) for key in COLUMNS]
        table.append([SETUPS[row].title, *cells])
    judged = [f"- {'Met' if met else '**Missed**'}: {text}." for text, met in verdicts(results)]
    return [*markdown(table), "", *judged]


def _values(samples: Sequence[Sample], key: str) -> list[float]:
    return [sample[key] for sample in samples if key in sample]
