"""Threads for writes that normally take less than a millisecond, but may hang."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Any

from twisted.internet.defer import Deferred, execute

BRIEF = 0.005  # seconds for which the reactor waits for a write
THREADS = 2  # one for the state database, and one for its stale mark
BURST = 20  # writes within `BURST_TIME` for which the reactor waits
BURST_TIME = 0.05  # seconds


class WriteThreads:
    """Runs writes apart from the reactor's pool, in which slow lookups can occupy every thread.

    The reactor waits briefly for each. A failover would be slower if the two competed for the
    interpreter lock. It does not wait during a burst, so that the caller can collect the changes of
    this turn for one further write.
    """

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor
        self._pool = ThreadPoolExecutor(THREADS)
        self._began: deque[float] = deque(maxlen=BURST)  # when the latest writes began

    def run[T](self, write: Callable[[], T]) -> Deferred[T]:
        """Call a function; the result has already fired if that took less than `BRIEF`."""
        if not self._reactor.running:  # a failed start would never receive a later result
            return execute(write)
        future = self._pool.submit(write)
        now = self._reactor.seconds()
        is_burst = len(self._began) == BURST and now - self._began[0] < BURST_TIME
        self._began.append(now)
        if not is_burst and wait([future], BRIEF).done:
            return execute(future.result)
        ended: Deferred[None] = Deferred()
        future.add_done_callback(lambda _: self._reactor.callFromThread(ended.callback, None))
        return ended.addCallback(lambda _: future.result())
