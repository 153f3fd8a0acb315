"""Lifeguard's local health multiplier, which keeps a slow node from suspecting healthy peers.

A timer that measures its own lag detects a slow event loop. See Dadgar, Phillips, Currey,
"Lifeguard: Local Health Awareness for More Accurate Failure Detection" (arXiv 1707.00788), section
IV-A.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime

from flip.base.durations import Durations, backoff
from flip.base.log import Logger
from flip.cluster.membership.repeat import repeating
from flip.config import Config

WORST = 3  # the highest score
LATE = 0.1  # seconds of timer lag above which this node counts as slow
CALM = 2.0  # seconds without lag before successful probes lower the score again
LONGEST_CALM = 16.0  # seconds; the upper limit of that period, which doubles on repeated lag
BACKOFF = 0.25  # seconds, per unit of the multiplier
STARTING_BACKOFF = BACKOFF * (1 + WORST)  # seconds, while the members of a cluster are starting

_log = Logger()


class LocalHealth:
    """The local health score, from 0 (healthy) to `WORST`, and the multiplier derived from it.

    :param seconds: the monotonic clock.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.score = 0
        self._seconds = seconds
        self._lagged_at = float("-inf")
        self._calm = CALM  # seconds without lag after which this node keeps up again

    @property
    def multiplier(self) -> int:
        """The local health multiplier, 1 to 4, by which probe timeouts are scaled."""
        return 1 + self.score

    @property
    def keeps_up(self) -> bool:
        """True if the event loop has not lagged recently."""
        return self._seconds() - self._lagged_at >= self._calm

    @property
    def backoff(self) -> float:
        """The seconds over which a node of a large cluster coalesces work; 0 unless it lags."""
        return 0.0 if self.keeps_up else BACKOFF * self.multiplier

    def worsen(self, reason: str) -> None:
        """Raise the score after a failure that this node itself may have caused."""
        if self.score < WORST:
            self.score += 1
            _log.info(
                "this node may be slow ({reason}): probe timeouts are multiplied by {stretch}",
                reason=reason,
                stretch=self.multiplier,
            )

    def late(self, stall: float) -> None:
        """Record that the event loop was stalled for up to `stall` seconds."""
        now = self._seconds()
        lags_again_soon = now - self._lagged_at < 2 * self._calm
        if lags_again_soon:
            self._calm = backoff(1, self._calm, LONGEST_CALM)  # doubles it
        else:
            self._calm = CALM
        self._lagged_at = now
        self.worsen(f"event loop stalled for {stall:.1f} s")

    def improve(self) -> None:
        """Lower the score after a successful probe, unless the event loop lagged recently.

        A CPU-starved node also receives acks between stalls. If these restored its health, it would
        resume probing at the full rate and stall again.
        """
        if self.score and self.keeps_up:
            self.score -= 1


class LagMonitor:
    """A periodic timer that measures event loop lag.

    :param period: seconds between ticks.
    :param late: called when a tick is more than `LATE` late, with the seconds since the previous
        tick or `check`, which is an upper bound on the stall.
    :ivar lateness: the lag of every tick.
    """

    def __init__(self, clock: IReactorTime, period: float, late: Callable[[float], None]) -> None:
        self.lateness = Durations()
        self._clock = clock
        self._period = period
        self._late = late
        self._last = 0.0  # the time of the previous tick or `check`
        self._due = 0.0  # the time at which the next tick should run
        self._loop = repeating(clock, self._tick, "the event loop lag monitor")

    def switch(self, period: float) -> None:
        """Apply a new period."""
        if period != self._period:
            running = self._loop.running
            self.check()  # restarting the timer must not hide an earlier stall
            self.stop()
            self._period = period
            if running:
                self.start()

    def align(self) -> None:
        """Restart the timer, so that it shares its wake-ups with one that starts now."""
        if self._loop.running:
            self._tick()
            self._loop.reset()

    def start(self) -> None:
        """Start the timer."""
        self._last = self._clock.seconds()
        self._due = self._last + self._period
        self._loop.start(self._period, now=False)

    def stop(self) -> None:
        """Stop the timer."""
        self._loop.stop()

    @property
    def is_late(self) -> bool:
        """True after a stall that `check` has not reported yet."""
        return self._loop.running and self._clock.seconds() - self._due > LATE

    def check(self) -> None:
        """Check for a stall now, because after one the socket may be read before the next tick."""
        now = self._clock.seconds()
        stall = now - self._last
        self._last = now
        if now - self._due > LATE and self._loop.running:
            self.lateness.add(now - self._due)
            self._due = now + self._period
            self._late(stall)

    def _tick(self) -> None:
        now = self._clock.seconds()
        if now - self._due <= LATE:  # `check` records a greater lag
            self.lateness.add(max(0.0, now - self._due))
        self.check()
        self._due = now + self._period


def lag_period(config: Config) -> float:
    """Return the seconds between stall checks, chosen to coincide with the probe rounds."""
    interval = config.gossip_interval
    # A stall is measured from the previous check, and one that exceeds the timeout voids all
    # evidence. The period must therefore be well below the timeout.
    longest = min(1.0, config.ping_timeout * 2 / 3)
    # Use the longest multiple of the interval, or else the longest whole fraction, that fits.
    if interval <= longest:
        return interval * math.floor(longest / interval)
    return interval / math.ceil(interval / longest)
