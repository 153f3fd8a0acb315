"""Tests for `flip.cluster.membership.rounds`."""

import random

from hamcrest import assert_that, empty, equal_to, is_, none

from flip.cluster.membership.probe import PROMPT, TRIES
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.rounds import PassiveMonitor
from tests.unit.cluster.membership.samples import ClockTestCase, roster

INTERVAL, TIMEOUT = 1.0, 1.5


class PassiveMonitorTests(ClockTestCase):
    """A node whose predecessor b is reachable and has been sent a challenge."""

    def setUp(self):
        super().setUp()
        self.tracker = QuorumTracker(roster(), TIMEOUT, self.clock.seconds)
        self.tracker.acked("b", self.clock.seconds())
        self.overdue, self.unanswered = [], []
        self.monitor = PassiveMonitor(
            self.clock,
            random.Random(1),
            self.tracker,
            overdue=self.overdue.append,
            unanswered=self.unanswered.append,
        )
        self.addCleanup(self.monitor.stop)
        self.ping(0, 0)

    def ping(self, after=INTERVAL, response=None):
        self.clock.advance(after)
        response = self.challenge if response is None else response
        self.challenge = self.monitor.pinged("b", response, INTERVAL, TIMEOUT)

    def test_response_proves_liveness_as_of_the_challenge(self):
        self.ping()
        sent = self.clock.seconds()
        self.ping()
        assert_that(self.monitor.peer, equal_to("b"))
        assert_that(self.tracker.last_direct_ack["b"], equal_to(sent))
        assert_that(self.overdue + self.unanswered, empty())

    def test_late_ping_is_reported_as_overdue(self):
        self.ping()
        self.clock.advance(INTERVAL + 1.01 * TIMEOUT / PROMPT)
        assert_that(self.overdue, equal_to(["b"]))
        assert_that(self.monitor.peer, is_(none()))

    def test_wait_continues_with_the_interval_of_a_new_configuration(self):
        self.ping()
        self.clock.advance(INTERVAL / 4)
        self.monitor.switch("b", INTERVAL / 2, TIMEOUT)
        self.clock.advance(INTERVAL / 4)
        assert_that(self.monitor.peer, equal_to("b"))
        self.clock.advance(1.01 * TIMEOUT / PROMPT)
        assert_that(self.overdue, equal_to(["b"]))

    def test_wait_ends_if_a_new_configuration_has_a_different_predecessor(self):
        self.ping()
        self.monitor.switch("c", INTERVAL, TIMEOUT)
        assert_that(self.monitor.peer, is_(none()))
        self.clock.advance(2 * INTERVAL)
        assert_that(self.overdue, empty())

    def test_peer_without_challenge_support_is_not_monitored(self):
        self.ping(response=0)
        assert_that(self.monitor.peer, is_(none()))
        assert_that(self.overdue + self.unanswered, empty())

    def test_response_to_an_earlier_challenge_counts_as_unanswered(self):
        earlier = self.challenge
        self.ping()
        self.ping(response=earlier)
        assert_that(self.unanswered, equal_to(["b"]))
        assert_that(self.monitor.peer, is_(none()))

    def test_response_after_the_timeout_does_not_start_monitoring(self):
        self.ping(INTERVAL + TIMEOUT + 0.1)
        assert_that(self.monitor.peer, is_(none()))

    def test_failed_probe_outweighs_a_response(self):
        self.tracker.missed("b", self.clock.seconds())
        self.ping()
        assert_that(self.tracker.reachable["b"], is_(False))

    def test_tolerance_adapts_to_jitter(self):
        for number in range(60):
            if number == 40:
                self.overdue.clear()
            self.ping(INTERVAL + 0.05 * (-1) ** number)
        assert_that(self.overdue, empty())

    def test_tolerance_is_bounded(self):
        for _ in range(100):
            self.ping(INTERVAL / 10)
        self.clock.advance(INTERVAL + 1.01 * TIMEOUT / TRIES)
        assert_that(self.overdue, equal_to(["b"]))
