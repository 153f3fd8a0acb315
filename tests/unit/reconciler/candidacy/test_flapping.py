"""Tests for the pure parts of `flip.reconciler.candidacy.damping`."""

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.candidacy.damping import (
    Contacts,
    FailureLevel,
    Flaps,
    wait_after_flaps,
    wait_after_votes,
)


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


class DoubtTests(SynchronousTestCase):
    """This node was unhealthy from 100 s to 101 s, and has heard nothing meanwhile."""

    def count_at_next_failure(self, now, *, last_ack):
        peers = frozenset({"peer"})
        unhealthy = FailureLevel(is_unhealthy=True)
        silence = Contacts(acks={"peer": 99}, records={"peer": 50})
        flaps = Flaps().after(unhealthy, 100, peers, silence)
        flaps = flaps.after(FailureLevel(), 101, peers, silence)
        return flaps.after(unhealthy, now, peers, silence._replace(acks={"peer": last_ack})).count

    def test_failure_counts_if_the_peer_answers_with_an_unchanged_record(self):
        assert_that(self.count_at_next_failure(110, last_ack=109), equal_to(1))

    def test_answer_may_precede_a_changed_record(self):
        assert_that(self.count_at_next_failure(102, last_ack=101.5), equal_to(0))

    def test_old_failure_is_forgotten(self):
        assert_that(self.count_at_next_failure(800, last_ack=799), equal_to(0))
