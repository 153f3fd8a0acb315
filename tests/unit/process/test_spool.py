"""Tests for `flip.process.spool`, whose writers never wait for a blocked reader."""

from __future__ import annotations

import threading
from collections.abc import Sequence

from hamcrest import assert_that, empty, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process.spool import LIMIT, Spool

LONG = 30.0  # seconds; a timeout that is never reached
SHORT = 0.05


class SpoolTests(SynchronousTestCase):
    """Delivery to a reader that can block."""

    def setUp(self) -> None:
        self.delivered: list[str] = []
        self.reads, self.blocked = threading.Event(), threading.Event()
        self.reads.set()
        self.addCleanup(self.reads.set)
        self.spool = Spool(self.deliver, lambda count, seconds: f"{count} lost")

    def deliver(self, items: Sequence[str]) -> None:
        if not self.reads.is_set():
            self.blocked.set()
        self.reads.wait(LONG)
        self.delivered += items

    def block_reader(self) -> None:
        """Make the reader block on one item."""
        self.reads.clear()
        self.spool.put("last")
        assert_that(self.blocked.wait(LONG), equal_to(True))

    def test_items_arrive_in_order_including_those_before_the_start(self) -> None:
        items = [str(number) for number in range(1000)]
        for number, one in enumerate(items):
            if number == 10:
                self.spool.start()
            self.spool.put(one)
        self.spool.finish(LONG)
        assert_that(self.delivered, equal_to(items))

    def test_overflow_does_not_block_and_is_counted_in_place(self) -> None:
        self.spool.start()
        self.block_reader()
        items = [str(number) for number in range(LIMIT + 3)]
        for one in items:
            self.spool.put(one)
        assert_that(self.delivered, empty())
        self.reads.set()
        self.spool.finish(LONG)
        self.spool.put("afterwards")
        assert_that(self.delivered, equal_to(["last", *items[:LIMIT], "3 lost", "afterwards"]))

    def test_blocked_reader_delays_the_shutdown_only_once(self) -> None:
        self.spool.start()
        self.block_reader()
        self.spool.finish(SHORT)
        for _ in range(1000):  # none of these may wait
            self.spool.put("more")
        assert_that(self.delivered, empty())

    def test_finish_delivers_items_if_the_thread_never_started(self) -> None:
        self.spool.put("cannot start")
        self.spool.finish(LONG)
        assert_that(self.delivered, equal_to(["cannot start"]))
