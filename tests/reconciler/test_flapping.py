"""Tests for the flapping penalty in `flip.reconciler.candidacy.eligibility`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.reconciler.candidacy.damping import wait_after_votes as penalty


class PenaltyTests(SynchronousTestCase):
    """R8: the duration of a flapping node's exclusion."""

    def test_penalty_doubles_from_the_second_failure_up_to_a_minute(self) -> None:
        seconds = [penalty(downs) for downs in range(12)]
        assert_that(seconds, equal_to([0, 0, 1, 2, 4, 8, 16, 32, 60, 60, 60, 60]))

    def test_penalty_does_not_overflow(self) -> None:
        assert_that(penalty(100_000), equal_to(60))
