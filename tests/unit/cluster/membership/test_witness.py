"""Tests for `flip.cluster.membership.witness`: when a witness counts as reachable."""

from __future__ import annotations

import random

from hamcrest import assert_that, contains_string, empty, equal_to, greater_than, has_length
from twisted.logger import capturedLogs, formatEvent

from flip.cluster.membership.witness import PAUSE, Witnesses
from tests.unit.cluster.membership.echoes import FakeEcho
from tests.unit.cluster.membership.samples import ClockTestCase

INTERVAL, TIMEOUT = 0.5, 3.0
ONE, TWO = "10.0.0.253", "10.0.0.254"


class WitnessTests(ClockTestCase):
    """Two addresses; the clock begins at 1000."""

    def setUp(self) -> None:
        super().setUp()
        self.echo = FakeEcho()
        self.changes: list[bool] = []
        self.witness = Witnesses(
            self.clock,
            random.Random(1),
            self.echo,
            (ONE, TWO),
            INTERVAL,
            TIMEOUT,
            lambda: self.changes.append(self.witness.reached()),
        )
        self.witness.start()
        self.addCleanup(self.witness.stop)

    def answer(self, address: str = ONE) -> None:
        """Answer the latest ping to an address."""
        found = [asked for asked in self.echo.asked if asked[0] == address]
        self.echo.answer(*found[-1])

    def test_all_witnesses_are_pinged_every_interval_with_fresh_nonces(self) -> None:
        assert_that([address for address, _ in self.echo.asked], equal_to([ONE, TWO]))
        self.run_for(3 * INTERVAL + 0.1)
        assert_that(self.echo.asked, has_length(8))
        assert_that({nonce for _, nonce in self.echo.asked}, has_length(8))
        assert_that(max(nonce for _, nonce in self.echo.asked), greater_than(2**60))

    def test_reply_from_any_witness_is_enough(self) -> None:
        assert_that(self.witness.reached(), equal_to(False))
        self.answer(TWO)
        assert_that([self.witness.reached(), self.changes], equal_to([True, [True]]))

    def test_witness_is_reachable_until_the_timeout_after_its_last_reply(self) -> None:
        self.answer()
        self.run_for(TIMEOUT - 0.1)
        assert_that(self.witness.reached(), equal_to(True))
        self.run_for(0.2 + INTERVAL)
        assert_that(self.witness.reached(), equal_to(False))
        assert_that(self.changes, equal_to([True, False]))

    def test_reply_is_dated_by_its_request(self) -> None:
        """A reply that waited in the socket proves nothing about the present."""
        asked = self.echo.asked[0]
        self.clock.advance(2 * TIMEOUT)  # this process stalled
        self.echo.answer(*asked)
        assert_that(self.witness.reached(), equal_to(False))
        self.answer()
        assert_that(self.witness.reached(), equal_to(True))

    def test_reached_since_counts_only_later_pings(self) -> None:
        self.answer()
        assert_that(self.witness.reached(since=1000.0), equal_to(True))
        assert_that(self.witness.reached(since=1000.1), equal_to(False))

    def test_reply_with_the_wrong_source_or_a_wrong_or_used_nonce_is_ignored(self) -> None:
        nonce = self.echo.asked[0][1]
        self.echo.answer(TWO, nonce)
        self.echo.answer(ONE, nonce ^ 1)
        self.echo.answer("192.0.2.1", nonce)
        assert_that([self.witness.reached(), self.witness.last], equal_to([False, {}]))
        self.echo.answer(ONE, nonce)
        self.run_for(TIMEOUT + INTERVAL)
        self.echo.answer(ONE, nonce)
        assert_that(self.witness.reached(), equal_to(False))

    def test_extra_pings_are_rate_limited(self) -> None:
        asked = len(self.echo.asked)
        self.run_for(0.1)
        for _ in range(50):
            self.witness.ask()
        assert_that(self.echo.asked, has_length(asked + 2))
        self.run_for(PAUSE + 0.01)
        self.witness.ask()
        assert_that(self.echo.asked, has_length(asked + 4))

    def test_unanswered_pings_are_forgotten(self) -> None:
        self.run_for(20 * TIMEOUT)
        asked = self.echo.asked[: -2 * round(TIMEOUT / INTERVAL) - 4]
        for address, nonce in asked:
            self.echo.answer(address, nonce)
        assert_that(self.witness.last, empty())

    def test_outage_with_its_cause_and_recovery_are_each_logged_once(self) -> None:
        self.echo.trouble = f"{ONE}: Network is unreachable"
        with capturedLogs() as logs:
            self.run_for(TIMEOUT - 0.1)
            assert_that([self.witness.missing, logs], equal_to([False, []]))
            self.run_for(10)
            assert_that(self.witness.missing, equal_to(True))
            self.answer()
        lines = [formatEvent(event) for event in logs]
        assert_that(lines, has_length(2))
        assert_that(lines[0], contains_string("Network is unreachable"))
        assert_that(lines[1], equal_to(f"witness {ONE} is reachable"))

    def test_one_lost_ping_is_harmless_with_the_shortest_timeout(self) -> None:
        echo = FakeEcho()
        witness = Witnesses(self.clock, random.Random(1), echo, (ONE,), 1.0, 2.0, lambda: None)
        witness.start()
        self.addCleanup(witness.stop)
        lost = 2
        for _ in range(200):
            if len(echo.asked) != lost:
                echo.answer(*echo.asked[-1])
            self.clock.advance(0.03)
            assert_that(witness.reached(), equal_to(True))

    def test_loss_of_one_of_two_witnesses_is_logged_once(self) -> None:
        self.answer(TWO)
        with capturedLogs() as logs:
            for _ in range(50):
                self.answer(ONE)
                self.run_for(INTERVAL)
        assert_that([event["address"] for event in logs], equal_to([TWO]))

    def test_no_pings_are_sent_after_stop(self) -> None:
        self.witness.stop()
        asked = len(self.echo.asked)
        self.run_for(5)
        self.witness.ask()
        assert_that([len(self.echo.asked), self.echo.stopped], equal_to([asked, True]))
