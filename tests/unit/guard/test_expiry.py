"""Tests for the guard's part in the expiry of VIPs."""

import threading

from hamcrest import assert_that, contains_exactly, contains_string, equal_to, has_length
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.expiry import ExpiryWatch
from flip.guard.messages import HostStopping, WatchExpiry, decode_order, encode
from flip.kernel import expiry_scan
from tests.support import waiting
from tests.unit.guard.harness import GuardHarness


class ExpiryTests(SynchronousTestCase):
    def test_signal_is_deferred_until_the_host_shuts_down(self):
        core = GuardHarness().core
        core.receive(decode_order(encode(WatchExpiry(1e9, 2e9))))
        core.lost()
        assert_that(core.dispensable, equal_to(False))
        core.receive(HostStopping())
        assert_that(core.dispensable, equal_to(True))

    def test_guard_that_has_slept_through_the_window_scans_once(self):
        scans = []
        watch = ExpiryWatch(lambda: scans.append(1), self.fail)
        watch.watch(1, 2)
        for now in (0, 5, 6):
            watch.act(now)
        assert_that(scans, has_length(1))

    def test_failure_is_logged_once(self):
        notes = []
        watch = ExpiryWatch(lambda: "refused", notes.append)
        watch.watch(1, 9)
        for now in (1, 2):
            watch.act(now)
        assert_that(notes, contains_exactly(contains_string("(refused)")))

    def test_blocked_kernel_does_not_block_the_guard(self):
        unblocked = threading.Event()

        def remove_expired():
            unblocked.wait(waiting.LIMIT)
            raise OSError("refused")

        self.patch(expiry_scan, "remove_expired", remove_expired)
        scan = expiry_scan.BackgroundScan(Clock().seconds)
        assert_that(scan.start(), equal_to(None))
        thread = scan._thread
        scan.start()
        assert_that(scan._thread, equal_to(thread))
        unblocked.set()
        thread.join()
        assert_that(scan.start(), equal_to("refused"))
        scan._thread.join()
