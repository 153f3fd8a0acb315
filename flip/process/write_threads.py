"""Threads for writes that normally take less than a millisecond, but may hang."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from twisted.internet.defer import Deferred, execute

BRIEF = 0.005  # seconds for which the reactor waits for a write
THREADS = 2  # one for the state database, and one for its stale mark


class WriteThreads:
    """Runs writes apart from the reactor's pool, in which slow lookups can occupy every thread.

    The reactor waits briefly for each. A failover would be slower if the two competed for the
    interpreter lock.
    """

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor
        self._pool = ThreadPoolExecutor(THREADS)

    def run[T](self, write: Callable[[], T]) -> Deferred[T]:
        """Call a function; the result has already fired if that took less than `BRIEF`."""
        if not self._reactor.running:  # a failed start would never receive a later result
            return execute(write)
        future = self._pool.submit(write)
        if wait([future], BRIEF).done:
            return execute(future.result)
        ended: Deferred[None] = Deferred()
        future.add_done_callback(lambda _: self._reactor.callFromThread(ended.callback, None))
        return ended.addCallback(lambda _: future.result())
