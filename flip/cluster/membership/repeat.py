"""Periodic calls that survive exceptions."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall

from flip.base.log import Logger

_log = Logger()


def repeating(clock: IReactorTime, call: Callable[[], None], name: str) -> LoopingCall:
    """Return a LoopingCall that logs exceptions from `call` and keeps running.

    An exception stops a plain LoopingCall permanently, which could end failure detection while the
    rest of the node keeps running. Stopping this one is harmless if it is not running.
    """
    loop = _SynchronousLoop(call, name)
    loop.clock = clock
    return loop


class _SynchronousLoop(LoopingCall):
    """A LoopingCall that does not wrap each call in a Deferred, a large part of an idle round."""

    def __init__(self, call: Callable[[], None], name: str) -> None:
        super().__init__(call)
        self._name = name

    def stop(self) -> None:
        if self.running:
            super().stop()

    def __call__(self) -> None:
        self.call = None
        try:
            self.f()
        except Exception:  # noqa: BLE001
            _log.failure("unexpected error in {name}", name=self._name)
        if self.running and self.call is None:  # unless the call restarted the loop
            self.call = self.clock.callLater(self._delay(), self)

    def _delay(self) -> float:
        """Return the seconds until the next whole number of intervals since the start."""
        now = self.clock.seconds()
        began = self.starttime
        interval = self.interval
        if began is None or not interval:
            return 0.0
        delay = interval - (now - began) % interval
        return delay if now + delay > now else interval  # rounding must not repeat this call
