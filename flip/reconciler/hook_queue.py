"""What waits: for the keeper's next turn, to be decided about, to be run."""

from __future__ import annotations

import enum
import heapq
import math
from collections.abc import Callable, Iterable, Iterator, Sized
from itertools import islice

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.config import System

SHARE = 150  # a turn that decides about so many takes about 5 ms of CPU
TURN = 0.02  # seconds after which the node has other things to do, too
STUCK = 5.0  # seconds, beyond twice its time limit, after which a hook cannot be ended


class PassScheduler:
    """The keeper's next turn: whoever has found something to do asks for it.

    :param take: takes the turn.
    """

    def __init__(self, clock: IReactorTime, take: Callable[[], None]) -> None:
        self._clock = clock
        self._take = take
        self._call: IDelayedCall | None = None
        self._stopped = False

    def ask(self) -> None:
        """Have one soon, however many ask."""
        if self._call is None and not self._stopped:
            self._call = self._clock.callLater(0, self._begin)

    def stop(self) -> None:
        """There is none any more."""
        self._stopped = True
        if self._call is not None:
            self._call.cancel()
            self._call = None

    def _begin(self) -> None:
        self._call = None
        self._take()


class UniqueQueue:
    """A queue in which each data point stands once.

    What happens to a server can concern thousands of data points. Deciding about all of
    them in one turn would keep the node from answering probes meanwhile.
    """

    def __init__(self, turn: PassScheduler) -> None:
        self._turn = turn
        self._waiting: dict[str, None] = {}  # in order: equal histories run equal hooks

    def __len__(self) -> int:
        return len(self._waiting)

    def mark(self, data: Iterable[str]) -> None:
        """Something about these may have changed."""
        before = len(self._waiting)
        self._waiting.update(dict.fromkeys(data))
        if len(self._waiting) > before:
            self._turn.ask()

    def take(self) -> list[str]:
        """The next ones, at most `SHARE`; what is left has the next turn."""
        share = list(islice(self._waiting, SHARE))
        for datum in share:
            del self._waiting[datum]
        if self._waiting:
            self._turn.ask()
        return share


class HookPriority(enum.IntEnum):
    """The order of hooks: what serves, then what others wait for, then what tidies up.

    What has LAPSED waits for nothing: others may be granted it from a certain moment on.
    """

    LAPSED = 0
    ALIVE = 1
    DOWN = 2
    CLEANING = 3


class HookQueue:
    """Which hook may begin now: a priority queue with a limit on how many run at once.

    To start a process takes a millisecond, and a hundred times as long on a crowded host. So
    what fits begins over several turns where it has to.

    :param limit: how many run at once, lapsed ones aside.
    :param patience: seconds after which a hook will not end any more: its slot is given to
        others; None: each ends.
    """

    def __init__(
        self,
        clock: IReactorTime,
        turn: PassScheduler,
        limit: int,
        patience: float | None = None,
    ) -> None:
        self._clock = clock
        self._turn = turn
        self._limit = limit
        self._patience = patience
        self._taken: dict[int, IDelayedCall | None] = {}  # by slot, when it is given to others
        self._count = self._running = 0
        self._heap: list[tuple[HookPriority, int, str]] = []
        self._queued: dict[str, HookPriority] = {}

    def switch(self, limit: int, patience: float | None) -> None:
        """Go by other limits from the next hook on."""
        self._limit, self._patience = limit, patience

    @property
    def outstanding(self) -> int:
        """How many run or wait."""
        return self._running + len(self._queued)

    @property
    def full(self) -> bool:
        """Whether no other can begin; there is a turn when that is over."""
        return self._running >= self._limit

    def add(self, datum: str, urgency: HookPriority) -> None:
        """Queue a data point; one that is queued already only becomes more urgent."""
        if datum in self._queued and self._queued[datum] <= urgency:
            return
        self._queued[datum] = urgency
        self._count += 1
        heapq.heappush(self._heap, (urgency, self._count, datum))

    def ready(self, gathered: Sized = (), downs: float = math.inf) -> Iterator[str]:
        """What may begin now, one after the other: say `begun` before the next, if it does.

        :param gathered: where those are put instead that begin together afterwards.
        :param downs: a lower limit for what lets go.
        """
        since = self._clock.seconds()
        while self._heap:
            urgency = self._heap[0][0]
            limit = min(self._limit, downs) if urgency >= HookPriority.DOWN else self._limit
            if self._running + len(gathered) >= limit and urgency is not HookPriority.LAPSED:
                return
            if self._clock.seconds() - since > TURN:
                self._turn.ask()
                return
            urgency, _, datum = heapq.heappop(self._heap)
            if self._queued.get(datum) == urgency:  # else it was queued again, more urgently
                del self._queued[datum]
                yield datum

    def begun(self, ended: Deferred[None], count: int = 1) -> None:
        """So many hooks take their slots until this fires, which must not fail."""
        self._running += count
        self._count += 1
        slot, limit = self._count, None
        if self._patience is not None and not ended.called:
            limit = self._clock.callLater(self._patience, self._free, slot, count)
        self._taken[slot] = limit
        ended.addCallback(lambda _: self._free(slot, count))

    def clear(self) -> None:
        """Nothing of what waits begins; what runs goes on."""
        self._heap.clear()
        self._queued.clear()
        for slot, limit in self._taken.items():
            if limit is not None:
                limit.cancel()
                self._taken[slot] = None

    def _free(self, slot: int, count: int) -> None:
        if slot in self._taken:  # else it was stuck, and has ended after all
            self._running -= count
            limit = self._taken.pop(slot)
            if limit is not None and limit.active():
                limit.cancel()
        self._turn.ask()


def limit(system: System) -> int:
    """How many hooks of a system run at once.

    What flip provides itself costs no process for each data point, but a thousand at once would
    be ready at the same moment, the last one.
    """
    return system.hook_concurrency if system.provider is None else SHARE


def patience(system: System) -> float | None:
    """Seconds after which a hook of a system hangs in the kernel; None: it has no processes.

    What a group's `alive` has done is undone when it fails, in as much time again.
    """
    return None if system.provider is not None else 2 * system.hook_timeout + STUCK
