"""The operator's pauses, during which a node does not act on the health of a system's service.

`flip pause` begins one, and `flip resume` or its time limit ends it. A pause voids the results of
health checks and verifications. It does not affect acquisitions, releases or addresses.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping

from msgspec import field
from twisted.internet.interfaces import IReactorTime

from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.observers import call_each
from flip.base.steps import Backlog
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.config import System
from flip.config.resources import system_origins
from flip.process.memories import Memory

DEFAULT = 3600.0  # seconds that a pause lasts if the operator gives no duration
LONGEST = 7 * 86400.0  # seconds of the longest pause that an operator may ask for

_log = Logger()


class PausesMemory(Memory, frozen=True):
    """The end of each pause, by system."""

    lasting = True
    ends: dict[str, float] = field(default_factory=dict)


class Pauses:
    """The paused systems of this node. A pause follows its system's resources to a new name.

    :param systems: this node's systems, by name.
    """

    def __init__(
        self,
        me: str,
        systems: Mapping[str, System],
        clock: IReactorTime,
        journal: Journal,
        backlog: Backlog,
    ) -> None:
        self._me = me
        self._systems = systems
        self._clock = clock
        self._journal = journal
        self._backlog = backlog
        self._ends: dict[str, float] = {}
        self._ended: dict[str, float] = {}  # when the last pause was over
        self._timers = Timers(clock)
        self._observers: list[Callable[[], None]] = []

    def __contains__(self, system: str) -> bool:
        return system in self._ends

    def __bool__(self) -> bool:
        return bool(self._ends)

    def left(self, system: str) -> float | None:
        """Return the seconds until a system's pause ends, or None without one."""
        end = self._ends.get(system)
        return None if end is None else max(0.0, end - self._clock.seconds())

    def overlaps(self, system: str, since: float) -> bool:
        """Return whether a system has been paused at any time after `since`."""
        return system in self._ends or self._ended.get(system, -math.inf) > since

    def on_change(self, observer: Callable[[], None]) -> None:
        """Call `observer` whenever a pause has begun or ended."""
        self._observers.append(observer)

    def begin(self, systems: Iterable[str] | None = None, seconds: float = DEFAULT) -> list[str]:
        """Pause these systems, or all, for `seconds` from now on; return their names."""
        names = list(self._systems if systems is None else systems)
        end = self._clock.seconds() + seconds
        for name in names:
            self._ends[name] = end
            self._note("paused", name, f"paused on {self._me} for {seconds:g} s")
        self._changed()
        return names

    def end(self, systems: Iterable[str] | None = None, why: str = "flip resume") -> list[str]:
        """End the pause of these systems, or of all; return the names of those that had one."""
        requested = self._ends if systems is None else systems
        names = [name for name in requested if name in self]
        for name in names:
            del self._ends[name]
            self._ended[name] = self._clock.seconds()
            self._note("resumed", name, f"resumed on {self._me} ({why})")
        self._changed()
        return names

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        before = self._systems
        self._systems = systems
        if not self._ends:
            return
        inherited = {}
        for name, origins in system_origins(before, systems).items():
            ends = [self._ends[origin] for origin in origins if origin in self]
            if ends:
                inherited[name] = max(ends)
        self._ends = inherited
        self._changed()

    def memory(self) -> PausesMemory:
        """Return the state for the next run."""
        return PausesMemory(dict(self._ends))

    def resume(self, memory: PausesMemory) -> None:
        """Continue the previous run's pauses until their original ends."""
        self._ends = {name: end for name, end in memory.ends.items() if name in self._systems}
        self._changed()

    def stop(self) -> None:
        """Cancel the timers."""
        self._timers.stop()

    def _changed(self) -> None:
        self._timers.clear()
        for end in self._ends.values():
            self._timers.by(end, self._expire, end)
        call_each(self._observers)

    def _expire(self, end: float) -> None:
        self.end([name for name in self._ends if self._ends[name] == end], "the pause has expired")

    def _note(self, kind: EventKind, system: str, message: str) -> None:
        def report() -> None:
            _log.info("{system}: {what}", system=system, what=message)
            self._journal.note_event(kind, f"{system}: {message}", EventDetails(system))

        self._backlog.add(report)
