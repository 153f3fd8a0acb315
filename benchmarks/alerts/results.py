"""The targets for the messages of a case, and the printed results."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from benchmarks.alerts.cases import PROCEDURES, RECEIVER_FAULTS
from benchmarks.alerts.receivers import Inboxes, Message
from benchmarks.failover.table import markdown

CRASH_MESSAGES = 2
CRASH_DELAY = 15.0  # seconds


class Result(NamedTuple):
    """The messages of a case, or the error that kept it from finishing."""

    cluster: str
    case: str
    inboxes: Inboxes
    error: str | None = None

    def misses(self) -> list[str]:
        """Describe each target that was missed."""
        if self.error is not None:
            return [self.error]
        return [
            f"{receiver}: {miss}"
            for receiver, inbox in self.inboxes.items()
            for miss in _misses(self.case, inbox)
        ]

    def lines(self) -> Iterator[str]:
        """Yield the name of the case, its messages, and its misses."""
        yield f"{self.cluster}, {self.case}"
        for receiver, inbox in self.inboxes.items():
            for message in inbox:
                yield f"    {receiver:7} {message.delay:6.1f} s  {message.subject}"
        for miss in self.misses():
            yield f"    MISSED: {miss}"


def _misses(case: str, inbox: Sequence[Message]) -> Iterator[str]:
    if case in PROCEDURES:
        if inbox:
            yield "planned work was reported"
        return
    if not inbox:
        yield "the incident was not reported"
        return
    if inbox[0].delay < 0:
        yield "the start of the cluster was reported"
    if inbox[-1].severity != "ok":
        yield "the end was not reported"
    if case in ("crash", *RECEIVER_FAULTS) and inbox[0].severity == "ok":
        yield "the crash was not reported while it lasted"
    if case == "crash" and len(inbox) != CRASH_MESSAGES:
        yield f"expected {CRASH_MESSAGES} messages"
    if case == "crash" and inbox[0].delay > CRASH_DELAY:
        yield f"the first message took more than {CRASH_DELAY:g} s"


def table(results: Sequence[Result]) -> list[str]:
    """Return a row of Markdown for each result."""
    rows = [["cluster", "case", "mails", "first, s", "posts", "first, s", "targets"]]
    for result in results:
        row = [result.cluster, result.case]
        for receiver in ("mail", "webhook"):
            inbox = result.inboxes.get(receiver)
            row.append("-" if inbox is None else str(len(inbox)))
            row.append(f"{inbox[0].delay:.1f}" if inbox else "-")
        rows.append([*row, "**missed**" if result.misses() else "met"])
    return markdown(rows)
