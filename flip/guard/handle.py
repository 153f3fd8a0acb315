"""One guard as the daemon knows it: what it was told, and whether it owes an answer."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.guard.interface import Deadline, Point
from flip.guard.messages import Arm, Begin, Disarm, GuardPing, Order
from flip.programs.call import HookCall


class GuardLink(Protocol):
    """A connection to a guard's process."""

    pid: int

    def send(self, order: Order) -> None:
        """Say something; never waits."""

    def close(self) -> Deferred[None]:
        """Say no more; fires when all that was said is on its way."""

    def kill(self) -> None:
        """SIGKILL the guard; its last words are still heard, and then its end."""

    def kill_group(self, pid: int) -> None:
        """SIGKILL what is left of a hook of a guard that died."""


class GuardHandle:
    """One guard, from its start to its end.

    :param longest: seconds that a hook may take, over all exclusive systems.
    :ivar ready: it has answered once.
    :ivar asked: it owes an answer.
    :ivar silence: the seconds for which it has, of those in which this process ran.
    :ivar dismissed: it was killed; its end is on its way.
    """

    def __init__(self, clock: IReactorTime, link: GuardLink, longest: float) -> None:
        self.link = link
        self.ready = False
        self.asked = False
        self.silence = 0.0
        self.dismissed = False
        self._clock = clock
        self._known: dict[Point, HookCall] = {}  # the `down` hooks that it was told of
        self._question = 0
        self._looked = 0.0
        self._asked_since = False  # orders followed the question
        link.send(Begin(longest))

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """Set deadlines; a renewal is small, for it knows the hooks already."""
        if not deadlines:
            return
        new = {
            point: deadline.down
            for point, deadline in deadlines.items()
            if self._known.get(point) != deadline.down
        }
        self._known.update(new)
        times = tuple((point, deadline.at) for point, deadline in deadlines.items())
        self.send(Arm(times, tuple(new.values())))

    def disarm(self, points: Iterable[Point]) -> None:
        """Forget deadlines."""
        points = tuple(points)
        for point in points:
            self._known.pop(point, None)
        self.send(Disarm(points))

    def send(self, order: Order) -> None:
        """Give an order, for which it owes an answer."""
        self.link.send(order)
        self.ask()

    def ask(self) -> None:
        """Ask whether it is there, unless that question is open."""
        if self.asked:
            self._asked_since = True
            return
        self._question += 1
        self.asked, self._asked_since = True, False
        self.silence, self._looked = 0.0, self._clock.seconds()
        self.link.send(GuardPing(self._question))

    def look(self, pause: float) -> None:
        """Time has passed, if this process had a processor as much as `pause` seconds.

        What it has written is only sent when it runs on; a guard must not pay for the stalls of
        its daemon.
        """
        now = self._clock.seconds()
        if self.asked:
            self.silence += min(now - self._looked, 2 * pause)
        self._looked = now

    def dismiss(self) -> None:
        """Kill it, unless that was done."""
        if not self.dismissed:
            self.dismissed = True
            self.link.kill()

    def answered(self, number: int) -> None:
        """It has answered a question."""
        if not self.asked or number != self._question:
            return
        self.asked, self.silence, self.ready = False, 0.0, True
        if self._asked_since:
            self.ask()
