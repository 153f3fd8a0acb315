"""A single probe of a member: repeated pings until an ack arrives or the timeout expires.

A ping is sent every sixth of the timeout. After a third of it, every retry also requests indirect
probes (SWIM's ping-req). There are six tries because, with three nodes and 20 % loss, three tries
give 0.13 false positives per ten minutes and six give 7e-6 (modelled).
"""

from __future__ import annotations

import enum
from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall

from flip.log import Logger
from flip.membership.health import LATE

_log = Logger()

TRIES = 6
DIRECT_ONLY = 2  # tries before indirect probes start: a third of the timeout
ENOUGH = 5  # minimum tries for a timeout to count as a miss; fewer cause false positives


class Verdict(enum.Enum):
    """The result of a probe."""

    ANSWERED = "answered"
    MISSED = "missed"
    UNJUDGED = "unjudged"  # aborted, or this node was too slow for a valid result


class Probe:
    """Pings a member until `answered` is called or `duration` seconds have passed.

    :param ping: sends one direct ping.
    :param ask_others: requests an indirect probe from some peers.
    :param doubt: called once, when a third of the duration has passed without an ack.
    """

    def __init__(
        self,
        clock: IReactorTime,
        target: str,
        accused: int,
        duration: float,
        *,
        ping: Callable[[Probe], None],
        ask_others: Callable[[Probe], None],
        doubt: Callable[[Probe], None],
    ) -> None:
        self.target = target
        self.accused = accused
        self.helped: set[str] = set()
        self.nacks_due = False  # a helper was asked early enough for its nack to arrive
        self.nonces: list[int] = []
        self._clock = clock
        self._ping = ping
        self._ask_others = ask_others
        self._doubt = doubt
        self.tries = 0
        self._nudged = False
        self._verdict: Deferred[Verdict] = Deferred()
        self.began = clock.seconds()
        self._ends = self.began + duration
        self._deadline: IDelayedCall | None = None
        self._retry = LoopingCall(self._try)
        self._retry.clock = clock

    @property
    def midway(self) -> float:
        """The time halfway between the probe's start and its deadline."""
        return (self.began + self._ends) / 2

    @property
    def exhausted(self) -> bool:
        """True if all tries are used, so that a target that returns now would not be pinged."""
        return self.tries == TRIES

    def start(self) -> Deferred[Verdict]:
        """Send the first ping; return a Deferred that fires with the verdict and never fails."""
        duration = self._ends - self.began
        self._deadline = self._clock.callLater(duration, self._expire)
        self._retry.start(duration / TRIES).addErrback(
            lambda failure: _log.failure("unexpected error stopped a probe's retries", failure)
        )
        return self._verdict

    def nudge(self) -> None:
        """Ping now because the target sent a packet, at most once between two tries."""
        if not self._nudged:
            self._nudged = True
            self._ping(self)

    def ping(self) -> None:
        """Send an extra ping that does not count as a try."""
        self._ping(self)

    def answered(self) -> None:
        """End the probe successfully, because the target acknowledged a ping."""
        self._end(Verdict.ANSWERED)

    def stop(self) -> None:
        """Abort the probe without a verdict about the target."""
        self._end(Verdict.UNJUDGED)

    def _try(self) -> None:
        self.tries += 1
        self._nudged = False
        self._ping(self)
        if self.tries > DIRECT_ONLY:
            if self.tries == DIRECT_ONLY + 1:
                self._doubt(self)
            self._ask_others(self)
        if self.tries == TRIES:
            self._retry.stop()

    def _expire(self) -> None:
        # A local stall that overran the deadline or skipped tries says nothing about the target.
        # Acks may be waiting in the socket, which the reactor reads before the next zero-delay
        # call.
        if self._retry.running:
            self._retry.stop()
        late = self._clock.seconds() - self._ends > LATE
        verdict = Verdict.UNJUDGED if late or self.tries < ENOUGH else Verdict.MISSED
        self._deadline = self._clock.callLater(0, self._end, verdict)

    def _end(self, verdict: Verdict) -> None:
        if self._deadline is not None and self._deadline.active():
            self._deadline.cancel()
        self._deadline = None
        if self._retry.running:
            self._retry.stop()
        if not self._verdict.called:
            self._verdict.callback(verdict)
