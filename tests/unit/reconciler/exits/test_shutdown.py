"""Tests for `flip.reconciler.exits.shutdown`."""

from __future__ import annotations

from collections.abc import Callable

from hamcrest import assert_that, contains_string, empty, equal_to, less_than
from twisted.internet.defer import Deferred
from twisted.logger import capturedLogs, formatEvent

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Status
from flip.reconciler.exits.shutdown import LEAVE_MESSAGES, Shutdown
from tests.support.configuration import config, system
from tests.unit.reconciler.case import ReconcilerTestCase
from tests.unit.reconciler.fakes import HOOKS

LIMIT = 17.0  # seconds that a stop may take with a `down` that survives its timeout and SIGKILL
EXCLUSIVE = {"exclusive": True, "lease": 6.0, "voters": ("flip1", "flip2")}


class DepartureTests(ReconcilerTestCase):
    """R5: a graceful shutdown releases everything."""

    def leave(self) -> Deferred[bool]:
        self.shutdown = Shutdown(self.clock, self.membership, self.reconciler)
        return Deferred.fromCoroutine(self.shutdown.leave())

    def switch(self, **settings) -> None:
        changed = config(system(**settings))
        self.reconciler.switch(*self.reconciler.prepare(changed, {"ip": HOOKS}), lambda: None)

    def after(self, seconds: float) -> Callable[[], bool]:
        end = self.clock.seconds() + seconds
        return lambda: self.clock.seconds() >= end

    def keep_failing(self, datum: str, done: Callable[[], bool]) -> None:
        """Let each hook of one data point fail and all others succeed, until `done` is true."""
        while not done():
            for _, running in list(self.hooks.running):
                (self.hooks.fail if running == datum else self.hooks.succeed)(running)
            self.clock.advance(0.05)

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

    def test_data_point_added_during_the_shutdown_is_not_claimed(self) -> None:
        """A node that stays would claim it as unsure, and clean it up."""
        self.build(data="a", **EXCLUSIVE)
        left = self.leave()
        self.switch(data="ad", **EXCLUSIVE)
        assert_that((self.wait(), self.claims()), equal_to((["down a"], {"a": "RELEASING"})))
        self.seconds_until(left, self.succeed_all)
        assert_that(self.successResultOf(left), equal_to(True))

    def test_release_that_gets_more_time_during_the_handover_is_awaited(self) -> None:
        """The node had given up on `a`, and was only waiting for a peer to acquire `d`."""
        self.build(data="abcd")
        self.act()
        self.succeed_all()
        left = self.leave()
        self.clock.advance(0)
        self.hooks.succeed("d")
        self.keep_failing("a", lambda: not self.shutdown.awaited)
        self.clock.advance(0.1)
        self.switch(data="abcd", hook_timeout=60.0)
        self.keep_failing("a", self.after(LIMIT))
        self.assertNoResult(left)
        self.seconds_until(left, self.succeed_all)
        assert_that(self.successResultOf(left), equal_to(True))

    def test_failing_orphan_is_given_up_unless_its_system_is_exclusive(self) -> None:
        """Peers would acquire an exclusive resource once the node's lease had expired."""
        orphan = Held("ip", "x", Phase.HELD, ("/hooks/down",), "{}", ("x",))
        for settings, exits in (({}, True), (EXCLUSIVE, False)):
            self.build(left=(orphan,), **settings)
            left = self.leave()
            self.keep_failing("x", self.after(2 * LIMIT))
            assert_that(left.called, equal_to(exits), str(settings))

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
        lefts = [
            self.leave(),
            Deferred.fromCoroutine(Shutdown(self.clock, self.membership, self.reconciler).leave()),
        ]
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
