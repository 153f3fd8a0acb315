"""The certificate authorities of an HTTPS check, which a thread reads again for each probe.

Clients do not need this node's copy, so a disk that hangs or fails neither blocks the event loop
nor fails the check: the probe uses the authorities that were read last. The webhook of
the alerts reads its secret URLs together with them.
"""

from __future__ import annotations

import atexit
from collections.abc import Callable
from threading import Thread
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.errors import CheckTimedOut, NoAnswer
from flip.process.reexec import start_daemon_thread
from flip.reconciler.checks.tcp import within

PATIENCE = 1.0  # seconds after which a read counts as hung


_log = Logger()
_threads: dict[object, Thread] = {}  # the running read of each `Authorities`


class Authorities[T]:
    """Runs at most one read at a time, and remembers the last result.

    :param reactor: provides IReactorTime and IReactorFromThreads.
    :param read: may block. It raises `NoAnswer` if the disk fails, and any other `CheckFailed` if
        the file is unusable.
    :param source: what is read, for messages.
    """

    def __init__(self, reactor: Any, read: Callable[[], T], source: str) -> None:
        self._reactor = reactor
        self._read = read
        self._source = source
        self._last: T | None = None  # None before the first read, and while the file is unusable
        self._is_stale = False  # the last read has hung, or the disk has failed
        self._waiting: list[Deferred[T]] = []

    def current(self, timeout: float) -> Deferred[T]:
        """Return the authorities, or fail with `CheckFailed`.

        :param timeout: the seconds to wait beyond `PATIENCE`, if no read has succeeded before.
        """
        self.start_read()
        if self._last is not None and self._is_stale:
            return succeed(self._last)
        waiter: Deferred[T] = Deferred(canceller=self._waiting.remove)
        self._waiting.append(waiter)
        limit = PATIENCE + timeout if self._last is None else PATIENCE
        return within(self._reactor, limit, waiter).addErrback(self._fall_back)

    def start_read(self) -> None:
        """Begin a read, unless one is running."""
        if self in _threads:
            return
        try:
            _threads[self] = start_daemon_thread(self._read_in_thread, "authorities")
        except RuntimeError as error:  # the thread limit was reached
            failure = Failure(NoAnswer(f"cannot read {self._source}: {error}"))
            self._reactor.callLater(0, self._deliver, failure)

    def _read_in_thread(self) -> None:
        result: T | Failure
        try:
            result = self._read()
        except Exception:  # noqa: BLE001 - the waiting probes receive it
            result = Failure()
        self._reactor.callFromThread(self._ended, result)

    def _ended(self, result: T | Failure) -> None:
        del _threads[self]
        if not isinstance(result, Failure):
            self._last = result
            self._is_stale = False
        elif not result.check(NoAnswer):  # the disk works, but the file is unusable
            self._last = None
        self._deliver(result)

    def _deliver(self, result: T | Failure) -> None:
        waiters = self._waiting.copy()  # the list itself stays, because the cancellers refer to it
        self._waiting.clear()
        for waiter in waiters:
            waiter.callback(result)

    def _fall_back(self, failure: Failure) -> T:
        """Return the last authorities if the disk has hung or failed; otherwise raise."""
        error = failure.value
        if not isinstance(error, NoAnswer):
            failure.raiseException()
        if isinstance(error, CheckTimedOut):
            error = CheckTimedOut(f"cannot read {self._source}: {error.details}")
        if self._last is None:
            raise error
        self._is_stale = True
        _log.warn(
            "{problem}; flip keeps what it read last. Check the disk",
            problem=error.details,
        )
        return self._last


@atexit.register
def _finish_reads() -> None:
    """Let running reads end, because OpenSSL frees the state that they use when a process exits."""
    for thread in _threads.values():
        thread.join(PATIENCE / len(_threads))
