"""Few data points at a time are on their way to their heirs, so that none is without an owner long.

To let go takes less than to take over. Who lets go of a thousand as fast as it can has most of them
wait for their heir, while it could serve them still.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Iterable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.keeper.hook_queue import NextTurn

PATIENCE = 0.1  # seconds for an heir to take what was let go of; nobody waits for it any longer
LINGER = 3.0  # seconds for which a node that stops waits for heirs at all: its time is limited


class Handover:
    """What this node has let go of, and its heirs have not taken yet.

    :param taken: whether somebody else has a data point by now.
    """

    def __init__(self, clock: IReactorTime, turn: NextTurn, taken: Callable[[str], bool]) -> None:
        self._clock = clock
        self._turn = turn
        self._taken = taken
        self._waiting: dict[str, float] = {}  # and until when; the first one ends first
        self._call: IDelayedCall | None = None
        self._until = math.inf

    def __len__(self) -> int:
        return len(self._waiting)

    def begin(self, data: Collection[str]) -> None:
        """These were let go of for their heirs."""
        if self._clock.seconds() >= self._until:
            return
        for datum in self._waiting.keys() & data:
            del self._waiting[datum]
        self._waiting.update(dict.fromkeys(data, self._clock.seconds() + PATIENCE))
        if data and self._call is None:
            self._call = self._clock.callLater(PATIENCE, self._look)

    def heed(self, data: Iterable[str]) -> None:
        """What others claim of these has changed."""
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
        for datum in [one for one, until in self._waiting.items() if until <= now]:
            del self._waiting[datum]
        if self._waiting:
            self._call = self._clock.callLater(next(iter(self._waiting.values())) - now, self._look)
        self._turn.ask()
