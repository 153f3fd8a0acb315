"""The events of connection draining. VIPs of one system with the same outcome share one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Protocol

from flip.abbreviation import few
from flip.guard.interface import Point
from flip.journal.journal import EventDetails
from flip.plurals import quantity

DRAINED = "connections-drained"
FAILED = "draining-failed"
LISTED = 3  # data points named in a message; the rest are counted


class DrainingLog(Protocol):
    """Logs a message, and records it as an event."""

    def warn(self, kind: str, text: str, about: EventDetails = ...) -> None: ...

    def note(self, kind: str, text: str, about: EventDetails = ...) -> None: ...


def report_failures(log: DrainingLog, failures: Iterable[tuple[Point, str]]) -> None:
    """Warn that connections do not drain, given each data point with the reason."""
    grouped: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for (system, datum), reason in dict.fromkeys(failures):
        grouped[system, reason].append(datum)
    for (system, reason), data in grouped.items():
        text = (
            f"{system}: connection draining failed for {few(data, LISTED)}: {reason.rstrip('.')}."
            " Connections from before the move are reset; new ones are not affected."
        )
        log.warn(FAILED, text, EventDetails(system, tuple(data)))


def report_end(
    log: DrainingLog, system: str, data: Sequence[str], reason: str, reset: int | None
) -> None:
    """Report the end of draining on the old owner; `reset` is None if the number is unknown."""
    count = "the remaining connections" if reset is None else quantity(reset, "connection")
    text = f"{system}: connection draining ended for {few(data, LISTED)} ({reason}); reset {count}"
    log.note(DRAINED, text, EventDetails(system, tuple(data)))
