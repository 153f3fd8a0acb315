"""The owner of an object's delayed calls."""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

Callback = Callable[..., object]


class Timers:
    """Delayed calls that `stop` cancels as a whole.

    A timer is identified by its function and arguments, so each call is pending at most once. It
    is no longer pending when its function runs.

    :ivar stopped: whether requests are ignored. Set it to False to use the timers again.
    """

    __slots__ = ("_calls", "_clock", "stopped")

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._calls: dict[tuple[Callback, tuple[Hashable, ...]], IDelayedCall] = {}
        self.stopped = False

    def start(self, delay: float, call: Callback, *args: Hashable) -> None:
        """Schedule a call in `delay` seconds, in place of a pending one. Infinity means never."""
        self.cancel(call, *args)
        if not self.stopped and delay < math.inf:
            self._calls[call, args] = self._clock.callLater(max(0.0, delay), self._run, call, args)

    def ensure(self, delay: float, call: Callback, *args: Hashable) -> None:
        """Schedule a call in `delay` seconds, unless it is pending."""
        if (call, args) not in self._calls:
            self.start(delay, call, *args)

    def by(self, time: float, call: Callback, *args: Hashable) -> None:
        """Schedule a call for `time` on the clock, unless it is due by then anyway."""
        due = self.deadline(call, *args)
        if due is None or time < due:
            self.start(time - self._clock.seconds(), call, *args)

    def pending(self, call: Callback, *args: Hashable) -> bool:
        """Return whether a call is scheduled."""
        return (call, args) in self._calls

    def deadline(self, call: Callback, *args: Hashable) -> float | None:
        """Return the time on the clock for which a call is scheduled, or None."""
        timer = self._calls.get((call, args))
        return None if timer is None else timer.getTime()

    def cancel(self, call: Callback, *args: Hashable) -> None:
        """Cancel a call if it is pending."""
        timer = self._calls.pop((call, args), None)
        if timer is not None and timer.active():  # a reactor's owner may have cancelled it
            timer.cancel()

    def clear(self) -> None:
        """Cancel all pending calls."""
        for call, args in list(self._calls):
            self.cancel(call, *args)

    def stop(self) -> None:
        """Cancel all pending calls, and ignore later requests."""
        self.stopped = True
        self.clear()

    def _run(self, call: Callback, args: tuple[Hashable, ...]) -> None:
        del self._calls[call, args]
        call(*args)
