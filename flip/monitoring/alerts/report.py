"""A message to the operator (`Report`), and the places that receive it (`Destination`)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, NamedTuple, Protocol

from twisted.internet.defer import Deferred

ReportSeverity = Literal["ok", "warning", "critical", "test"]
Served = Literal["yes", "no", "unknown"]


class ReportedProblem(NamedTuple):
    """A problem in a report. `code` is an alarm code or the kind of an event."""

    code: str
    subject: str
    severity: ReportSeverity
    message: str
    remedy: str | None


class ReportedEvent(NamedTuple):
    """An event in a report, at a Unix time."""

    time: float
    kind: str
    text: str


@dataclass(frozen=True, kw_only=True)
class Report:
    """The text of one message, and the same facts as fields.

    Any string may contain names and the output of programs, so each destination must escape it.

    :ivar node: the sender.
    :ivar time: Unix time.
    :ivar incident: a key that the reports of one incident share, from whichever node, and that no
        other cluster uses. An OK ends that incident. A test has a key of its own.
    :ivar served: whether clients are served.
    :ivar unserved: the data points that are not served, or may not be.
    :ivar ended: the problems that are over.
    :ivar owners: the data points of each node that has some.
    """

    node: str
    time: float
    incident: str
    severity: ReportSeverity
    served: Served
    subject: str
    body: str
    unserved: tuple[str, ...] = ()
    problems: tuple[ReportedProblem, ...] = ()
    ended: tuple[ReportedProblem, ...] = ()
    owners: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    events: tuple[ReportedEvent, ...] = ()

    @property
    def is_test(self) -> bool:
        """Whether ``flip test-notify`` has sent it."""
        return self.severity == "test"

    @property
    def text(self) -> str:
        """The subject, an empty line, and the body."""
        return f"{self.subject}\n\n{self.body}"


class Destination(Protocol):
    """One mail address, the webhook or the program."""

    @property
    def name(self) -> str:
        """What messages call it, such as "mail to ops@example.org". It contains no secret."""

    @property
    def identity(self) -> str:
        """What is equal on all nodes exactly if they reach the same readers. It may be a secret."""

    def prepare(self) -> Deferred[None]:
        """Find out where reports go, so that its name is looked up in advance. It sends nothing.

        :raises DeliveryFailed: no report can be delivered.
        """

    def send(self, report: Report) -> Deferred[None]:
        """Make one attempt to deliver a report, without blocking.

        The caller limits its time by cancelling it, which ends the attempt at once.

        :raises DeliveryFailed: the destination has not accepted the report.
        """
