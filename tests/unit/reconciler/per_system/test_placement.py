"""Tests for `flip.reconciler.per_system.placement`."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from hamcrest import assert_that, empty, equal_to, has_entries, has_length, string_contains_in_order
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.messages import Status
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_queue import PassScheduler
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.placement import SystemPlacement
from tests.support.configuration import config, system
from tests.unit.reconciler.fakes import HOOKS, FakePeers, open_journal, roster_of

DELAY = 0.05


class PlacementTestCase(SynchronousTestCase):
    """The placement of one system, on the node "me" of three."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.placements: list[dict[str, str]] = []
        self.build()

    def build(self, **settings: Any) -> None:
        described: dict[str, Any] = {"data": "abc", "delay": DELAY} | settings
        self.config = config(system(**described))
        roster = roster_of(self.config)
        self.peers = FakePeers(self.config, roster)
        cluster_view = ClusterView(self.config, roster, dict.fromkeys(roster.others, True))
        journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(journal.close)
        self.resource_table = ResourceTable("me", self.config.systems["ip"], HOOKS, journal)
        scheduler = PassScheduler(self.clock, self.run_pass)
        self.placement = SystemPlacement(
            self.config, self.resource_table, self.clock, scheduler, cluster_view
        )

        def learn(change: Change) -> None:
            cluster_view.learn(change)
            self.run_pass()

        roster.subscribe(learn)
        self.peers.publish("flip1")
        self.peers.publish("flip2")
        self.placements.clear()

    def run_pass(self) -> None:
        """Update the placement and record it if it is new."""
        before = self.placement.owners
        changed = self.placement.update()
        owners = self.placement.owners
        assert changed or owners == before
        if owners is not before:
            self.placements.append(owners)

    def latest(self) -> dict[str, str]:
        return self.placements[-1]


class TimingTests(PlacementTestCase):
    """`delay` batches starts and returns; failures do not wait."""

    def test_initial_placement_is_computed_without_delay(self) -> None:
        self.placement.update()
        owners = {"a": "me", "b": "flip1", "c": "flip2"}
        assert_that(self.placement.owners, equal_to(owners))
        assert_that(self.placements, empty())

    def test_down_peer_loses_its_data_points_at_once(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        assert_that(self.placements, has_length(1))
        assert_that(sorted(self.latest().values()), equal_to(["flip2", "me", "me"]))
        assert_that(self.placement.wanted, equal_to(frozenset("ab")))

    def test_unhealthy_peer_loses_its_data_points_at_once(self) -> None:
        self.peers.publish("flip1", ineligible=("ip",), state=EligibilityState.UNFIT)
        assert_that(self.latest(), has_entries(b="me"))

    def test_drained_peer_loses_its_data_points_after_the_delay(self) -> None:
        self.peers.publish("flip1", ineligible=("ip",), state=EligibilityState.DRAINED)
        assert_that(self.placements, empty())
        self.clock.advance(DELAY)
        assert_that(self.latest(), has_entries(b="me"))

    def test_leaving_peer_loses_its_data_points_at_once(self) -> None:
        self.peers.publish("flip1", status=Status.LEAVING)
        assert_that(self.latest(), has_entries(b="me"))

    def test_returns_within_the_delay_cause_one_placement(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.peers.accuse("flip2", "me", "flip1")
        self.placements.clear()
        self.peers.publish("flip1", incarnation=2)
        self.clock.advance(DELAY - 0.01)
        self.peers.publish("flip2", incarnation=2)
        assert_that(self.placements, empty())
        self.clock.advance(0.01)
        assert_that(self.latest(), equal_to({"a": "me", "b": "flip1", "c": "flip2"}))
        assert_that([len(self.placements), self.clock.getDelayedCalls()], equal_to([1, []]))

    def test_return_and_failure_within_the_delay_change_nothing(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.placements.clear()
        self.peers.publish("flip1", incarnation=2)
        self.peers.accuse("flip1", "me", "flip2", incarnation=2)
        self.clock.advance(1)
        assert_that([self.placements, self.clock.getDelayedCalls()], equal_to([[], []]))

    def test_failover_neither_waits_for_nor_uses_a_returning_peer(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.peers.publish("flip1", incarnation=2)
        self.peers.accuse("flip2", "me", "flip1")
        assert_that(self.latest(), equal_to({"a": "me", "b": "me", "c": "me"}))
        self.clock.advance(DELAY)
        assert_that(self.latest(), equal_to({"a": "me", "b": "flip1", "c": "me"}))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_stop_cancels_a_pending_placement(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.peers.publish("flip1", incarnation=2)
        self.placement.stop()
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_replicated_system_wants_every_data_point(self) -> None:
        self.build(type="replicate")
        self.peers.accuse("flip1", "me", "flip2")
        self.clock.advance(DELAY)
        assert_that(self.placement.owners, empty())
        assert_that(self.placement.wanted, equal_to(frozenset("abc")))


class StayTests(PlacementTestCase):
    """No server is healthy, and resources stay with their current owners."""

    def all_unfit(self) -> None:
        self.placement.update()
        for id, claims in (("flip1", {"a": Phase.HELD}), ("flip2", {}), ("me", {})):
            unfit = {"ineligible": ("ip",), "state": EligibilityState.UNFIT}
            self.peers.publish(id, {"ip": claims}, **unfit)  # type: ignore[arg-type]

    def test_held_resources_stay_and_the_rest_get_default_owners(self) -> None:
        self.all_unfit()
        assert_that(self.placement.owners, equal_to({"a": "flip1", "b": "flip1", "c": "flip2"}))

    def test_own_claims_count_at_once(self) -> None:
        self.all_unfit()
        self.resource_table.claim("c", Holding(), Phase.TAKING)
        self.placement.update()
        assert_that(self.placement.owners, has_entries(c="me"))

    def test_simultaneous_recovery_restores_the_default_placement(self) -> None:
        """The set of candidates is the same before and after."""
        self.all_unfit()
        stalled = self.patch(self, "run_pass", lambda: None)  # simulates a stall
        for id in ("flip1", "flip2", "me"):
            self.peers.publish(id, hidden=True)
        stalled.restore()
        self.run_pass()
        self.clock.advance(DELAY)
        assert_that(self.placement.owners, equal_to({"a": "me", "b": "flip1", "c": "flip2"}))


class ReportTests(PlacementTestCase):
    """The log lines for a new placement."""

    def moves(self, data: int) -> list[str]:
        self.build(data=[str(number) for number in range(data)])
        with capturedLogs() as logs:
            self.peers.accuse("flip1", "me", "flip2")
        return [formatEvent(event) for event in logs]

    def test_each_move_is_logged_with_both_owners(self) -> None:
        assert_that(
            self.moves(6),
            equal_to(
                [
                    "ip: 1 is assigned to flip2 (previously flip1)",
                    "ip: 4 is assigned to me (previously flip1)",
                ]
            ),
        )

    def test_twenty_moves_get_a_line_each(self) -> None:
        assert_that(self.moves(60), has_length(20))

    def test_more_than_twenty_moves_get_one_summary(self) -> None:
        (line,) = self.moves(63)
        ways = "11 from flip1 to me, 10 from flip1 to flip2"
        assert_that(line, equal_to(f"ip: 21 of 63 data points move: {ways}"))

    def test_data_point_without_an_owner_is_logged(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.peers.accuse("flip2", "me", "flip1")
        with capturedLogs() as logs:
            self.peers.accuse("me", "flip1", "flip2", incarnation=0)
        lines = [formatEvent(event) for event in logs]
        assert_that(lines[0], string_contains_in_order("ip: a ", "no node", " me"))
        assert_that([len(lines), self.latest()], equal_to([3, {}]))
