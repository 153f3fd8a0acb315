"""Tests for `flip.reconciler.reannouncer`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to, has_item

from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import Status
from tests.support.configuration import config
from tests.support.matchers import not_
from tests.unit.reconciler.case import DELAY, ReconcilerTestCase
from tests.unit.reconciler.fakes import HOOKS


class ReannouncerTests(ReconcilerTestCase):
    """R6: after a conflict, the remaining owner re-announces the resource."""

    def setUp(self) -> None:
        super().setUp()
        self.hold_own()

    def test_winner_announces_at_once_and_after_the_rival_releases(self) -> None:
        self.peers.publish("flip2", {"ip": {"a": Phase.HELD}})
        assert_that(self.wait(), equal_to(["alive a"]))
        self.succeed_all()
        self.peers.publish("flip2", {"ip": {"a": Phase.RELEASING}})
        assert_that(self.wait(), empty())
        self.peers.publish("flip2")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_removal_of_a_rival_server_triggers_an_announcement(self) -> None:
        """A removed server can no longer report its release."""
        self.peers.publish("flip2", {"ip": {"a": Phase.HELD}})
        self.wait()
        self.succeed_all()
        self.hooks.take_started()
        after = config(*self.config.systems.values(), servers=("me", "flip1"))
        self.membership.roster.switch(after.servers, after.quorum, {})
        self.reconciler.switch(after, {"ip": HOOKS}, lambda: None)
        assert_that(self.wait(), has_item("alive a"))

    def test_release_during_an_announcement_triggers_another(self) -> None:
        self.peers.publish("flip2", {"ip": {"a": Phase.HELD}})
        self.wait()
        self.peers.publish("flip2")
        self.wait()
        self.hooks.succeed("a")
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_loser_releases_and_notifies_the_winner(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.wait()
        self.succeed_all()
        self.hooks.take_started()
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}}, incarnation=2)
        assert_that(self.wait(DELAY), equal_to(["down b"]))
        self.membership.concerned.clear()
        self.succeed_all()
        assert_that(self.membership.concerned, equal_to(["flip1"]))

    def test_returning_peer_with_its_old_claims_triggers_an_announcement(self) -> None:
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.peers.accuse("flip1", "me", "flip2")
        assert_that(self.wait(), equal_to(["alive b"]))
        self.succeed_all()
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}}, incarnation=2, ineligible=("ip",))
        assert_that(self.wait(), equal_to(["alive b"]))

    def test_node_announces_after_regaining_quorum(self) -> None:
        self.membership.become(has_quorum=False, ready=False)
        assert_that(self.wait(3), empty())
        self.act()
        assert_that(self.hooks.take_started(), equal_to(["alive a"]))

    def test_node_announces_after_being_voted_down(self) -> None:
        self.membership.find_down()
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_planned_handover_runs_alive_only_once(self) -> None:
        self.peers.publish("flip1", {"ip": {"b": Phase.HELD}})
        self.peers.publish("flip1", {"ip": {"b": Phase.RELEASING}}, status=Status.LEAVING)
        assert_that(self.wait(), empty())
        self.peers.publish("flip1", status=Status.LEAVING)
        assert_that(self.wait(), equal_to(["alive b"]))
        self.peers.publish("flip1", status=Status.LEFT)
        self.succeed_all()
        assert_that(self.wait(), empty())


class MissedRecordTests(ReconcilerTestCase):
    """A peer may have acquired and released this node's resource in records that were missed."""

    def setUp(self) -> None:
        """Let flip1 send its last ack before this node acquires "a"."""
        super().setUp()
        self.membership.quorum_tracker.acked("flip1", self.clock.seconds())
        self.clock.advance(0.5)
        self.hold_own()

    def vote_down_peer(self) -> None:
        self.peers.accuse("flip1", "me", "flip2")
        self.wait()
        self.succeed_all()
        self.hooks.take_started()

    def test_missed_records_of_a_silent_peer_trigger_an_announcement(self) -> None:
        """Neighbours may still send to that peer, although it no longer claims anything."""
        self.clock.advance(5)
        self.peers.publish("flip1", unheard=2)
        assert_that(self.wait(), equal_to(["alive a"]))

    def test_missed_records_of_a_down_peer_trigger_an_announcement(self) -> None:
        self.vote_down_peer()
        self.peers.publish("flip1", incarnation=2, unheard=2)
        assert_that(self.wait(DELAY), has_item("alive a"))

    def test_resource_that_fails_back_is_not_announced(self) -> None:
        self.vote_down_peer()
        self.peers.publish("flip1", incarnation=2, unheard=2)
        assert_that([step for step in self.wait(DELAY) if "b" in step], equal_to(["down b"]))

    def test_one_missed_record_triggers_nothing(self) -> None:
        """An acquisition and a release take three records."""
        self.clock.advance(5)
        self.peers.publish("flip1", unheard=1)
        assert_that(self.wait(), empty())

    def test_reordered_records_of_a_responsive_peer_trigger_nothing(self) -> None:
        self.peers.publish("flip1", unheard=2)
        assert_that(self.wait(), empty())

    def test_peer_that_knew_of_the_claim_triggers_nothing(self) -> None:
        self.clock.advance(1)
        self.membership.quorum_tracker.acked("flip1", self.clock.seconds())
        self.clock.advance(5)
        self.peers.publish("flip1", unheard=2)
        assert_that(self.wait(), empty())

    def test_restarted_peer_triggers_nothing(self) -> None:
        """The peer claims everything that it may have held, so its releases are visible."""
        self.vote_down_peer()
        self.peers.publish("flip1", incarnation=2, boot=2, unheard=2)
        assert_that(self.wait(DELAY), not_(has_item("alive a")))
