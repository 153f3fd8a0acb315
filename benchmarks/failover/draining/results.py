"""The results of trials, their tables, and the verdict."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from benchmarks.failover.table import markdown

DRAINING = "flip-draining"  # the contender that must lose nothing


class InvalidTrial(Exception):
    """The trial did not go as planned, so its counts prove nothing."""


class Traffic(StrEnum):
    """The kinds of requests: the rows of a table."""

    KEEP_ALIVE = "keep-alive requests"
    SHORT = "short connections"
    DOWNLOAD = "downloads"
    LONG_POLL = "long polls"
    UDP = "UDP queries"
    HTTP2 = "HTTP/2 requests"
    HTTP2_DOWNLOAD = "HTTP/2 downloads"


class Scenario(NamedTuple):
    """The conditions that the contenders of one table share."""

    proxy: str
    vips: int
    moves: int

    @property
    def apart(self) -> list[Traffic]:
        """The traffic that is shown below the total, and does not decide the verdict.

        HAProxy 2.6 cannot limit the age of an HTTP/2 connection, so a busy one outlasts any drain.
        """
        return [Traffic.HTTP2] if self.proxy == "haproxy" else []

    def __str__(self) -> str:
        return f"{self.proxy}, {self.moves} moves of {self.vips} VIP{'s' * (self.vips > 1)}"


@dataclass
class Tally:
    """The requests of one kind.

    :ivar failures: the times, connection and reason of each failure.
    :ivar hung: the number of failures in which the client got neither an answer nor an error.
    :ivar slowest: the seconds that the slowest success took.
    """

    requests: int = 0
    failures: list[str] = field(default_factory=list)
    hung: int = 0
    slowest: float = 0.0

    def __str__(self) -> str:
        return f"{len(self.failures):,} of {self.requests:,}"


@dataclass
class Outcome:
    """The result of a trial, which is one contender in one scenario.

    :ivar moves: for each move, the seconds from its first change of an address to its last.
    :ivar invalid: the reason why the trial ended early, if it did.
    """

    tallies: dict[Traffic, Tally] = field(default_factory=dict)
    moves: list[float] = field(default_factory=list)
    invalid: str | None = None

    def total(self, without: Collection[Traffic] = ()) -> Tally:
        """Return the tally of all kinds of traffic, except some."""
        total = Tally()
        for traffic, tally in self.tallies.items():
            if traffic in without:
                continue
            total.requests += tally.requests
            total.failures += [f"{failure} ({traffic})" for failure in tally.failures]
            total.hung += tally.hung
            total.slowest = max(total.slowest, tally.slowest)
        return total


def table(scenario: Scenario, outcomes: Mapping[str, Outcome]) -> list[str]:
    """Return the lines of a table of failed requests, with one column for each contender."""
    columns = [_column(scenario, outcome) for outcome in outcomes.values()]
    titles = dict.fromkeys(title for column in columns for title in column)
    rows = [[title, *(column.get(title, "invalid") for column in columns)] for title in titles]
    return markdown([[str(scenario), *outcomes], *rows])


def _column(scenario: Scenario, outcome: Outcome) -> dict[str, str]:
    if outcome.invalid:
        return {}
    cells = {traffic.value: str(tally) for traffic, tally in outcome.tallies.items()}
    total = outcome.total(without=scenario.apart)
    cells["total"] = str(total)
    cells["failures without an answer"] = f"{total.hung:,}"
    cells["slowest success"] = f"{total.slowest:.2f} s"
    cells["slowest move"] = f"{max(outcome.moves, default=0):.2f} s"
    for traffic in scenario.apart:
        cells[f"apart: {traffic}"] = cells.pop(traffic)
    return cells


def problems(scenario: Scenario, contender: str, outcome: Outcome) -> list[str]:
    """Return the reasons why a trial fails the benchmark."""
    if outcome.invalid:
        found = [f"invalid trial: {outcome.invalid}"]
    else:
        found = [f"no {traffic}" for traffic in Traffic if not outcome.tallies[traffic].requests]
    if contender == DRAINING:
        found += sorted(outcome.total(without=scenario.apart).failures)
    return found
