"""Tests for `flip.cluster.membership.health`: poor local health stretches timeouts (Lifeguard)."""

from __future__ import annotations

from hamcrest import assert_that, equal_to

from flip.cluster.membership.health import CALM, LONGEST_CALM, LocalHealth
from tests.unit.cluster.membership.samples import ClockTestCase


class HealthTests(ClockTestCase):
    """A score from 0 to 3."""

    def setUp(self) -> None:
        super().setUp()
        self.health = LocalHealth(self.clock.seconds)

    def test_timeouts_are_not_stretched_initially(self) -> None:
        assert_that(self.health.multiplier, equal_to(1))

    def test_timeouts_are_stretched_at_most_fourfold(self) -> None:
        for _ in range(10):
            self.health.worsen("a test")
        assert_that((self.health.score, self.health.multiplier), equal_to((3, 4)))

    def test_successful_probes_reduce_the_stretch_to_one(self) -> None:
        self.health.worsen("a test")
        self.health.worsen("a test")
        self.health.improve()
        assert_that(self.health.multiplier, equal_to(2))
        for _ in range(5):
            self.health.improve()
        assert_that(self.health.multiplier, equal_to(1))

    def test_acks_do_not_restore_health_shortly_after_lag(self) -> None:
        self.health.late(0.5)
        self.clock.advance(CALM / 2)
        self.health.improve()
        assert_that(self.health.score, equal_to(1))
        self.clock.advance(CALM / 2)
        self.health.improve()
        assert_that(self.health.score, equal_to(0))

    def test_repeated_lag_lengthens_the_recovery_period(self) -> None:
        for _ in range(10):
            self.health.late(0.5)
            self.clock.advance(CALM / 2)
        self.clock.advance(LONGEST_CALM - CALM)
        assert_that(self.health.keeps_up, equal_to(False))
        self.clock.advance(CALM / 2)
        assert_that(self.health.keeps_up, equal_to(True))
        self.clock.advance(LONGEST_CALM)
        self.health.late(0.5)
        self.clock.advance(CALM)
        assert_that(self.health.keeps_up, equal_to(True))
