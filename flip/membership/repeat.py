"""Periodic calls that survive exceptions."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall

from flip.log import Logger

_log = Logger()


def repeating(clock: IReactorTime, call: Callable[[], None], name: str) -> LoopingCall:
    """Return a LoopingCall that logs exceptions from `call` and keeps running.

    An exception stops a plain LoopingCall permanently, which could end failure detection while the
    rest of the node keeps running.
    """
    loop = _SynchronousLoop(call, name)
    loop.clock = clock
    return loop


class _SynchronousLoop(LoopingCall):
    """A LoopingCall that does not wrap each call in a Deferred, a large part of an idle round."""

    def __init__(self, call: Callable[[], None], name: str) -> None:
        super().__init__(call)
        self._name = name

    def __call__(self) -> None:
        self.call = None
        try:
            self.f()
        except Exception:  # noqa: BLE001
            _log.failure("unexpected error in {name}", name=self._name)
        if self.running and self.call is None:  # unless the call restarted the loop
            self._scheduleFrom(self.clock.seconds())
