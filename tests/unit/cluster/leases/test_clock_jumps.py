"""Tests for `ClockJumpDetector` in `flip.cluster.leases.lease_client`."""

from __future__ import annotations

from hamcrest import assert_that, close_to, equal_to
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.lease_client import ClockJumpDetector


class ClockJumpDetectorTests(SynchronousTestCase):
    """Divergence between the monotonic clock and the wall clock."""

    def setUp(self) -> None:
        self.monotonic, self.wall = 100.0, 1_000_000.0
        self.detector = ClockJumpDetector(lambda: self.monotonic, lambda: self.wall)

    def run_for(self, seconds: float, wall: float | None = None) -> float:
        self.monotonic += seconds
        self.wall += seconds if wall is None else wall
        return self.detector.check()

    def test_clocks_in_step_show_no_jump_over_any_interval(self) -> None:
        assert_that([self.run_for(0.1), self.run_for(86_400.0)], equal_to([0.0, 0.0]))

    def test_paused_monotonic_clock_is_detected_once(self) -> None:
        assert_that(self.run_for(0.2, wall=60.2), close_to(60, 1e-6))
        assert_that(self.run_for(0.2), equal_to(0.0))

    def test_wall_clock_set_back_is_detected(self) -> None:
        assert_that(self.run_for(1.0, wall=-2.0), close_to(-3, 1e-6))

    def test_small_corrections_do_not_add_up_to_a_jump(self) -> None:
        for _ in range(10):
            assert_that(self.run_for(1.0, wall=1.49), equal_to(0.0))
