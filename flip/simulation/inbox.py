"""The receivers of a simulated cluster's alerts, which are outside its network."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import deferLater

from flip.config import Config
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.report import Report

LATENCY = 0.05  # seconds for one delivery


class DeliveredReport(NamedTuple):
    """A delivered report, at a time of the simulation."""

    time: float
    destination: str
    report: Report


@dataclass
class Inbox:
    """All delivered reports, and the faults of their delivery.

    :ivar refusing: the node IDs and destinations whose deliveries fail.
    :ivar hanging: those whose deliveries never end.
    :ivar unusable: the destinations that a node finds unusable when it loads them.
    :ivar slow: the seconds that the deliveries of some nodes take.
    """

    messages: list[DeliveredReport] = field(default_factory=list)
    refusing: set[str] = field(default_factory=set)
    hanging: set[str] = field(default_factory=set)
    unusable: set[str] = field(default_factory=set)
    slow: dict[str, float] = field(default_factory=dict)


@dataclass(frozen=True)
class SimulatedDestination:
    """A `flip.monitoring.alerts.report.Destination` that ends in an `Inbox`.

    :ivar name: a mail address, "send", "webhook" or "run".
    :ivar now: returns the time of the simulation.
    """

    name: str
    inbox: Inbox
    reactor: Any
    now: Callable[[], float]

    @property
    def identity(self) -> str:
        return self.name

    def prepare(self) -> Deferred[None]:
        if self.name in self.inbox.unusable:
            return fail(DeliveryFailed("its file is missing"))
        return succeed(None)

    def send(self, report: Report) -> Deferred[None]:
        if self.inbox.hanging & {self.name, report.node}:
            return Deferred()
        latency = self.inbox.slow.get(report.node, LATENCY)
        return deferLater(self.reactor, latency, self._receive, report)

    def _receive(self, report: Report) -> None:
        if self.inbox.refusing & {self.name, report.node}:
            raise DeliveryFailed("connection refused")
        self.inbox.messages.append(DeliveredReport(self.now(), self.name, report))


def destination_names(config: Config) -> list[str]:
    """Return the name of each simulated destination."""
    alert = config.alert
    if alert is None:
        return []
    others = {"send": alert.send, "webhook": alert.webhook, "run": alert.run}
    return [*alert.mail, *(name for name, setting in others.items() if setting)]
