"""Keeps the latest report at one destination true, whichever node has sent it.

Its readers rely on that report alone. So if it does not name a data point that has been out of
service for a while, a correction is due, whatever earlier reports have said.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from flip.monitoring.alerts.alert_problem import LASTING, AlertProblem

# Two nodes that each know an outage that the other does not would correct each other for ever.
MOST_CORRECTIONS = 3  # of peers' reports, until all is served again


class LastWord:
    """Compares the present outages with those that the latest report names.

    :ivar named: the data points that it calls not served.
    """

    def __init__(self, named: Iterable[str] = ()) -> None:
        self.named = frozenset(named)
        self._since: dict[str, float] = {}  # when each present outage began
        self._ripe: dict[str, float] = {}  # when each has to be named
        self._heard = -math.inf  # when this node last learned of a peer's report
        self._corrections = 0

    def observe(self, problems: Iterable[AlertProblem], began: float) -> None:
        """Note all present problems; `began` is when the new ones did."""
        before = self._since
        self._since = {}
        self._ripe = {}
        for problem in problems:
            if problem.patience is None:
                continue
            for datum in problem.alarm.data:
                since = self._since[datum] = before.get(datum, began)
                ripe = since + max(problem.patience, LASTING)
                self._ripe[datum] = min(ripe, self._ripe.get(datum, math.inf))
        if not self._since:
            self._corrections = 0

    def newest_first(self, data: Iterable[str]) -> tuple[str, ...]:
        """Sort data points by the beginning of their outage."""
        return tuple(sorted(dict.fromkeys(data), key=lambda datum: -self._since.get(datum, 0.0)))

    def correction_at(self) -> float:
        """Return when a report is due, because the latest one omits an outage."""
        omitted = (ripe for datum, ripe in self._ripe.items() if datum not in self.named)
        return max(min(omitted, default=math.inf), self._heard)

    def delivered(self, named: Iterable[str], drafted: float) -> None:
        """Note a report of this node. One that a peer has sent meanwhile may be the later one."""
        if self._heard > drafted:
            self.named = self.named.intersection(named)
        else:
            self.named = frozenset(named)

    def peer_delivered(self, named: Iterable[str], now: float) -> None:
        """Note a peer's report, which counts as later than all that this node has known of."""
        named = frozenset(named)
        if withdrawn := self.named.intersection(self._since) - named:
            self._corrections += 1
            if self._corrections > MOST_CORRECTIONS:
                named |= withdrawn
        self.named = named
        self._heard = now
