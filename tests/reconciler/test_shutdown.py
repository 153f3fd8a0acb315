"""Tests for `flip.reconciler.shutdown`."""

from __future__ import annotations

from collections.abc import Callable

from hamcrest import assert_that, contains_string, empty, equal_to, less_than
from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from flip.journal.journal import Held
from flip.reconciler.shutdown import LEAVE_MESSAGES, leave
from flip.wire.claims import Phase
from flip.wire.messages import Status
from tests.reconciler.case import ReconcilerTestCase

LIMIT = 17.0  # seconds that a stop may take with a `down` that survives its timeout and SIGKILL


class DepartureTests(ReconcilerTestCase):
    """R5: a graceful shutdown releases everything."""

    def leave(self) -> Deferred[bool]:
        membership = self.membership
        return Deferred.fromCoroutine(leave(self.clock, membership, self.reconciler))

    def seconds_until(self, left: Deferred[bool], act: Callable[[], None] = lambda: None) -> float:
        """Return the duration of the shutdown, calling `act` every 10 ms."""
        began = self.clock.seconds()
        while not left.called:
            assert_that(self.clock.seconds() - began, less_than(LIMIT))
            act()
            self.clock.advance(0.01)
        return self.clock.seconds() - began

    def status(self) -> Status:
        return Status(self.membership.own.record.status)

    def test_node_without_resources_announces_and_leaves_at_once(self) -> None:
        left = self.leave()
        assert_that(self.status(), equal_to(Status.LEAVING))
        assert_that(self.seconds_until(left), less_than(0.2))
        assert_that(self.successResultOf(left), equal_to(True))
        assert_that(
            [self.status(), self.membership.pushes], equal_to([Status.LEFT, LEAVE_MESSAGES])
        )

    def test_node_leaves_when_peers_have_taken_over(self) -> None:
        self.hold_own()
        left = self.leave()
        self.clock.advance(0)
        assert_that(self.hooks.take_started(), equal_to(["down a"]))
        self.clock.advance(1)
        assert_that([self.status(), self.claims()], equal_to([Status.LEAVING, {"a": "RELEASING"}]))
        self.hooks.succeed("a")
        self.clock.advance(0.05)
        assert_that([self.status(), self.claims()], equal_to([Status.LEAVING, {}]))
        self.peers.publish("flip1", {"ip": {"a": Phase.HELD, "b": Phase.HELD}})
        assert_that(self.seconds_until(left), less_than(0.2))
        assert_that(self.successResultOf(left), equal_to(True))
        assert_that(self.status(), equal_to(Status.LEFT))

    def test_node_leaves_after_a_second_if_no_peer_takes_over(self) -> None:
        self.hold_own()
        left = self.leave()
        self.clock.advance(0)
        self.hooks.succeed("a")
        assert_that(self.seconds_until(left), less_than(1.5))
        assert_that(self.successResultOf(left), equal_to(True))

    def test_last_node_does_not_wait(self) -> None:
        self.hold_own()
        for other in ("flip1", "flip2"):
            self.peers.publish(other, status=Status.LEFT)
        left = self.leave()
        self.clock.advance(0)
        self.hooks.succeed("a")
        assert_that(self.seconds_until(left), less_than(0.2))

    def test_hanging_down_keeps_claim_and_record_and_ends_in_time(self) -> None:
        """A node with a claim never publishes `left`."""
        self.hold_own()
        left = self.leave()
        with capturedLogs() as logs:
            self.seconds_until(left)
        assert_that(self.successResultOf(left), equal_to(False))
        assert_that([self.status(), self.membership.pushes], equal_to([Status.LEAVING, 0]))
        assert_that(self.claims(), equal_to({"a": "RELEASING"}))
        assert_that([held.datum for held in self.journal.held()], equal_to(["a"]))
        assert_that(formatEvent(logs[-1]), contains_string("ip: a"))

    def test_slow_release_of_an_orphan_is_awaited(self) -> None:
        self.build(left=(Held("old", "x", Phase.HELD, ("/hooks/down",), "{}", ("x",)),))
        left = self.leave()
        self.clock.pump([0, 9, 0.1])
        self.assertNoResult(left)
        self.succeed_all()
        self.seconds_until(left)
        assert_that(self.successResultOf(left), equal_to(True))

    def test_persistently_failing_down_fails_the_shutdown(self) -> None:
        self.hold_own()
        left = self.leave()

        def fail() -> None:
            if self.hooks.running:
                self.hooks.fail("a")

        self.seconds_until(left, fail)
        assert_that([self.successResultOf(left), self.status()], equal_to([False, Status.LEAVING]))

    def test_down_that_succeeds_on_retry_completes_the_shutdown(self) -> None:
        self.hold_own()
        left = self.leave()
        self.clock.advance(0)
        self.hooks.fail("a")
        self.clock.advance(0.5)
        self.hooks.succeed("a")
        self.seconds_until(left)
        assert_that([self.successResultOf(left), self.status()], equal_to([True, Status.LEFT]))

    def test_running_alive_is_awaited_and_undone(self) -> None:
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))
        left = self.leave()
        self.clock.advance(0)
        self.hooks.succeed("a")
        self.clock.advance(0)
        assert_that(self.hooks.take_started(), equal_to(["down a"]))
        self.hooks.succeed("a")
        self.seconds_until(left)
        assert_that(self.successResultOf(left), equal_to(True))

    def test_node_without_quorum_still_releases(self) -> None:
        self.hold_own()
        self.membership.become(has_quorum=False, ready=False)
        left = self.leave()
        self.clock.advance(0)
        assert_that(self.hooks.take_started(), equal_to(["down a"]))
        self.hooks.succeed("a")
        self.seconds_until(left)
        assert_that(self.successResultOf(left), equal_to(True))

    def test_leaving_node_acquires_nothing(self) -> None:
        self.hold_own()
        self.leave()
        self.clock.advance(0)
        self.peers.accuse("flip1", "me", "flip2")
        self.clock.advance(0.1)
        assert_that(self.hooks.take_started(), equal_to(["down a"]))

    def test_concurrent_shutdown_requests_both_succeed(self) -> None:
        self.hold_own()
        lefts = [self.leave(), self.leave()]
        self.clock.advance(0)
        self.hooks.succeed("a")
        for left in lefts:
            self.seconds_until(left)
        assert_that([self.successResultOf(left) for left in lefts], equal_to([True, True]))

    def test_no_timer_is_left_after_shutdown_and_stop(self) -> None:
        self.hold_own()
        left = self.leave()
        self.seconds_until(left)
        self.reconciler.stop()
        self.hooks.succeed("a")
        self.membership.become(has_quorum=False, ready=False)
        self.membership.find_down()
        self.peers.accuse("flip1", "me", "flip2")
        assert_that(self.clock.getDelayedCalls(), empty())
