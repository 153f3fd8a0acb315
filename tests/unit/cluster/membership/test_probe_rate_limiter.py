"""Tests for `ProbeRateLimiter` in `flip.cluster.membership.triggered_probes`."""

from __future__ import annotations

from hamcrest import (
    assert_that,
    contains_exactly,
    empty,
    equal_to,
    greater_than,
    has_length,
    less_than,
)

from flip.cluster.membership.triggered_probes import BURST, RATE, RISE, SLOWEST, ProbeRateLimiter
from tests.unit.cluster.membership.samples import ClockTestCase


def named(count: int) -> list[str]:
    return [f"n{number:04d}" for number in range(count)]


class ProbeRateLimiterTests(ClockTestCase):
    """A rate-limited queue of probes."""

    def setUp(self) -> None:
        super().setUp()
        self.started: list[str] = []
        self.free: set[str] = set()
        self.limiter = ProbeRateLimiter(self.clock, self.start)
        self.addCleanup(self.limiter.stop)

    def start(self, member: str) -> bool:
        self.started.append(member)
        return member not in self.free

    def test_one_burst_starts_immediately(self) -> None:
        self.limiter.add(named(BURST))
        assert_that(self.started, equal_to(named(BURST)))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_probes_beyond_a_burst_start_in_order_at_the_rate(self) -> None:
        self.limiter.add(named(1000))
        assert_that(self.started, has_length(BURST))
        self.run_for(1.0)
        assert_that(len(self.started) - BURST, less_than(RATE + BURST))
        self.run_for(5.0)
        assert_that(self.started, equal_to(named(1000)))

    def test_queued_member_is_not_queued_again_and_keeps_its_place(self) -> None:
        self.limiter.add(named(BURST + 2))
        self.limiter.add(reversed(named(BURST + 2)[BURST:]))
        self.run_for(1)
        assert_that(self.started[BURST:], contains_exactly(*named(BURST + 2)[BURST:]))

    def test_unneeded_probes_consume_no_tokens(self) -> None:
        self.free = set(named(100))
        self.limiter.add(named(100 + BURST))
        assert_that(self.started, has_length(100 + BURST))

    def test_idle_time_earns_at_most_one_burst(self) -> None:
        self.run_for(60, 1.0)
        self.limiter.add(named(10 * BURST))
        assert_that(self.started, has_length(BURST))

    def test_probes_added_by_a_starting_probe_are_rate_limited(self) -> None:

        def start(member: str) -> bool:
            self.started.append(member)
            limiter.add((f"{member}'",))
            return True

        limiter = ProbeRateLimiter(self.clock, start)
        self.addCleanup(limiter.stop)
        limiter.add(("n",))
        assert_that(self.started, has_length(BURST))

    def test_lag_halves_the_rate_down_to_a_minimum(self) -> None:
        self.limiter.slow_down()
        self.limiter.add(named(100))
        assert_that(self.started, has_length(BURST // 2))
        for _ in range(20):
            self.limiter.slow_down()
        self.run_for(0.9 / SLOWEST)
        assert_that(self.started, has_length(BURST // 2))
        self.run_for(2.0)
        assert_that(len(self.started), greater_than(BURST // 2))

    def test_rate_recovers_when_lag_ends(self) -> None:
        for _ in range(20):
            self.limiter.slow_down()
        self.run_for(RATE / RISE, 1.0)
        self.limiter.add(named(100))
        assert_that(self.started, has_length(BURST))

    def test_take_uses_the_same_tokens_as_the_queue(self) -> None:
        assert_that(
            [self.limiter.take() for _ in range(BURST + 1)], equal_to([True] * BURST + [False])
        )
        self.limiter.add(named(1))
        assert_that(self.started, empty())

    def test_no_probe_starts_after_stop(self) -> None:
        self.limiter.add(named(1000))
        self.limiter.stop()
        self.run_for(1)
        assert_that(self.started, has_length(BURST))

    def test_queue_resumes_at_the_next_add_after_an_exception(self) -> None:

        def start(member: str) -> bool:
            if member == "n0000":
                raise ZeroDivisionError
            return self.start(member)

        limiter = ProbeRateLimiter(self.clock, start)
        self.addCleanup(limiter.stop)
        with self.assertRaises(ZeroDivisionError):
            limiter.add(named(3))
        limiter.add(("other",))
        assert_that(self.started, equal_to(["n0001", "n0002", "other"]))
