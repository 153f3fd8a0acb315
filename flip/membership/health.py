"""Lifeguard's local health: a node that is itself ill must not accuse others.

It is ill when its event loop is late, which a timer that measures itself finds out. Source:
Dadgar, Phillips, Currey, "Lifeguard: Local Health Awareness for More Accurate Failure
Detection" (arXiv 1707.00788), section IV-A.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime

from flip.durations import Durations
from flip.log import Logger
from flip.membership.repeat import repeating

WORST = 3
LATE = 0.1  # seconds after its time at which a timer says that this node is slow
CALM = 2.0  # seconds without lateness before answers say that this node is well again
LONGEST_CALM = 16.0  # seconds, for one that is late again and again

_log = Logger()


class Health:
    """A score from 0 (well) to `WORST`, and the stretch of deadlines that follows from it.

    :param seconds: the monotonic clock.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.score = 0
        self._seconds = seconds
        self._late = float("-inf")
        self._calm = CALM

    @property
    def stretch(self) -> int:
        """The factor, 1 to 4, by which this node lengthens the deadlines of its probes."""
        return 1 + self.score

    @property
    def keeps_up(self) -> bool:
        """Whether this node's event loop has not been late for a while."""
        return self._seconds() - self._late >= self._calm

    def worsen(self, reason: str) -> None:
        """Something went wrong that this node itself may be to blame for."""
        if self.score < WORST:
            self.score += 1
            _log.info(
                "this node may be slow ({reason}): its probes wait {stretch} times as long",
                reason=reason,
                stretch=self.stretch,
            )

    def late(self, silence: float) -> None:
        """This node's own event loop did nothing for so many seconds."""
        now = self._seconds()
        if now - self._late < 2 * self._calm:
            self._calm = min(LONGEST_CALM, 2 * self._calm)
        else:
            self._calm = CALM
        self._late = now
        self.worsen(f"nothing ran for {silence:.1f} s")

    def improve(self) -> None:
        """A probe was answered in time.

        Between two stalls a starved node hears answers, too. Were it well each time it would ask
        as much as ever, and stand still again.
        """
        if self.score and self.keeps_up:
            self.score -= 1


class LagMonitor:
    """A timer that measures its own lateness.

    :param period: seconds between two beats.
    :param late: called with the seconds since the last beat, the longest that this
        node can have stood still, when a beat is over `LATE` late.
    :ivar lateness: of every beat.
    """

    def __init__(self, clock: IReactorTime, period: float, late: Callable[[float], None]) -> None:
        self.lateness = Durations()
        self._clock = clock
        self._period = period
        self._late = late
        self._last = 0.0
        self._loop = repeating(clock, self.check, "the pulse")

    def switch(self, period: float) -> None:
        """Beat at another period."""
        if period != self._period:
            running = self._loop.running
            self.check()  # a stall before this moment is not to be forgotten
            self.stop()
            self._period = period
            if running:
                self.start()

    def start(self) -> None:
        """Begin to beat."""
        self._last = self._clock.seconds()
        self._loop.start(self._period, now=False)

    def stop(self) -> None:
        """Beat no more."""
        if self._loop.running:
            self._loop.stop()

    def check(self) -> None:
        """Notice a stall now: after one, the socket may be read before the next beat."""
        now = self._clock.seconds()
        silence, self._last = now - self._last, now
        self.lateness.add(max(0.0, silence - self._period))
        if self._loop.running and silence > self._period + LATE:
            self._late(silence)
