"""Probes out of turn: which are worth it, and how many a second.

`Sweep`: is it that member that is silent, or is it this node? A sample of the others gives the
answer. Probing everybody at each failure never ends (2,000 packets per node and death at 100
nodes, modelled), so five members are probed, and twice as many for as long as one of those
fails. What a sweep probes never starts another sweep.

`ProbeRateLimiter`: no more than a network, its members and this node itself can bear.

`PeerSearch`: notices soon that the network is whole again. Between the tries of its probes, and from
one round of them to the next, a node that is cut off may be silent for most of an interval. A
neighbour that waits for the last word on an address (R6) would wait with it.
"""

from __future__ import annotations

import random
from collections import OrderedDict
from collections.abc import Callable, Iterable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.membership.repeat import repeating

FIRST = 5
RATE = 200  # a second, so that a hundred deaths at once are no storm
BURST = 20  # at once, so that small clusters never wait
SLOWEST = 1  # a second, whatever happens
RISE = 2  # a second more for every second in which this node keeps up
PERIOD = 0.05  # seconds; 20 small datagrams a second, by nodes that can do nothing else


class Sweep:
    """At most one sweep at a time.

    :param candidates: members that could be probed now.
    :param probe: starts probes; each must end in a call of `ended`.
    """

    def __init__(
        self,
        rng: random.Random,
        candidates: Callable[[], list[str]],
        probe: Callable[[Iterable[str]], None],
    ) -> None:
        self._rng = rng
        self._candidates = candidates
        self._probe = probe
        self._waiting: set[str] = set()
        self._swept: set[str] = set()
        self._missed = False
        self._width = FIRST

    def doubt(self, suspect: str) -> None:
        """`suspect` used to answer and is silent."""
        if self._waiting or suspect in self._swept:
            return
        self._swept = {suspect}
        self._width = FIRST
        self._widen()

    def ended(self, member: str, *, missed: bool) -> None:
        """A probe of `member` ended."""
        if member not in self._waiting:
            return
        self._waiting.discard(member)
        self._missed = self._missed or missed
        if self._waiting:
            return
        if self._missed:
            self._width *= 2
            self._widen()
        else:
            self._swept.clear()

    def _widen(self) -> None:
        self._missed = False
        fresh = [member for member in self._candidates() if member not in self._swept]
        chosen = self._rng.sample(fresh, min(self._width, len(fresh)))
        if not chosen:
            self._swept.clear()
            return
        self._waiting.update(chosen)
        self._swept.update(chosen)
        self._probe(chosen)


class ProbeRateLimiter:
    """A queue of members, oldest first, worked off at `RATE` after a burst of `BURST`.

    A node that does not keep up asks less: half as much each time that it is late, and slowly more
    when it is not. What it asks in vain makes it, and on a crowded host its neighbours, late
    again: at a fixed rate 60 nodes on two processors would never come to rest.

    :param start: starts what is due for one member; returns whether that cost anything.
    """

    def __init__(self, clock: IReactorTime, start: Callable[[str], bool]) -> None:
        self._clock = clock
        self._start = start
        self._queue: OrderedDict[str, None] = OrderedDict()
        self._tokens = float(BURST)
        self._counted = self._slowed = clock.seconds()
        self._least = float(RATE)  # the rate when it was last slowed down
        self._resumption: IDelayedCall | None = None

    @property
    def rate(self) -> float:
        """How many a second it may be now."""
        return min(RATE, self._least + RISE * (self._clock.seconds() - self._slowed))

    @property
    def _burst(self) -> float:
        return max(1.0, BURST * self.rate / RATE)

    def slow_down(self) -> None:
        """This node was late: it does too much, or has too little of a processor."""
        self._least = max(SLOWEST, self.rate / 2)
        self._slowed = self._clock.seconds()
        self._tokens = min(self._tokens, self._burst)

    def add(self, members: Iterable[str]) -> None:
        """Start for each of `members`, at once or as soon as the rate allows."""
        for member in members:
            self._queue.setdefault(member, None)
        self._work_off()

    def take(self) -> bool:
        """Whether there is room for one more, which is then taken."""
        self._count()
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True

    def stop(self) -> None:
        """Forget the queue."""
        self._queue.clear()
        if self._resumption is not None:
            self._resumption.cancel()
            self._resumption = None

    def _count(self) -> None:
        now = self._clock.seconds()
        self._tokens = min(self._burst, self._tokens + (now - self._counted) * self.rate)
        self._counted = now

    def _work_off(self) -> None:
        self._count()
        while self._queue and self._tokens >= 1:
            member, _ = self._queue.popitem(last=False)
            self._tokens -= 1
            if not self._start(member):
                self._tokens += 1
        if self._queue and self._resumption is None:
            self._resumption = self._clock.callLater(
                max(BURST / RATE / 2, 1 / self.rate), self._resume
            )

    def _resume(self) -> None:
        self._resumption = None
        self._work_off()


class PeerSearch:
    """Asks one member after the other for as long as this node is out of touch.

    :param ask: sends one question to somebody who has not answered of late.
    """

    def __init__(self, clock: IReactorTime, ask: Callable[[], None]) -> None:
        self._loop = repeating(clock, ask, "the search for other members")

    def follow(self, *, in_touch: bool) -> None:
        """Begin when this node is out of touch, end when it is not."""
        if in_touch:
            self.stop()
        elif not self._loop.running:
            self._loop.start(PERIOD, now=False)

    def stop(self) -> None:
        """Ask no more."""
        if self._loop.running:
            self._loop.stop()
