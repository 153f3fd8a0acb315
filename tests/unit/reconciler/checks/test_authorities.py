"""The authorities of an HTTPS check on a disk that hangs or fails."""

from unittest import mock

from hamcrest import assert_that, empty, equal_to, has_length
from twisted.internet.defer import CancelledError
from twisted.internet.task import Clock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import CheckFailed, CheckTimedOut, NoAnswer
from flip.reconciler.checks import authorities
from flip.reconciler.checks.authorities import PATIENCE, Authorities

TIMEOUT = 5.0


class AuthoritiesTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.clock.callFromThread = lambda call, *args: call(*args)
        self.threads = []
        self.patch(authorities, "start_daemon_thread", self.start_thread)
        self.read = mock.Mock()
        self.authorities = Authorities(self.clock, self.read, "ca.pem")

    def start_thread(self, work, name):
        self.threads.append(work)
        return mock.Mock()

    def after_read(self, result):
        """Request the authorities, and end the running read with a value or an exception."""
        current = self.authorities.current(TIMEOUT)
        self.read.side_effect = [result]
        self.threads.pop()()
        return current

    def after_wait(self, seconds):
        current = self.authorities.current(TIMEOUT)
        self.clock.advance(seconds)
        return current

    def test_hung_read_costs_one_wait_one_thread_and_one_warning(self):
        self.after_read("old")
        with capturedLogs() as warnings:
            for seconds in (PATIENCE, 0, 0):
                assert_that(self.successResultOf(self.after_wait(seconds)), equal_to("old"))
        assert_that(self.threads, has_length(1))
        assert_that(warnings, has_length(1))
        self.after_read("late")
        assert_that(self.successResultOf(self.after_read("new")), equal_to("new"))

    def test_failed_disk_keeps_the_last_authorities(self):
        self.after_read("old")
        assert_that(self.successResultOf(self.after_read(NoAnswer())), equal_to("old"))

    def test_thread_limit_keeps_the_last_authorities(self):
        self.after_read("old")
        self.patch(authorities, "start_daemon_thread", mock.Mock(side_effect=RuntimeError))
        assert_that(self.successResultOf(self.after_wait(0)), equal_to("old"))

    def test_unusable_file_ends_the_trust_in_its_earlier_contents(self):
        self.after_read("old")
        self.failureResultOf(self.after_read(CheckFailed()), CheckFailed)
        self.failureResultOf(self.after_wait(PATIENCE + TIMEOUT), CheckTimedOut)

    def test_cancelled_request_leaves_no_timer(self):
        current = self.after_wait(0)
        current.cancel()
        self.failureResultOf(current, CancelledError)
        assert_that(self.clock.getDelayedCalls(), empty())
        assert_that(self.successResultOf(self.after_read("new")), equal_to("new"))
