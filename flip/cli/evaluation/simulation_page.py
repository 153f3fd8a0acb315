"""Human-readable output of ``flip simulate``: one run, or statistics of many.

`Answers` holds the results of one run, and `RepeatedRuns` their distributions over many seeds.

The results of a data point are intervals of these kinds:

- `gaps`: it has no live owner. `nowhere`: no machine serves it, with or without a running flip.
- `unanswered`: the machine that receives its clients' traffic does not serve it.
- `failing`: the same, because the service on that machine fails.
- `together`: it has two owners that reach each other. `apart`: two that do not (split brain).
- `leftover`: a machine on which flip does not run serves it, in addition to an owner.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from flip.base.plurals import quantity
from flip.cli.page import Cell, Page, Row
from flip.simulation.playback import RecordedRun
from flip.simulation.repetition import AnswerDistribution, RepeatedRuns
from flip.simulation.report.answers import Answers, Ownership, Traffic
from flip.simulation.report.series import Interval, total, union
from flip.simulation.report.timeline import Tone, timeline

STYLES = {Tone.FAULT: "bold yellow", Tone.BAD: "red", Tone.GOOD: "green", Tone.PLAIN: ""}
MOST_POINTS = 12  # data points per table; the worst are shown
MOST_NODES = 10  # nodes in the traffic table
MOST_FAILURES = 20
_MOST_SEEDS = 10  # seeds listed per kind of bad ending
MOST_LINES = 200  # timeline lines
OF_LINKS = ("link ", "unplug ")  # the first word of the faults that can also interrupt gossip

ALWAYS = ("NO LIVE OWNER", "NO ANSWER")  # the columns of `TIMES` that are shown even if empty
# The columns of the data point table, each with the intervals that it sums up.
TIMES: dict[str, Callable[[Ownership], Sequence[Interval]]] = {
    "NO LIVE OWNER": lambda point: point.gaps,
    "NO ANSWER": lambda point: point.unanswered,
    "UNSERVED": lambda point: point.nowhere,
    "SERVICE FAILS": lambda point: point.failing,
    "TWO OWNERS": lambda point: point.together,
    "SPLIT BRAIN": lambda point: point.apart,
    "LEFTOVER": lambda point: point.leftover,
    "DISABLED": lambda point: point.disabled,
}

# The row headings of `show_spreads`, by the name of the result: for each failure, for each data
# point, and for the whole cluster.
FAILURE = {
    "suspected": "first suspected",
    "down": "first down",
    "down_everywhere": "down everywhere",
    "back": "rejoined",
}
DATA = {
    "longest_gap": "no owner for",
    "longest_unanswered": "no answer for",
    "together": "two owners",
    "apart": "split brain",
    "leftover": "leftover",
}
CLUSTER = {
    "longest_gap": "longest time without a live owner",
    "longest_unanswered": "longest time without an answer to clients",
    "longest_together": "longest time with two connected owners",
    "moves": "moves",
    "unnecessary": "unnecessary moves",
    "false_suspicions": "live nodes falsely suspected",
    "false_downs": "live nodes falsely declared down",
}
IN_SECONDS = ("longest_gap", "longest_unanswered", "longest_together")


def show(page: Page, run: RecordedRun) -> None:
    """Print the timeline of a run, followed by its results."""
    answers = run.answers
    lines = timeline(run.recording)
    width = max((len(line.when) for line in lines), default=0)
    for line in lines[:MOST_LINES]:
        page.paragraph(Cell(f"{line.when:>{width}} ", STYLES[line.tone]), line.text)
    if len(lines) > MOST_LINES:
        page.line(f"and {quantity(len(lines) - MOST_LINES, 'more line')}; --json shows all")
    page.line()
    _show_assumption(page, run)
    _show_failures(page, answers)
    _show_data(page, answers)
    _show_traffic(page, answers.traffic)
    _show_verdict(page, answers)


def _show_assumption(page: Page, recorded: RecordedRun) -> None:
    """Print whether link faults were assumed to interrupt gossip."""
    if not any(mark.text.startswith(OF_LINKS) for mark in recorded.recording.faults):
        return
    name = recorded.answers.gossip_interface
    if name is None:
        text = "gossip uses a separate network, so a link failure does not isolate a node."
    else:
        text = f"gossip also uses {name}, so a node that loses this link is isolated."
    page.paragraph(Cell("Assumed: "), f"{text} Override with --gossip-interface.")
    page.line()


def _show_failures(page: Page, answers: Answers) -> None:
    if not answers.failures:
        return
    rows: list[Row] = [["FAILURE", "SUSPECTED", "DOWN", "EVERYWHERE", "LASTED", "REJOINED"]]
    for failure in answers.failures[:MOST_FAILURES]:
        times = (failure.suspected, failure.down, failure.down_everywhere, failure.lasted)
        name = f"{failure.node} {failure.how} at {failure.at:.2f} s"
        rows.append([name, *map(_seconds, times), _seconds(failure.back)])
    page.table(rows)
    if len(answers.failures) > MOST_FAILURES:
        more = quantity(len(answers.failures) - MOST_FAILURES, "more failure")
        page.line(f"and {more}; --json shows all")
    page.line()


def _show_data(page: Page, answers: Answers) -> None:
    several_systems = len({point.system for point in answers.data}) > 1
    worst = sorted(answers.data, key=_severity, reverse=True)[:MOST_POINTS]
    shown = [point for point in answers.data if point in worst]  # in their original order
    names = [f"{point.system} {point.datum}" if several_systems else point.datum for point in shown]
    columns: list[Sequence[Cell | str]] = []
    for title, times in TIMES.items():
        intervals = [times(point) for point in shown]
        if any(intervals) or title in ALWAYS:
            columns.append([title, *map(_lengths, intervals)])
    columns += [["MOVES", *map(_moves, shown)], ["AT THE END", *map(_at_end, shown)]]
    _show_columns(page, ["DATA POINT", *names], columns)
    if len(answers.data) > len(shown):
        page.line(f"and {len(answers.data) - len(shown)} more, none worse; --json shows all")
    page.line()


def _show_columns(
    page: Page, names: Sequence[Cell | str], columns: Iterable[Sequence[Cell | str]]
) -> None:
    """Print the columns in as many tables as needed, repeating `names` in each."""
    table = [names]
    for column in columns:
        if len(table) > 1 and not page.fits(_rows([*table, column])):
            page.table(_rows(table))
            page.line()
            table = [names]
        table.append(column)
    page.table(_rows(table))


def _rows(columns: Sequence[Sequence[Cell | str]]) -> list[Row]:
    return [list(row) for row in zip(*columns, strict=True)]


def _moves(point: Ownership) -> str:
    text = str(point.moves)
    return f"{text} ({point.unnecessary} unnecessary)" if point.unnecessary else text


def _severity(point: Ownership) -> tuple[bool, float, float, int]:
    """Return a sort key that is greater for a data point that fared worse."""
    with_two_owners = total(point.together) + total(point.apart)
    outage = total(union(point.gaps + point.unanswered))
    return point.ends_ownerless or point.failing_at_end, outage, with_two_owners, point.moves


def _at_end(point: Ownership) -> Cell:
    if point.removed:
        return Cell("not configured" if not point.owners else f"still on {', '.join(point.owners)}")
    if point.disabled_at_end and point.owners:
        return Cell(f"disabled, but still on {', '.join(point.owners)}", "bold red")
    if point.disabled_at_end:
        return Cell("disabled")
    dead_owners = ", ".join(id for id in point.owners if id not in point.live_owners)
    if point.live_at_end:
        also = f" (also {dead_owners})" if dead_owners else ""
        owners = ", ".join(point.live_owners) + also
        if point.failing_at_end:
            return Cell(f"service fails on {owners}", "bold red")
        return Cell(owners, "green")
    return Cell(f"no live owner (on {dead_owners})" if dead_owners else "unserved", "bold red")


def _lengths(intervals: Sequence[Interval]) -> Cell:
    """Return a cell with the total length of the intervals, and their count if above one."""
    if not intervals:
        return Cell("-", "dim")
    text = _seconds(total(intervals))
    return Cell(text if len(intervals) == 1 else f"{text} ({len(intervals)})")


def _show_traffic(page: Page, traffic: Mapping[str, Traffic]) -> None:
    if len(traffic) <= MOST_NODES:
        rows: list[Row] = [["SENT PER SECOND", "DATAGRAMS", "BYTES"]]
        rows += [[id, f"{sent.packets:.1f}", f"{sent.bytes:.0f}"] for id, sent in traffic.items()]
        page.table(rows)
    else:
        packets = sorted(sent.packets for sent in traffic.values())
        amounts = sorted(sent.bytes for sent in traffic.values())
        middle = len(traffic) // 2
        page.line(
            f"Each node sends {packets[middle]:.1f} datagrams and"
            f" {amounts[middle]:.0f} bytes per second (median); at most {packets[-1]:.1f} and"
            f" {amounts[-1]:.0f}."
        )
    page.line()


def _show_verdict(page: Page, answers: Answers) -> None:
    page.paragraph(
        Cell(f"{answers.duration:g} s, seed {answers.seed}:"),
        f"{quantity(answers.moves, 'move')}, {answers.unnecessary} unnecessary; live nodes"
        f" falsely suspected {quantity(answers.false_suspicions, 'time')}, falsely declared down"
        f" {quantity(answers.false_downs, 'time')}.",
    )
    if count := len(answers.ownerless):
        subject = quantity(count, "data point ends", "data points end")
        page.line(Cell(f"{subject} without a live owner.", "bold red"))
    if count := len(answers.failing):
        subject = quantity(count, "data point ends", "data points end")
        page.line(Cell(f"{subject} with an owner whose service fails.", "bold red"))
    if answers.violation is not None:
        page.line(Cell("The run was aborted because a safety rule was violated:", "bold red"))
        for line in answers.violation.splitlines():
            page.line(f"  {line}")


def show_spreads(page: Page, spreads: RepeatedRuns, runs: Sequence[Answers]) -> None:
    """Print the median, p95 and maximum of each result over many runs."""
    for title, groups, headings in (
        ("FAILURE", spreads.failures, FAILURE),
        ("DATA POINT", spreads.data, DATA),
    ):
        if groups:
            _show_groups(page, title, groups, headings)
    rows: list[Row] = [["PER RUN", "MEDIAN", "P95", "MAX"]]
    for result, name in CLUSTER.items():
        distribution = spreads.cluster[result]
        as_text = _seconds if result in IN_SECONDS else _count
        rows.append(
            [name, *map(as_text, (distribution.median, distribution.p95, distribution.max))]
        )
    for result, name in (("packets", "datagrams"), ("bytes", "bytes")):
        by_node = [spread[result] for spread in spreads.traffic.values()]
        rows.append([f"{name} a node sends per second", *map(_count, _highest(by_node))])
    page.table(rows)
    page.line()
    _show_seeds(page, runs)


def _show_seeds(page: Page, runs: Sequence[Answers]) -> None:
    """Print the range of seeds, and the first seeds of the runs that ended badly."""
    first = runs[0].seed
    last = runs[-1].seed
    page.line(f"{len(runs)} runs of {runs[0].duration:g} s, seeds {first} to {last}.")
    broken = [run for run in runs if run.violation is not None]
    if broken:
        seeds = ", ".join(str(run.seed) for run in broken[:_MOST_SEEDS])
        page.line(Cell(f"{len(broken)} runs violated a safety rule, seeds {seeds}", "bold red"))
    ownerless = [run for run in runs if run.ownerless]
    if ownerless:
        seeds = ", ".join(str(run.seed) for run in ownerless[:_MOST_SEEDS])
        page.line(
            Cell(f"{len(ownerless)} runs end with data points without a live owner", "bold red"),
            f", seeds {seeds}",
        )
    failing = [run for run in runs if run.failing]
    if failing:
        seeds = ", ".join(str(run.seed) for run in failing[:_MOST_SEEDS])
        subject = quantity(len(failing), "run ends", "runs end")
        text = f"{subject} with an owner whose service fails"
        page.line(Cell(text, "bold red"), f", seeds {seeds}")


def _show_groups(
    page: Page,
    title: str,
    groups: Mapping[str, Mapping[str, AnswerDistribution]],
    headings: Mapping[str, str],
) -> None:
    """Print a table of statistics, for the groups with the highest maximum.

    :param groups: for each failure or data point, the distribution of each result.
    :param headings: the row heading of each result to print.
    """
    rows: list[Row] = [[title, "", "MEDIAN", "P95", "MAX", "RUNS"]]
    worst = sorted(groups, key=lambda name: -_maximum(groups[name].values()))[:MOST_POINTS]
    shown = [name for name in groups if name in worst]  # in their original order
    first_result = next(iter(headings))
    for name in shown:
        label = name  # only in the first row of the group
        for result, heading in headings.items():
            spread = groups[name][result]
            if not spread.max and result != first_result:
                continue  # never occurred in any run
            times = map(_seconds, (spread.median, spread.p95, spread.max))
            rows.append([label, heading, *times, f"{spread.count} of {spread.runs}"])
            label = ""
    page.table(rows)
    if len(groups) > len(worst):
        page.line(f"and {len(groups) - len(worst)} more, none worse; --json shows all")
    page.line()


def _maximum(distributions: Iterable[AnswerDistribution]) -> float:
    return max((spread.max or 0.0 for spread in distributions), default=0.0)


def _highest(
    distributions: Sequence[AnswerDistribution],
) -> tuple[float | None, float | None, float | None]:
    """Return the median, p95 and maximum of the distribution with the highest maximum."""
    highest = max(distributions, key=lambda spread: spread.max or 0.0)
    return highest.median, highest.p95, highest.max


def _seconds(value: float | None) -> str:
    return "-" if value is None else f"{value:.2f} s"


def _count(value: float | None) -> str:
    return "-" if value is None else f"{value:.4g}"
