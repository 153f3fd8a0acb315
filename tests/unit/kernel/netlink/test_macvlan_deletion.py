"""Tests for `flip.kernel.macvlan.deletion`, with a thread pool that runs on demand."""

import struct
from types import SimpleNamespace

from hamcrest import assert_that, empty, equal_to
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.kernel.macvlan.deletion import DELAY, MacvlanDeleter
from flip.kernel.netlink.rtnetlink import ERROR, HEADER, LINK_HEADER

ACKNOWLEDGEMENT = HEADER.pack(36, ERROR, 0, 1, 0) + struct.pack("=i", 0) + HEADER.pack(16, *[0] * 4)


class DeleterTests(SynchronousTestCase):
    def setUp(self):
        self.deleted, self.queued, self.clock = [], [], Clock()
        self.taken = set()
        pool = SimpleNamespace(callInThreadWithCallback=lambda *job: self.queued.append(job))
        self.clock.getThreadPool = lambda: pool
        self.clock.callFromThread = lambda function, *args: function(*args)
        sock = SimpleNamespace(
            send=lambda data: self.deleted.append(LINK_HEADER.unpack_from(data, HEADER.size)[2]),
            recv=lambda size: ACKNOWLEDGEMENT,
            close=lambda: None,
        )
        links = {name: SimpleNamespace(number=n, lower=1) for name, n in (("a", 7), ("b", 8))}
        self.deleter = MacvlanDeleter(self.clock, links, lambda: sock, self.taken.__contains__)
        self.deleter.schedule("a")
        self.deleter.schedule("b")

    def run_thread(self):
        ((done, work, *args),) = self.queued
        self.queued.clear()
        done(True, work(*args))
        self.clock.advance(0)

    def test_macvlans_are_deleted_after_a_delay_in_a_thread(self):
        self.clock.advance(DELAY / 2)
        assert_that(self.queued, empty())
        self.clock.advance(DELAY / 2)
        assert_that(self.deleted, empty())
        self.run_thread()
        self.run_thread()
        assert_that(self.deleted, equal_to([7, 8]))

    def test_keep_cancels_a_scheduled_deletion_and_awaits_a_running_one(self):
        self.clock.advance(DELAY)
        self.successResultOf(Deferred.fromCoroutine(self.deleter.keep("b")))
        kept = Deferred.fromCoroutine(self.deleter.keep("a"))
        self.assertNoResult(kept)
        self.run_thread()
        self.successResultOf(kept)
        assert_that((self.deleted, self.queued), equal_to(([7], [])))

    def test_macvlan_taken_by_another_node_is_not_deleted(self):
        self.taken.update("ab")
        self.clock.advance(DELAY)
        self.run_thread()
        self.deleter.flush()
        assert_that(self.deleted, empty())

    def test_flush_deletes_at_once(self):
        self.deleter.flush()
        assert_that((self.deleted, self.clock.getDelayedCalls()), equal_to(([7, 8], [])))
