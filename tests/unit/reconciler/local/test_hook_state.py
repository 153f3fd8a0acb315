"""The failures of a data point's hooks are counted from the first one of a series."""

from hamcrest import assert_that, equal_to, has_properties
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.local.hook_state import Failures, HookState


class FailureTests(SynchronousTestCase):
    def setUp(self):
        self.hook = HookState()
        self.fail_at(10.0, "first")

    def fail_at(self, now, error):
        self.hook.start("down", now)
        self.hook.failed(error, seconds=0.5)

    def test_series_has_its_first_start_and_its_last_error(self):
        self.fail_at(20.0, "second")
        assert_that(self.hook.failures, equal_to(Failures(2, "second", took=0.5, since=10.0)))

    def test_success_ends_the_series(self):
        self.hook.start("down", 20.0)
        self.hook.succeeded()
        assert_that(self.hook, has_properties(error=None, failure_count=0, may_start=True))

    def test_verification_does_not_end_it(self):
        self.hook.start_check()
        assert_that(self.hook, has_properties(is_running=True, is_acting=False, may_start=False))
        self.hook.end()
        assert_that(self.hook, has_properties(error="first", failure_count=1, may_start=True))

    def test_reset_keeps_the_error_and_begins_a_new_series_at_once(self):
        self.hook.wait(Clock().callLater(1, print))
        assert_that(self.hook.reset_backoff(), equal_to(True))
        assert_that(self.hook, has_properties(error="first", failure_count=0, may_start=True))
        self.fail_at(20.0, "second")
        assert_that(self.hook.failures, has_properties(consecutive=1, since=20.0))

    def test_reset_leaves_a_wait_that_is_no_backoff(self):
        self.hook.reset_backoff()
        self.hook.wait(Clock().callLater(1, print))
        assert_that(self.hook.reset_backoff(), equal_to(False))
        assert_that(self.hook.may_start, equal_to(False))
