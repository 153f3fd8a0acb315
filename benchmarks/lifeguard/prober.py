"""SWIM's probe rotation: each member in turn is pinged directly, then indirectly."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall

from benchmarks.lifeguard.awareness import Awareness
from benchmarks.lifeguard.settings import Settings
from benchmarks.lifeguard.view import Peer, PeerState, View


class ProbeTransport(Protocol):
    """The network operations that a prober needs."""

    def ping(self, peer: Peer, number: int) -> None:
        """Ping a member; its answer goes to `Prober.acked`."""

    def ask(self, helpers: Iterable[Peer], peer: Peer, number: int) -> None:
        """Ask helpers to ping a member; answers go to `Prober.acked` or `Prober.nacked`."""

    def call(self, peer: Peer, seconds: float) -> Deferred[bool]:
        """Ping a member over TCP; fires with whether it answered in time."""


class Probe:
    """The probe in progress.

    :ivar sending: whether it is blocked in a send.
    """

    def __init__(self, peer: Peer, number: int) -> None:
        self.peer = peer
        self.number = number
        self.expected_nacks = 0
        self.nacks = 0
        self.called_back = False
        self.sending = False
        self.expired = False
        self.deadline = 0.0
        self.timers: list[IDelayedCall] = []


class Prober:
    """Probes one member per interval, and suspects those that do not answer.

    A probe that takes longer than the interval delays the next one. While sends are blocked the
    probe waits, but its deadline runs on, as in memberlist, where probes have their own thread.

    :param free: calls a function now, or as soon as sending is unblocked.
    """

    def __init__(
        self,
        clock: IReactorTime,
        rng: random.Random,
        settings: Settings,
        view: View,
        awareness: Awareness,
        transport: ProbeTransport,
        number: Callable[[], int],
        free: Callable[[Callable[[], None]], None],
    ) -> None:
        self._clock = clock
        self._rng = rng
        self._settings = settings
        self._view = view
        self._awareness = awareness
        self._transport = transport
        self._number = number
        self._free = free
        self._rotation: list[Peer] = []
        self._probe: Probe | None = None
        self._overdue = False
        self._loop = LoopingCall(self._tick)
        self._loop.clock = clock

    def start(self) -> None:
        """Start probing at a random offset."""
        interval = self._settings.probe_interval
        self._clock.callLater(self._rng.uniform(0, interval), self._loop.start, interval)

    def acked(self, number: int) -> None:
        """Handle an answer, direct or through a helper."""
        probe = self._probe
        if probe is not None and probe.number == number and not probe.expired:
            self._end(-1)

    def nacked(self, number: int) -> None:
        """Handle a helper's report that it got no answer."""
        if self._probe is not None and self._probe.number == number:
            self._probe.nacks += 1

    def _tick(self) -> None:
        if self._probe is not None:
            self._overdue = True
        else:
            self._begin()

    def _begin(self) -> None:
        peer = self._next()
        if peer is None:
            return
        probe = self._probe = Probe(peer, self._number())
        deadline = self._awareness.scaled(self._settings.probe_interval)
        probe.timers.append(self._clock.callLater(deadline, self._expire, probe))
        probe.deadline = self._clock.seconds() + deadline
        probe.sending = True
        self._free(lambda: self._ask(probe))

    def _ask(self, probe: Probe) -> None:
        probe.sending = False
        self._transport.ping(probe.peer, probe.number)
        timeout = self._settings.probe_timeout
        if self._settings.scaled_timeout:
            timeout = self._awareness.scaled(timeout)
        if probe.expired:
            self._escalate(probe)
        else:
            probe.timers.append(self._clock.callLater(timeout, self._schedule_escalation, probe))

    def _schedule_escalation(self, probe: Probe) -> None:
        probe.sending = True
        self._free(lambda: self._escalate(probe))

    def _next(self) -> Peer | None:
        for _ in range(2):
            while self._rotation:
                peer = self._rotation.pop()
                if peer.state is not PeerState.DEAD:
                    return peer
            self._rotation = self._view.others
            self._rng.shuffle(self._rotation)
        return None

    def _escalate(self, probe: Probe) -> None:
        """Probe through helpers and over TCP, because the UDP ping got no answer."""
        if self._probe is not probe:
            return  # answered while the send was blocked
        probe.sending = False
        settings = self._settings
        candidates = [
            peer
            for peer in self._view.others
            if peer is not probe.peer and peer.state is PeerState.ALIVE
        ]
        helpers = self._rng.sample(candidates, min(settings.indirect_checks, len(candidates)))
        probe.expected_nacks = len(helpers) if settings.nacks else 0
        self._transport.ask(helpers, probe.peer, probe.number)
        if probe.expired:
            self._fail(probe)
            return

        def called(answered: bool) -> None:
            probe.called_back = answered

        left = probe.deadline - self._clock.seconds()
        self._transport.call(probe.peer, max(0.0, left)).addCallback(called)

    def _expire(self, probe: Probe) -> None:
        probe.expired = True
        if not probe.sending:
            self._fail(probe)

    def _fail(self, probe: Probe) -> None:
        if probe.called_back:
            self._end(-1)
            return
        # If the helpers are silent too, the problem is probably local.
        self._end(probe.expected_nacks - probe.nacks if probe.expected_nacks else 1)
        self._view.accuse(probe.peer)

    def _end(self, health: int) -> None:
        assert self._probe is not None
        for timer in self._probe.timers:
            if timer.active():
                timer.cancel()
        self._probe = None
        self._awareness.apply(health)
        if self._overdue:
            self._overdue = False
            self._clock.callLater(0, self._tick)
