"""The periodic announcements of the systems that set `repeat`."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall

from flip.addresses.announcer import Announcer
from flip.addresses.managed import ManagedAddresses
from flip.config import System
from flip.membership.repeat import repeating


class Reminders:
    """Announces the held addresses of each such system at its interval."""

    def __init__(
        self,
        clock: IReactorTime,
        announcer: Announcer,
        managed: ManagedAddresses,
        systems: Mapping[str, System],
    ) -> None:
        self._clock = clock
        self._announcer = announcer
        self._managed = managed
        self._loops: list[tuple[float, LoopingCall]] = []
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration; the caller must then call `start`."""
        self.stop()
        self._loops = [
            (one.addressing.repeat, repeating(self._clock, partial(self._tell, name), "announcing"))
            for name, one in systems.items()
            if one.addressing is not None and one.addressing.repeat
        ]

    def start(self) -> None:
        """Start the intervals."""
        for seconds, loop in self._loops:
            loop.start(seconds, now=False)

    def stop(self) -> None:
        """Stop announcing."""
        for _, loop in self._loops:
            if loop.running:
                loop.stop()

    def _tell(self, system: str) -> None:
        held = (kept for kept in self._managed if kept.point[0] == system)
        self._announcer.remind([address for kept in held for address in kept.assignment.addresses])
