"""Passive monitoring, with which one exchange per interval serves both nodes of a pair.

A node puts a challenge into each ack to its predecessor, and the predecessor's next ping returns
it. That proves liveness as an ack does, so the node omits its own routine probe for as long as
those pings arrive on time. A peer of an older version returns no challenge, and is always probed.
"""

from __future__ import annotations

import random
from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.membership.probe import PROMPT, TRIES
from flip.membership.quorum import QuorumTracker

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
        self._challenge: tuple[str, int] | None = None
        self._sent = 0.0  # when the challenge was sent
        self._jitter = 0.0
        # Not `Timers`, whose bookkeeping would add to the cost of every ack of an idle node.
        self._timer: IDelayedCall | None = None

    def pinged(self, peer: str, response: int, interval: float, timeout: float) -> int:
        """Handle a ping from the predecessor; return the challenge for its ack."""
        now, monitored = self._clock.seconds(), self.peer == peer
        answered, age = self._challenge == (peer, response), now - self._sent
        self.stop()
        # A response may confirm that a peer is reachable, but never outweighs a failed probe.
        if answered and age < interval + timeout and self._quorum_tracker.reachable.get(peer):
            self._quorum_tracker.responded(peer, self._sent)
            self.peer = peer
            # The limit damps outliers, and the pings that are not part of a round.
            deviation = min(abs(age - interval), self._tolerance(timeout))
            self._jitter += GAIN * (deviation - self._jitter)
            patience = interval + self._tolerance(timeout)
            self._timer = self._clock.callLater(patience, self._expire, peer)
        elif monitored:
            self._unanswered(peer)
        self._number += 1
        self._challenge, self._sent = (peer, self._number), now
        return self._number

    def stop(self) -> None:
        """Stop waiting for a ping, and invalidate the outstanding challenge."""
        self.peer = self._challenge = None
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _tolerance(self, timeout: float) -> float:
        """Return the seconds by which a ping may be late."""
        return min(timeout / TRIES, max(timeout / PROMPT, DEVIATIONS * self._jitter))

    def _expire(self, peer: str) -> None:
        self.peer = self._timer = None
        self._overdue(peer)
