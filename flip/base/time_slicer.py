"""The time budget for long work in one iteration of the event loop."""

from __future__ import annotations

from collections import deque

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

SLICE = 0.004  # seconds of work per event-loop iteration; the last batch may overrun it
LONGEST_SLICE = 0.1  # seconds, for urgent work


class TimeSlicer:
    """A shared time budget that spreads long work over several event-loop iterations.

    All callers together use about one `SLICE` per iteration, so that the node can answer pings and
    renew leases in between. A slice begins when a caller first asks for time, through `exhausted`
    or `checkpoint`, and is reset in the next iteration.

    :param share: the part of its wait that urgent work gets.
    :param longest: the seconds of the longest slice for urgent work.
    :ivar urgent: whether work that had to wait gets a slice in proportion to that wait. Otherwise
        long iterations leave it almost no time.
    """

    def __init__(
        self, reactor: IReactorTime, share: float = 1.0, longest: float = LONGEST_SLICE
    ) -> None:
        self._reactor = reactor
        self._share = share
        self._longest = longest
        self.urgent = False
        self._length = SLICE  # of this iteration's slice, for urgent work
        self._began: float | None = None  # when work began in this iteration
        self._waiting: deque[Deferred[None]] = deque()

    @property
    def exhausted(self) -> bool:
        """True if this iteration's time slice is used up; the first query begins the slice."""
        now = self._reactor.seconds()
        if self._began is None:
            self._began = now
            self._reactor.callLater(0, self._next_slice)
        return now - self._began >= (self._length if self.urgent else SLICE)

    async def checkpoint(self) -> None:
        """Return at once if time is left in this iteration; otherwise wait for a later one."""
        if self.exhausted:
            waiting: Deferred[None] = Deferred()
            self._waiting.append(waiting)
            await waiting

    def _next_slice(self) -> None:
        """Start a new time slice, and wake waiters in order until it is used up."""
        waited = 0.0
        if self._waiting and self._began is not None:
            waited = self._reactor.seconds() - (self._began + self._length)
        self._length = min(max(SLICE, self._share * waited), self._longest)
        self._began = None
        while self._waiting and not self.exhausted:
            self._waiting.popleft().callback(None)
