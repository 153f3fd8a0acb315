"""Few data points at a time are on their way to their heirs, so that none is without an owner long.

To let go takes less than to take over. Who lets go of a thousand as fast as it can has most of them
wait for their heir, while it could serve them still.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.reconciler.hook_queue import PassScheduler

FEWEST, MOST = 50, 100  # data points on their way at a time
ROUNDS = 20  # within which all move, as far as that allows
PATIENCE = 0.1  # seconds for an heir to take what was let go of; nobody waits for it any longer
SLOW = 1.0  # seconds instead, while heirs that were given up on turn out to be slow only
LINGER = 3.0  # seconds for which a node that stops waits for heirs at all: its time is limited


class Handover:
    """What this node has let go of, and its heirs have not taken yet.

    :param taken: whether somebody else has a data point by now.
    """

    def __init__(
        self, clock: IReactorTime, turn: PassScheduler, taken: Callable[[str], bool]
    ) -> None:
        self._clock = clock
        self._turn = turn
        self._taken = taken
        self._waiting: dict[str, float] = {}  # and since when, oldest first
        self._overdue: set[str] = set()
        self._slow_until = -math.inf
        self._call: IDelayedCall | None = None
        self._until = math.inf

    def __len__(self) -> int:
        return len(self._waiting)

    def room(self, count: int) -> int:
        """How many more of a system with so many data points may be let go of now."""
        return min(MOST, max(FEWEST, count // ROUNDS)) - len(self)

    def begin(self, data: Collection[str]) -> None:
        """These were let go of for their heirs."""
        if self._clock.seconds() >= self._until:
            return
        for datum in self._waiting.keys() & data:
            del self._waiting[datum]
        self._waiting.update(dict.fromkeys(data, self._clock.seconds()))
        if data and self._call is None:
            self._call = self._clock.callLater(PATIENCE, self._look)

    def heed(self, data: Collection[str]) -> None:
        """What others claim of these has changed."""
        if late := list(filter(self._taken, self._overdue.intersection(data))):
            self._overdue.difference_update(late)
            self._slow_until = self._clock.seconds() + SLOW
        taken = list(filter(self._taken, self._waiting.keys() & data)) if self._waiting else ()
        for datum in taken:
            del self._waiting[datum]
        if taken:
            self._turn.ask()

    def hurry(self) -> None:
        """This node stops."""
        self._until = min(self._until, self._clock.seconds() + LINGER)

    def stop(self) -> None:
        """Wait for nobody."""
        self._waiting.clear()
        if self._call is not None:
            self._call.cancel()
            self._call = None

    def _look(self) -> None:
        self._call = None
        now = self._clock.seconds()
        patience = SLOW if now < min(self._slow_until, self._until) else PATIENCE
        for datum in [one for one, since in self._waiting.items() if since + patience <= now]:
            del self._waiting[datum]
            self._overdue.add(datum)
        if self._waiting:
            left = next(iter(self._waiting.values())) + patience - now
            self._call = self._clock.callLater(min(left, PATIENCE), self._look)
        self._turn.ask()
