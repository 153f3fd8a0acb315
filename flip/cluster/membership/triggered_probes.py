"""Probes outside the regular rotation, and their rate limit.

`Sweep` probes a sample of peers to determine whether a failure is the target's or this node's own.
Probing every peer on each failure never ends (2,000 packets per node and failure at 100 nodes,
modelled), so it probes five, and doubles the sample for as long as a probe fails. A sweep's own
probes never start another sweep.

`ProbeRateLimiter` keeps triggered probes from overloading the network, the peers or this node.

`PeerSearch` detects quickly that a partition has healed. Between tries and between probes, an
isolated node may send nothing for most of an interval, which would delay the re-announcement of its
addresses (R6).
"""

from __future__ import annotations

import random
from collections import OrderedDict
from collections.abc import Callable, Iterable

from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.membership.repeat import repeating

FIRST = 5  # peers in the first sample of a sweep
RATE = 200  # probes per second, so that a hundred simultaneous failures cause no storm
BURST = 20  # probes at once, so that small clusters never wait
SLOWEST = 5  # minimum probes per second
RISE = 2  # probes per second regained for each second without lag
PERIOD = 0.05  # seconds; 20 small datagrams per second, sent only by nodes without quorum


class Sweep:
    """Probes a growing sample of peers after a failure; one sweep runs at a time.

    :param candidates: returns the members that can be probed now.
    :param probe: starts probes; each must end with a call to `ended`.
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
        self._waiting: set[str] = set()  # the members of the sample that have no result yet
        self._swept: set[str] = set()  # the suspect, and all members of this sweep's samples
        self._missed = False  # a probe of the current sample has failed
        self._width = FIRST  # the size of the sample

    def start(self, suspect: str) -> None:
        """Start a sweep because `suspect` stopped responding, unless one is in progress."""
        if self._waiting or suspect in self._swept:
            return
        self._swept = {suspect}
        self._width = FIRST
        self._widen()

    def ended(self, member: str, *, missed: bool) -> None:
        """Record a probe result; once the sample is complete, double it if any probe failed."""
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
    """A FIFO queue of members to probe, drained by a token bucket of `RATE` and `BURST`.

    The rate is halved each time the event loop lags, and recovers linearly. Futile probes cause
    more lag on this node and on others that share its host: at a fixed rate, 60 nodes on two CPUs
    would never stabilize.

    :param start: starts the probe of one member; returns whether it consumed a token.
    """

    def __init__(self, clock: IReactorTime, start: Callable[[str], bool]) -> None:
        self._clock = clock
        self._start = start
        self._queue: OrderedDict[str, None] = OrderedDict()  # an ordered set
        self._tokens = float(BURST)
        self._refilled_at = clock.seconds()
        self._slowed_at = self._refilled_at
        self._slowed_rate = float(RATE)  # the rate just after the last slowdown
        self._timers = Timers(clock)

    @property
    def rate(self) -> float:
        """The current limit, in probes per second."""
        return min(RATE, self._slowed_rate + RISE * (self._clock.seconds() - self._slowed_at))

    @property
    def _burst(self) -> float:
        return max(1.0, BURST * self.rate / RATE)

    def slow_down(self) -> None:
        """Halve the rate, because this node is overloaded or short of CPU."""
        self._slowed_rate = max(SLOWEST, self.rate / 2)
        self._slowed_at = self._clock.seconds()
        self._tokens = min(self._tokens, self._burst)

    def add(self, members: Iterable[str]) -> None:
        """Queue a probe of each member, to start as soon as the rate allows."""
        for member in members:
            self._queue.setdefault(member, None)
        self._drain()

    def take(self) -> bool:
        """Consume a token if one is available, and return whether one was."""
        self._refill()
        if self._tokens < 1:
            return False
        self._tokens -= 1
        return True

    def stop(self) -> None:
        """Clear the queue."""
        self._queue.clear()
        self._timers.clear()

    def _refill(self) -> None:
        now = self._clock.seconds()
        self._tokens = min(self._burst, self._tokens + (now - self._refilled_at) * self.rate)
        self._refilled_at = now

    def _drain(self) -> None:
        self._refill()
        while self._queue and self._tokens >= 1:
            member, _ = self._queue.popitem(last=False)
            self._tokens -= 1
            if not self._start(member):
                self._tokens += 1  # the member needed no probe
        if self._queue:
            # Wait for at least one token; at the full rate, for half a burst.
            half_burst = BURST / RATE / 2
            self._timers.ensure(max(half_burst, 1 / self.rate), self._drain)


class PeerSearch:
    """Pings unreachable peers, one at a time, while this node has no quorum.

    :param ask: pings one peer that is not known to be reachable.
    """

    def __init__(self, clock: IReactorTime, ask: Callable[[], None]) -> None:
        self._loop = repeating(clock, ask, "the peer search")

    def update(self, *, has_quorum: bool) -> None:
        """Start searching if this node has no quorum, and stop if it has."""
        if has_quorum:
            self.stop()
        elif not self._loop.running:
            self._loop.start(PERIOD, now=False)

    def stop(self) -> None:
        """Stop searching."""
        self._loop.stop()
