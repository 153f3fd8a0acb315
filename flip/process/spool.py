"""A bounded queue between a producer that must not block and a slow consumer, such as a log."""

from __future__ import annotations

import signal
import threading
import time
from collections.abc import Callable, Sequence

from flip.process.reexec import start_daemon_thread

LIMIT = 10_000  # queued items; a log line takes at most about 2 KB


class Spool[T]:
    """Delivers items in order from a dedicated thread.

    When the queue is full, new items are dropped, and one item that reports the gap replaces them.

    :param deliver: called in the thread with all queued items; may block indefinitely.
    :param gap: builds the replacement item from the number of dropped items and the seconds for
        which the consumer was blocked.
    """

    def __init__(
        self, deliver: Callable[[Sequence[T]], None], gap: Callable[[int, float], T]
    ) -> None:
        self._deliver = deliver
        self._gap = gap
        # The lock is reentrant, because a signal handler may log while the main thread holds it.
        self._changed = threading.Condition()
        self._waiting: list[T] = []
        self._dropped = 0  # the items dropped since the last delivery
        self._delivery_began = 0.0  # the time at which the current delivery began
        self._delivering = False
        self._thread: threading.Thread | None = None
        self._deadline: float | None = None  # set by `finish`

    def start(self) -> None:
        """Start the thread; call this after the last fork, which threads do not survive."""
        self._thread = start_daemon_thread(self._run, "log")

    def put(self, item: T) -> None:
        """Queue an item. This blocks only after `finish` has been called."""
        with self._changed:
            # After one drop, keep dropping until the queue is drained, so the gap is contiguous.
            if self._dropped or len(self._waiting) >= LIMIT:
                self._dropped += 1
            else:
                self._waiting.append(item)
                if len(self._waiting) == 1:  # the thread sleeps only while the queue is empty
                    self._changed.notify_all()
        if self._deadline is not None:
            self._flush()

    def finish(self, timeout: float) -> None:
        """Wait until all items are delivered, and make each later `put` wait as well.

        If `start` was never called, this delivers the queued items itself, without a report of
        dropped ones. Later items are then delivered only by a further call.

        :param timeout: the seconds from now after which all waiting stops.
        """
        if self._deadline is None:
            self._deadline = time.monotonic() + timeout
        if self._thread is None:
            self._deliver_here(timeout)
        self._flush()

    def _flush(self) -> None:
        if self._deadline is None or threading.current_thread() is self._thread:
            return
        with self._changed:
            self._changed.wait_for(
                lambda: not (self._waiting or self._dropped or self._delivering),
                max(0.0, self._deadline - time.monotonic()),
            )

    def _deliver_here(self, timeout: float) -> None:
        """Deliver in the calling thread, because an exiting process cannot start a new one."""
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
        signal.setitimer(signal.ITIMER_REAL, timeout)  # kills the process if the delivery hangs
        items = self._waiting
        self._waiting = []
        self._deliver(items)
        signal.setitimer(signal.ITIMER_REAL, 0)

    def _run(self) -> None:
        while True:
            with self._changed:
                self._delivering = False
                if not (self._waiting or self._dropped):
                    self._changed.notify_all()  # wakes `_flush`
                self._changed.wait_for(lambda: self._waiting or self._dropped)
                items = self._waiting
                self._waiting = []
                if self._dropped:
                    items.append(self._gap(self._dropped, time.monotonic() - self._delivery_began))
                    self._dropped = 0
                self._delivering = True
                self._delivery_began = time.monotonic()
            self._deliver(items)
