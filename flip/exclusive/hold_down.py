"""A voter that cannot know what was granted says nothing until all of that is over (E4).

It cannot after a lost disk, nor when most other voters are gone for good, nor when two clocks have
stepped apart: the sign that one of them stood still, or was set.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.config import Config
from flip.exclusive.lease import kept
from flip.journal.journal import Journal
from flip.log import Logger

TOLERANCE = 0.5  # seconds; time servers correct a clock in smaller steps

_log = Logger()


class VoterHoldDown:
    """From the start of a node until it may vote.

    Its journal says that it has all grants that this node ever gave: on the disk of
    another node, or on a new one, it does not. It says so only after a whole silence, so
    that a node which is restarted meanwhile begins another one.

    :ivar until: when it ends, in seconds of the clock; in the past without one.
    """

    def __init__(self, config: Config, clock: IReactorTime, journal: Journal) -> None:
        self._clock = clock
        self._journal = journal
        self._name = _name(config)
        self._anew = False  # since another era has begun
        self._timer: IDelayedCall | None = None
        self._whole = journal.has_grants_of(self._name)
        self._began = clock.seconds()
        self.until = self._began + self._needed(config)

    def switch(self, config: Config) -> None:
        """Go by another configuration: a vote in more systems may have been this node's before.

        With a new era voters are gone: what they have granted nobody knows.
        """
        if self._name != _name(config):
            self._name, self._began = _name(config), self._clock.seconds()
            self._whole, self._anew = False, True
        until, now = self._began + self._needed(config), self._clock.seconds()
        if until > max(self.until, now):
            self.until = until
            self.stop()
            self.begin()
        elif until <= now and any(config.id in one.voters for one in config.systems.values()):
            self._end()  # what an earlier life granted is over, and what this one grants is here

    def _needed(self, config: Config) -> float:
        """Seconds from the start on, after which all grants of an earlier life are over."""
        if self._whole:
            return 0.0
        voted = (one for one in config.systems.values() if config.id in one.voters)
        return max((kept(system.lease) for system in voted), default=0.0)

    @property
    def alarm(self) -> str:
        """What an operator has to know, empty when there is nothing."""
        left = self.until - self._clock.seconds()
        return self._describe(left) if left > 0 else ""

    def begin(self) -> None:
        """Say why nothing is said, and end it in time."""
        left = self.until - self._clock.seconds()
        if left > 0:
            text = self._describe(left)
            _log.warn("{text}", text=text)
            self._journal.note_event("silent", text)
            self._timer = self._clock.callLater(left, self._end)

    def stop(self) -> None:
        """The node ends before the silence does."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None

    def _describe(self, seconds: float) -> str:
        return (
            f"as a voter of exclusive systems this node is silent for {seconds:.1f} s: {self._why}"
        )

    @property
    def _why(self) -> str:
        if self._anew:
            return "other voters are gone for good, and with them what they had granted"
        return "its state directory is new, or has lost what this node had granted"

    def _end(self) -> None:
        if self._journal.has_grants_of(self._name):
            return
        self._journal.keep_grants_of(self._name).addCallback(self._tell)

    def _tell(self, kept: bool) -> None:
        if kept:
            _log.info("this node votes for exclusive systems from now on")


def _name(config: Config) -> str:
    """Of a voter, in its journal."""
    return f"{config.id}\n{config.era}" if config.era else config.id


class ClockJumpDetector:
    """Compares the wall clock with the monotonic one.

    A virtual machine that was paused may go on with a monotonic clock that knows of
    no pause. Its lease may have ended then, and only the wall clock tells.
    """

    def __init__(self, seconds: Callable[[], float], wall: Callable[[], float]) -> None:
        self._seconds = seconds
        self._wall = wall
        self._apart = wall() - seconds()

    def look(self) -> float:
        """By how much the wall clock ran ahead since the last look; 0 within the tolerance."""
        apart = self._wall() - self._seconds()
        step, self._apart = apart - self._apart, apart
        return step if abs(step) > TOLERANCE else 0.0
