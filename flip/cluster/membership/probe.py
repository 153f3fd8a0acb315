"""A single probe of a member: repeated pings until an ack arrives or the timeout expires.

A ping is sent every sixth of the timeout. After a third of it, every retry also requests indirect
probes (SWIM's ping-req). There are six tries because, with three nodes and 20 % loss, three tries
give 0.13 false positives per ten minutes and six give 7e-6 (modelled).

With a timeout of 1.5 s and no ack:

    0 s, 0.25 s            ping
    0.5 s                  ping, call `doubt`, and ask others
    0.75 s, 1 s, 1.25 s    ping, and ask others
    1.5 s                  the verdict
"""

from __future__ import annotations

import enum
import math
from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.base.log import Logger
from flip.cluster.membership.health import LATE

_log = Logger()

TRIES = 6
DIRECT_ONLY = 2  # tries before indirect probes start: a third of the timeout
PROMPT = 60  # timeout / PROMPT is the shortest wait after which a packet is overdue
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
    :param overdue: seconds after which an ack is overdue; the probe then makes an extra try.
    :param alert: whether that try includes indirect probes, which alert the helpers.
    :param once: send a single ping, because a miss cannot lead to a vote.
    :param accused: the target's incarnation when the probe began, which a failure vote would
        accuse.
    :ivar helped: the helpers that have responded, with an ack or a nack.
    :ivar nonces: those of the pings and requests that were sent for this probe.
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
        overdue: float = math.inf,
        alert: bool = False,
        once: bool = False,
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
        self.tries = 0  # regular pings so far; extra ones do not count
        self._nudged = False  # `nudge` has sent a ping since the last try
        self._verdict: Deferred[Verdict] = Deferred()
        self.began = clock.seconds()
        self.duration = duration
        self._deadline = self.began + duration
        self._try_interval = duration / TRIES
        self._slot = 0  # the multiple of `_try_interval` for which the timer is set
        self._faulty = False  # a try raised an exception
        self._extra_try_after = overdue
        self._extra_try_asks_others = alert
        self.once = once
        # Not `Timers`, whose bookkeeping would add to the cost of every ping of an idle node.
        self._timer: IDelayedCall | None = None

    @property
    def midway(self) -> float:
        """The time halfway between the probe's start and its deadline."""
        return (self.began + self._deadline) / 2

    @property
    def exhausted(self) -> bool:
        """True if all tries are used, so that a target that returns now would not be pinged."""
        return self.tries == TRIES

    def start(self) -> Deferred[Verdict]:
        """Send the first ping; return a Deferred that fires with the verdict and never fails."""
        if self.once:
            self._slot = TRIES  # past the last try, so that `_schedule` waits for the deadline
        if self._extra_try_after < self._try_interval:  # otherwise the first retry comes sooner
            self._timer = self._clock.callLater(self._extra_try_after, self._extra_try)
        else:
            self._schedule()
        self._attempt(self._try)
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

    def _schedule(self) -> None:
        """Set the timer to the next try or the deadline; tries missed in a stall are skipped."""
        now = self._clock.seconds()
        current_slot = int((now - self.began) / self._try_interval)
        self._slot = max(self._slot, current_slot) + 1
        if self._slot < TRIES:
            due = self.began + self._slot * self._try_interval
            self._timer = self._clock.callLater(max(0.0, due - now), self._retry)
        else:
            self._timer = self._clock.callLater(max(0.0, self._deadline - now), self._expire)

    def _attempt(self, send: Callable[[], None]) -> None:
        """Call `send`; an exception is logged, and keeps this probe from counting as a miss."""
        try:
            send()
        except Exception:  # noqa: BLE001
            self._faulty = True
            _log.failure("unexpected error in a probe")

    def _retry(self) -> None:
        self._schedule()
        if not self._faulty and self._clock.seconds() < self._deadline:
            self._attempt(self._try)

    def _extra_try(self) -> None:
        self._schedule()
        self._attempt(self.ping)
        if self._extra_try_asks_others and not self._verdict.called:
            self._attempt(lambda: self._ask_others(self))

    def _try(self) -> None:
        self.tries += 1
        self._nudged = False
        self._ping(self)
        if self.tries > DIRECT_ONLY:
            if self.tries == DIRECT_ONLY + 1:
                self._doubt(self)
            self._ask_others(self)

    def _expire(self) -> None:
        # A local stall that overran the deadline or skipped tries says nothing about the target.
        late = self._clock.seconds() - self._deadline > LATE
        ran_on_time = self.tries >= ENOUGH and not late
        valid = not self._faulty and (self.once or ran_on_time)
        verdict = Verdict.MISSED if valid else Verdict.UNJUDGED
        # Acks may be waiting in the socket, which the reactor reads before a zero-delay call.
        self._timer = self._clock.callLater(0, self._end, verdict)

    def _end(self, verdict: Verdict) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
        if not self._verdict.called:
            self._verdict.callback(verdict)
