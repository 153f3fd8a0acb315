"""The daemon's record of one guard process: the hooks that it knows and its responsiveness."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.points import Point
from flip.guard import messages
from flip.guard.interface import Deadline
from flip.guard.messages import Arm, Begin, Disarm, GuardPing, Order
from flip.process.programs.call import HookCall


class GuardLink(Protocol):
    """A connection to a guard process."""

    pid: int

    def send(self, order: Order) -> None:
        """Send an order without blocking."""

    def flush(self) -> None:
        """Pass on buffered orders now, as far as that is possible without blocking."""

    def close(self) -> Deferred[None]:
        """Close the connection; fires when all buffered orders have been sent."""

    def kill(self) -> None:
        """Send SIGKILL to the guard. Reports that it has already sent are still delivered."""

    def kill_session(self, pid: int) -> None:
        """Send SIGKILL to the session of a hook whose guard has died."""


class GuardHandle:
    """Tracks one guard process from its start to its exit.

    :param longest: the longest hook timeout of all exclusive systems, in seconds.
    :ivar ready: whether the guard has responded at least once.
    :ivar awaiting_pong: whether a ping is outstanding.
    :ivar ping_age: the age of that ping in seconds, not counting stalls of the daemon.
    :ivar dismissed: whether the guard was killed and its exit is pending.
    """

    def __init__(self, clock: IReactorTime, link: GuardLink, longest: float) -> None:
        self.link = link
        self.ready = False
        self.awaiting_pong = False
        self.ping_age = 0.0
        self.dismissed = False
        self._clock = clock
        self._sent_downs: dict[Point, HookCall] = {}
        self._ping_number = 0
        self._ping_age_updated = 0.0
        self._ping_deferred = False  # whether orders were sent after the outstanding ping
        link.send(Begin(longest))

    def arm(
        self, deadlines: Mapping[Point, Deadline], ends: Mapping[Point, float] | None = None
    ) -> None:
        """Set deadlines. Only new or changed hooks are sent, which keeps renewals small.

        :param ends: the ends of the leases of the fenced data points.
        """
        if not deadlines:
            return
        new_downs = {
            point: deadline.down
            for point, deadline in deadlines.items()
            if self._sent_downs.get(point) != deadline.down
        }
        self._sent_downs.update(new_downs)
        times = tuple((point, deadline.at) for point, deadline in deadlines.items())
        stop_times = tuple(
            (point, deadline.stop_time)
            for point, deadline in deadlines.items()
            if deadline.stop_time is not None
        )
        order = Arm(times, tuple(new_downs.values()), stop_times)
        self.send(messages.ArmFenced(order, tuple(ends.items())) if ends else order)

    def disarm(self, points: Iterable[Point]) -> None:
        """Remove deadlines."""
        points = tuple(points)
        for point in points:
            self._sent_downs.pop(point, None)
        self.send(Disarm(points))

    def send(self, order: Order) -> None:
        """Send an order, followed by a ping that acknowledges it."""
        self.link.send(order)
        self.ping()

    def ping(self) -> None:
        """Ping the guard, or defer the ping if one is already outstanding."""
        if self.awaiting_pong:
            self._ping_deferred = True
            return
        self._ping_number += 1
        self.awaiting_pong = True
        self._ping_deferred = False
        self.ping_age = 0.0
        self._ping_age_updated = self._clock.seconds()
        self.link.send(GuardPing(self._ping_number))

    def update_ping_age(self, pause: float) -> None:
        """Add the elapsed time to `ping_age`, capped at twice the check interval `pause`.

        A stalled daemon does not flush its orders, so its stalls must not count against the guard.
        """
        now = self._clock.seconds()
        if self.awaiting_pong:
            self.ping_age += min(now - self._ping_age_updated, 2 * pause)
        self._ping_age_updated = now

    def dismiss(self) -> None:
        """Kill the guard, unless it has already been killed."""
        if not self.dismissed:
            self.dismissed = True
            self.link.kill()

    def answered(self, number: int) -> None:
        """Record the response to a ping, and send a deferred ping if there is one."""
        if not self.awaiting_pong or number != self._ping_number:
            return
        self.awaiting_pong = False
        self.ping_age = 0.0
        self.ready = True
        if self._ping_deferred:
            self.ping()
