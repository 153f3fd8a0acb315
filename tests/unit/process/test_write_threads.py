"""Tests for `flip.process.write_threads`."""

import threading
from functools import partial
from queue import SimpleQueue

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.process import write_threads
from flip.process.write_threads import WriteThreads

LONG = 60  # seconds


class Reactor:
    def __init__(self):
        self.running = True
        self.calls = SimpleQueue()
        self.now = 0.0

    def seconds(self):
        return self.now

    def callFromThread(self, *call):
        self.calls.put(partial(*call))


class WriteThreadsTests(SynchronousTestCase):
    def setUp(self):
        self.reactor = Reactor()
        self.threads = WriteThreads(self.reactor)

    def test_blocked_write_delays_neither_the_caller_nor_a_second_write(self):
        thawed = threading.Event()
        self.addCleanup(thawed.set)
        blocked = self.threads.run(partial(thawed.wait, LONG))
        self.assertNoResult(blocked)
        self.patch(write_threads, "BRIEF", LONG)
        self.failureResultOf(self.threads.run(lambda: 1 / 0), ZeroDivisionError)
        thawed.set()
        self.reactor.calls.get(timeout=LONG)()
        assert_that(self.successResultOf(blocked))

    def test_caller_does_not_wait_during_a_burst(self):
        self.patch(write_threads, "BRIEF", LONG)
        for _ in range(write_threads.BURST):
            self.successResultOf(self.threads.run(int))
        self.assertNoResult(self.threads.run(int))
        self.reactor.now += write_threads.BURST_TIME
        self.successResultOf(self.threads.run(int))

    def test_write_blocks_before_the_reactor_runs(self):
        self.reactor.running = False
        thread = self.successResultOf(self.threads.run(threading.get_ident))
        assert_that(thread, equal_to(threading.get_ident()))
