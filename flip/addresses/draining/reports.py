"""The events of connection draining. VIPs of one system with the same outcome share one."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import few
from flip.base.event_kinds import EventKind
from flip.base.plurals import quantity
from flip.base.points import Point
from flip.cluster.journal.store import EventDetails

DRAINED: EventKind = "connections-drained"
FAILED: EventKind = "draining-failed"
LISTED = 3  # data points named in a message; the rest are counted


class DrainingLog(Protocol):
    """Logs a message, and records it as an event."""

    def warn(self, kind: EventKind, text: str, about: EventDetails = ...) -> None: ...

    def note(self, kind: EventKind, text: str, about: EventDetails = ...) -> None: ...


class DrainingReports:
    """Records the events.

    :ivar last_resets: when draining last failed or cut connections short, by system.
    """

    def __init__(self, clock: IReactorTime, log: DrainingLog) -> None:
        self.last_resets: dict[str, float] = {}
        self._clock = clock
        self._log = log

    def failed(self, failures: Iterable[tuple[Point, str]]) -> None:
        """Warn that connections do not drain, given each data point with the reason."""
        grouped: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
        for (system, datum), reason in dict.fromkeys(failures):
            grouped[system, reason.rstrip(".")].append(datum)
        for (system, reason), data in grouped.items():
            self.last_resets[system] = self._clock.seconds()
            text = (
                f"{system}: connection draining failed for {few(data, LISTED)}: {reason}."
                " Connections from before the move are reset; new ones are not affected."
            )
            self._log.warn(FAILED, text, EventDetails(system, tuple(data)))

    def ended(self, system: str, data: Sequence[str], reason: str, reset: int | None) -> None:
        """Report the end on the old owner; `reset` is None if the number is unknown."""
        if reset != 0:
            self.last_resets[system] = self._clock.seconds()
        vips = few(data, LISTED)
        count = "the remaining connections" if reset is None else quantity(reset, "connection")
        text = f"{system}: connection draining ended for {vips} ({reason}); reset {count}"
        self._log.note(DRAINED, text, EventDetails(system, tuple(data)))
