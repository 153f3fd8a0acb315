"""Tests for the waits of `flip.reconciler.candidacy.damping`."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.candidacy.damping import wait_after_flaps, wait_after_votes


class WaitTests(SynchronousTestCase):
    """R8: how long a flapping node waits for failback."""

    def test_wait_after_votes_doubles_from_the_second_failure_up_to_a_minute(self):
        seconds = [wait_after_votes(downs) for downs in range(12)]
        assert_that(seconds, equal_to([0, 0, 1, 2, 4, 8, 16, 32, 60, 60, 60, 60]))

    def test_wait_after_flaps_doubles_from_the_second_failure_up_to_ten_minutes(self):
        seconds = [wait_after_flaps(count) for count in range(10)]
        assert_that(seconds, equal_to([0, 0, 10, 20, 40, 80, 160, 320, 600, 600]))

    def test_waits_do_not_overflow(self):
        assert_that([wait_after_votes(100_000), wait_after_flaps(100_000)], equal_to([60, 600]))
