"""The timer of the probe rounds, which a small cluster spreads evenly over the gossip interval.

A failure is noticed at the next probe by any peer. If three nodes probe at the same instant, that
takes half an interval on average; a third of an interval apart, it takes 0.28 of one. No clocks are
compared: each node times its rounds from the pings of the first member, by its own rank.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.membership.repeat import repeating
from flip.membership.roster import Roster

JITTER = 0.1  # of the distance between two nodes' rounds


class RoundTimer:
    """Calls `step` once per `interval` seconds.

    :param shifted: called when the rounds continue at a different phase.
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
        self._restart: IDelayedCall | None = None
        self._last_ping: dict[str, float] = {}

    @property
    def running(self) -> bool:
        """True between `start` and `stop`."""
        return self._loop.running

    def start(self) -> None:
        """Begin the first round after one interval."""
        self._loop.start(self.interval, now=False)

    def switch(self, interval: float) -> None:
        """Apply a new interval."""
        if interval != self.interval:
            self.interval = interval
            if self.running:
                self.stop()
                self.start()

    def stop(self) -> None:
        """Begin no further round."""
        if self._restart is not None:
            self._restart.cancel()
            self._restart = None
        if self.running:
            self._loop.stop()

    def restart_in(self, seconds: float) -> None:
        """Begin a round after `seconds`, and count the intervals from there."""
        if self._restart is None:
            self._restart = self._clock.callLater(seconds, self._begin_now)

    def _begin_now(self) -> None:
        self._restart = None
        self.stop()
        self._shifted()
        self._loop.start(self.interval)

    def stagger(self, sender: str) -> None:
        """Record a ping, and move the rounds to this node's place if it shows where that is.

        A round is never postponed, so no peer goes unprobed for longer than an interval.
        """
        roster, began, interval = self._roster, self._loop.starttime, self.interval
        if sender > roster.me or began is None or not self.running:
            return
        now = self._clock.seconds()
        previous, self._last_ping[sender] = self._last_ping.get(sender, now), now
        present = sorted([roster.me, *filter(roster.present, roster.others)])
        distance = interval / len(present)
        # Only the pings of a round are an interval apart; retries and triggered probes are not.
        if sender != present[0] or abs(now - previous - interval) > JITTER * distance:
            return
        place = present.index(roster.me) * distance
        error = (now + place - began) % interval
        if min(error, interval - error) > 2 * JITTER * distance:
            self.restart_in(place)
