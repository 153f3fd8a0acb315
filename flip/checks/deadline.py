"""A timeout that still accepts responses that have already arrived."""

from __future__ import annotations

from typing import TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.errors import CheckFailed

T = TypeVar("T")


def within(clock: IReactorTime, seconds: float, deferred: Deferred[T]) -> Deferred[T]:
    """Cancel `deferred` after `seconds`, but only after polling the sockets once more.

    After an event loop stall, timers run before I/O, so a response that arrived in time would
    otherwise count as a timeout.

    :returns: the same Deferred, which fails with `CheckFailed` on timeout.
    """
    timer: IDelayedCall
    expired = False

    def look_again() -> None:
        nonlocal timer
        timer = clock.callLater(0, expire)

    def expire() -> None:
        nonlocal expired
        expired = True
        deferred.cancel()

    def ended(result: T | Failure) -> T | Failure:
        if timer.active():
            timer.cancel()
        if expired and isinstance(result, Failure):
            raise CheckFailed(f"no response within {seconds:g} s")
        return result

    timer = clock.callLater(seconds, look_again)
    return deferred.addBoth(ended)
