"""Flow control for handovers, so that no data point is left without an owner for long.

Releasing is faster than acquiring. A node that released a thousand data points at full speed would
leave most of them waiting for their next owner while it could still serve them.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection

from twisted.internet.interfaces import IReactorTime

from flip.reconciler.hook_queue import PassScheduler
from flip.timers import Timers

FEWEST, MOST = 50, 100  # bounds on the number of data points in flight
ROUNDS = 20  # target number of batches for a whole system, within those bounds
PATIENCE = 0.1  # seconds to wait for the next owner to acquire a released data point
SLOW = 1.0  # seconds to wait instead, while next owners are acquiring late
# seconds after which a stopping node no longer waits for slow next owners
LINGER = 3.0


class Handover:
    """The data points that this node has released and their next owners have not yet acquired.

    :param taken: returns whether a peer holds a data point.
    """

    def __init__(
        self, clock: IReactorTime, scheduler: PassScheduler, taken: Callable[[str], bool]
    ) -> None:
        self._clock = clock
        self._scheduler = scheduler
        self._taken = taken
        self._waiting: dict[str, float] = {}  # release times, oldest first
        self._overdue: set[str] = set()
        self._slow_until = -math.inf
        self._timers = Timers(clock)
        self._until = math.inf

    def __len__(self) -> int:
        return len(self._waiting)

    def room(self, count: int) -> int:
        """Return how many more data points may be released now, in a system of `count`."""
        return min(MOST, max(FEWEST, count // ROUNDS)) - len(self)

    def begin(self, data: Collection[str]) -> None:
        """Start waiting for the next owners of these released data points."""
        if self._clock.seconds() >= self._until:
            return
        for datum in self._waiting.keys() & data:
            del self._waiting[datum]
        self._waiting.update(dict.fromkeys(data, self._clock.seconds()))
        if data:
            self._timers.ensure(PATIENCE, self._expire)

    def claims_changed(self, data: Collection[str]) -> None:
        """Handle a change in the peers' claims on these data points."""
        if late := list(filter(self._taken, self._overdue.intersection(data))):
            self._overdue.difference_update(late)
            self._slow_until = self._clock.seconds() + SLOW
        taken = list(filter(self._taken, self._waiting.keys() & data)) if self._waiting else ()
        for datum in taken:
            del self._waiting[datum]
        if taken:
            self._scheduler.ask()

    def hurry(self) -> None:
        """Limit further waiting to `LINGER`, because this node is stopping."""
        self._until = min(self._until, self._clock.seconds() + LINGER)

    def stop(self) -> None:
        """Stop waiting for next owners."""
        self._waiting.clear()
        self._timers.stop()

    def _expire(self) -> None:
        now = self._clock.seconds()
        patience = SLOW if now < min(self._slow_until, self._until) else PATIENCE
        for datum in [one for one, since in self._waiting.items() if since + patience <= now]:
            del self._waiting[datum]
            self._overdue.add(datum)
        if self._waiting:
            left = next(iter(self._waiting.values())) + patience - now
            self._timers.start(min(left, PATIENCE), self._expire)
        self._scheduler.ask()
