"""Twisted's reactor, prepared for a daemon that is idle most of the time."""

from __future__ import annotations

import heapq
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import Any


def daemon_reactor(*, shared: bool = False) -> Any:
    """Return the global reactor; call this before anything else imports or uses it.

    :param shared: whether an application uses it too, and may need its TLS.
    """
    with nullcontext() if shared else _hidden("OpenSSL"):
        from twisted.internet import reactor

    use_monotonic_clock(reactor)
    skip_obsolete_timers(reactor)
    dispatch_without_log_context(reactor)
    return reactor


@contextmanager
def _hidden(module: str) -> Iterator[None]:
    """Make an optional dependency appear to be missing, unless it is already loaded.

    The reactor loads pyOpenSSL and the X.509 library, 6 MB, for `listenSSL` and `startTLS`. flip
    uses neither: its TLS wraps plain connections, and imports pyOpenSSL when it is configured.
    """
    if module in sys.modules:
        yield
        return
    sys.modules[module] = None  # type: ignore[assignment]
    try:
        yield
    finally:
        del sys.modules[module]


def use_monotonic_clock(reactor: Any) -> None:
    """Give the reactor a clock that ignores wall-clock steps and includes suspended time.

    Twisted uses the wall clock by default, so an NTP step of -5 s would delay every timer by 5 s.
    Switching is safe only while nothing is scheduled.
    """
    clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    reactor.seconds = partial(time.clock_gettime, clock)


def skip_obsolete_timers(reactor: Any) -> None:
    """Keep the reactor from waking up for timers that were cancelled.

    Twisted leaves a cancelled timer in its heap and sleeps only until that is due. Every answered
    probe cancels one, and a wake-up with cold caches costs as much as a datagram.
    """
    timeout = reactor.timeout

    def until_active_timer() -> Any:
        timers = reactor._pendingTimedCalls
        while timers and timers[0].cancelled:
            heapq.heappop(timers)
            reactor._cancellations -= 1
        return timeout()

    if hasattr(reactor, "_pendingTimedCalls") and hasattr(reactor, "_cancellations"):
        reactor.timeout = until_active_timer


def dispatch_without_log_context(reactor: Any) -> None:
    """Make the epoll reactor call readers and writers directly.

    Twisted wraps every call in a context for its legacy log, which `twisted.logger` does not read.
    Exceptions are still logged, and close the descriptor that raised them.
    """
    internals = "_poller", "_selectables", "_doReadOrWrite"
    if type(reactor).__name__ != "EPollReactor" or not all(hasattr(reactor, n) for n in internals):
        return
    poller, selectables, dispatch = reactor._poller, reactor._selectables, reactor._doReadOrWrite

    def iterate(timeout: float | None) -> None:
        for fd, event in poller.poll(timeout, len(selectables)):
            selectable = selectables.get(fd)
            if selectable is not None:  # unless an earlier event has removed it
                dispatch(selectable, fd, event)

    reactor.doIteration = iterate
