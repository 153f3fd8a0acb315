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

    def round_() -> None:
        try:
            call()
        except Exception:  # noqa: BLE001
            _log.failure("unexpected error in {name}", name=name)

    loop = LoopingCall(round_)
    loop.clock = clock
    return loop
