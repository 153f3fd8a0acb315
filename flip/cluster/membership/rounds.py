"""The order and the timing of routine probes, and the passive monitoring that saves some of them.

`Detector` probes some members in each round, once per gossip interval; `Rotation` chooses them.

`RoundTimer` spreads the rounds of a small cluster over the interval. A failure is noticed at the
next probe by any peer. If three nodes probe at the same instant, that takes half an interval on
average; a third of an interval apart, it takes 0.28 of one. No clocks are compared: the nodes form
a ring by ID, and each times its rounds from the pings of its predecessor in that ring.

With `PassiveMonitor`, one exchange per interval serves both nodes of a pair. A node puts a
challenge into each ack to its predecessor, and the predecessor's next ping returns it. That proves
liveness as an ack does, so the node omits its own routine probe for as long as those pings arrive
on time. A peer that returns no challenge is always probed.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Sequence

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.base.timers import Timers
from flip.cluster.membership.member import Change
from flip.cluster.membership.probe import PROMPT, TRIES
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.repeat import repeating
from flip.cluster.membership.roster import Roster

JITTER = 0.1  # tolerated timing error, as a fraction of the distance between two nodes' rounds


# The jitter estimate is modelled on TCP's retransmission timer (RFC 6298).
DEVIATIONS = 4
GAIN = 1 / 8


class PassiveMonitor:
    """Waits for the pings of one peer instead of probing it.

    :param overdue: called with the peer if its next ping does not arrive on time.
    :param unanswered: called with the peer if it pings without the latest challenge, which means
        that packets to it are being lost.
    :ivar peer: the peer that is monitored at the moment, if any.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: random.Random,
        quorum_tracker: QuorumTracker,
        *,
        overdue: Callable[[str], None],
        unanswered: Callable[[str], None],
    ) -> None:
        self.peer: str | None = None
        self._clock = clock
        self._number = rng.getrandbits(62)  # so that a ping to an earlier run matches no challenge
        self._quorum_tracker = quorum_tracker
        self._overdue = overdue
        self._unanswered = unanswered
        self._challenge: tuple[str, int] | None = None  # the peer and the number sent to it
        self._sent = 0.0  # when the challenge was sent
        self._jitter = 0.0  # the pings' mean deviation from the interval, in seconds
        # Not `Timers`, whose bookkeeping would add to the cost of every ack of an idle node.
        self._timer: IDelayedCall | None = None

    def pinged(self, peer: str, response: int, interval: float, timeout: float) -> int:
        """Handle a ping from the predecessor; return the challenge for its ack."""
        now = self._clock.seconds()
        monitored = self.peer == peer
        answered = self._challenge == (peer, response)
        age = now - self._sent
        self.stop()
        # A response may confirm that a peer is reachable, but never outweighs a failed probe.
        is_fresh = age < interval + timeout
        if answered and is_fresh and self._quorum_tracker.reachable.get(peer):
            self._quorum_tracker.responded(peer, self._sent)
            self.peer = peer
            # The limit damps outliers, and the pings that are not part of a round.
            deviation = min(abs(age - interval), self._tolerance(timeout))
            self._jitter += GAIN * (deviation - self._jitter)
            self._timer = self._clock.callLater(self._period(interval, timeout), self._expire, peer)
        elif monitored:
            self._unanswered(peer)
        self._number += 1
        self._challenge = (peer, self._number)
        self._sent = now
        return self._number

    def switch(self, predecessor: str | None, interval: float, timeout: float) -> None:
        """Apply a new configuration; the wait for a ping continues if the predecessor remains."""
        challenged_peer, _ = self._challenge or (None, 0)
        if challenged_peer is None or challenged_peer != predecessor:
            self.stop()
        elif self._timer is not None:
            left = self._sent + self._period(interval, timeout) - self._clock.seconds()
            self._timer.cancel()
            self._timer = self._clock.callLater(max(0.0, left), self._expire, predecessor)

    def stop(self) -> None:
        """Stop waiting for a ping, and invalidate the outstanding challenge."""
        self.peer = None
        self._challenge = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _period(self, interval: float, timeout: float) -> float:
        """Return the seconds after a ping at which the next one is overdue."""
        return interval + self._tolerance(timeout)

    def _tolerance(self, timeout: float) -> float:
        """Return the seconds by which a ping may be late."""
        shortest = timeout / PROMPT
        longest = timeout / TRIES  # the time between two tries of a probe
        return min(longest, max(shortest, DEVIATIONS * self._jitter))

    def _expire(self, peer: str) -> None:
        self.peer = None
        self._timer = None
        self._overdue(peer)


class Rotation:
    """Selects each member once per cycle, in an order that is reshuffled for every cycle."""

    def __init__(self, rng: random.Random, roster: Roster) -> None:
        self._rng = rng
        self._roster = roster
        self._waiting: list[str] = []  # the rest of the current cycle

    def switch(self) -> None:
        """Forget the members that are no longer in the roster."""
        self._waiting = [id for id in self._waiting if id in self._roster]

    def members(self) -> Sequence[str]:
        """Return the peers that have not left; those that are down stay, so partitions heal."""
        others = self._roster.others
        left = self._roster.left
        return [id for id in others if id not in left] if left else others

    def next(self, count: int) -> Sequence[str]:
        """Return the next `count` members to probe, or all if there are no more."""
        if len(self._roster.others) <= count:
            return self.members()
        chosen: list[str] = []
        while self._waiting and len(chosen) < count:
            id = self._waiting.pop(0)
            if id not in self._roster.left:
                chosen.append(id)
        if len(chosen) < count:
            # Start the next cycle, without probing any member twice in this round.
            cycle = list(self.members())
            self._rng.shuffle(cycle)
            fresh = [id for id in cycle if id not in chosen][: count - len(chosen)]
            self._waiting = [id for id in cycle if id not in fresh]
            chosen += fresh
        return chosen


class RoundTimer:
    """Calls `step` once per `interval` seconds.

    The present members form a ring in the order of their IDs.

    :param shifted: called when the rounds continue at a different phase.
    :ivar predecessor: the member before this node in the ring. Of two, only the second has one.
    """

    def __init__(
        self,
        clock: IReactorTime,
        roster: Roster,
        interval: float,
        step: Callable[[], None],
        shifted: Callable[[], None],
    ) -> None:
        self.interval = interval
        self._clock = clock
        self._roster = roster
        self._shifted = shifted
        self._loop = repeating(clock, step, "the probe rotation")
        self._timers = Timers(clock)
        self._last_ping = -math.inf  # when the predecessor last pinged this node
        self._form_ring()
        roster.subscribe(self._changed)

    @property
    def running(self) -> bool:
        """True between `start` and `stop`."""
        return self._loop.running

    @property
    def began(self) -> float | None:
        """The time from which the intervals count; None before `start`."""
        return self._loop.starttime

    def start(self) -> None:
        """Begin the first round after one interval."""
        self._loop.start(self.interval, now=False)

    def switch(self, interval: float) -> None:
        """Apply a new interval, and the roster's current members."""
        self._form_ring()
        if interval != self.interval:
            self.interval = interval
            if self.running:
                self.stop()
                self.start()

    def stop(self) -> None:
        """Begin no further round."""
        self._timers.clear()
        self._loop.stop()

    def restart_in(self, seconds: float) -> None:
        """Begin a round after `seconds`, and count the intervals from there."""
        self._timers.ensure(seconds, self._begin_now)

    def _begin_now(self) -> None:
        self.stop()
        self._shifted()
        self._loop.start(self.interval)

    def stagger(self) -> None:
        """Record a ping from the predecessor, and move the rounds to their place after it.

        A round is never postponed, so no peer goes unprobed for longer than an interval.
        """
        began = self._loop.starttime
        interval = self.interval
        if began is None or self._place == 0:  # the first node of the ring sets the phase
            return
        now = self._clock.seconds()
        distance = interval / self._ring_size  # from the predecessor's round to this node's
        previous = self._last_ping
        self._last_ping = now
        # Only the pings of a round are an interval apart; retries and triggered probes are not.
        if abs(now - previous - interval) > JITTER * distance:
            return
        # The next round should begin at `now + distance`, and rounds count from `began`.
        phase_error = (now + distance - began) % interval
        if min(phase_error, interval - phase_error) > 2 * JITTER * distance:
            self.restart_in(distance)

    def _changed(self, change: Change) -> None:
        if change.state.present is not change.state_before.present:
            self._form_ring()

    def _form_ring(self) -> None:
        roster = self._roster
        ring = sorted([roster.me, *filter(roster.present, roster.others)])
        self._ring_size = len(ring)
        self._place = ring.index(roster.me)
        has_predecessor = self._place > 0 or len(ring) > 2
        # The predecessor of the first node is the last one.
        self.predecessor = ring[self._place - 1] if has_predecessor else None
