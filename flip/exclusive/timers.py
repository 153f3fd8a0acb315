"""Named timers, each of which fires at the earliest time requested for it."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime


class Timers:
    """Timers that may fire early but are never postponed; callbacks must check the clock."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._calls: dict[str, IDelayedCall] = {}
        self._stopped = False

    def at(self, name: str, time: float, call: Callable[[], None]) -> None:
        """Schedule `call` for `time`, unless the named timer is already due by then."""
        pending = self._calls.get(name)
        if pending is not None and pending.active():
            if pending.getTime() <= time:
                return
            pending.cancel()
        if not self._stopped:
            delay = max(0.0, time - self._clock.seconds())
            self._calls[name] = self._clock.callLater(delay, call)

    def is_set(self, name: str) -> bool:
        """Return whether the named timer is pending."""
        pending = self._calls.get(name)
        return pending is not None and pending.active()

    def stop(self) -> None:
        """Cancel all timers, and ignore later requests."""
        self._stopped = True
        for pending in self._calls.values():
            if pending.active():
                pending.cancel()
