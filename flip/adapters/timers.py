"""The released timers that are identified by a name."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime

from flip import timers


class NamedTimers:
    """Timers that may fire early but are never postponed."""

    def __init__(self, clock: IReactorTime) -> None:
        self._timers = timers.Timers(clock)
        self._calls: dict[str, Callable[[], None]] = {}

    def at(self, name: str, time: float, call: Callable[[], None]) -> None:
        """Schedule `call` for `time`, unless the named timer is already due by then."""
        due = self._timers.deadline(self._run, name)
        if due is None or time < due:
            self._calls[name] = call
            self._timers.by(time, self._run, name)

    def is_set(self, name: str) -> bool:
        """Return whether the named timer is pending."""
        return self._timers.pending(self._run, name)

    def stop(self) -> None:
        """Cancel all timers, and ignore later requests."""
        self._timers.stop()

    def _run(self, name: str) -> None:
        self._calls.pop(name)()
