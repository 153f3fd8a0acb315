"""Tests for `flip.monitoring.movement.moves` and `flip.monitoring.movement.move_causes`."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import Event, Held
from flip.cluster.membership.member import Claims
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.messages import Status
from flip.config import Config
from flip.monitoring.movement.moves import LATE, PAUSE, MoveTracker
from flip.reconciler.cluster.cluster_view import ClusterView
from tests.support import phrases
from tests.support.configuration import config, system
from tests.unit.reconciler.fakes import FakeMembership, FakePeers, open_journal

HELD, TAKING, RELEASING = Phase.HELD, Phase.TAKING, Phase.RELEASING


def ip(phase: Phase = HELD, data: str = "a") -> Claims:
    """Return claims for these data points of the system "ip"."""
    return {"ip": dict.fromkeys(data, phase)}


class MovesCase(SynchronousTestCase):
    """The node "me" and its peers: flip1 holds data point a, and flip2 holds nothing."""

    data = "abc"

    def setUp(self) -> None:
        self.clock = Clock()
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.reasons: dict[str, str] = {}
        self.begin(config(system(data=self.data), system("all", "ab", type="replicate")))
        self.others.publish("flip1", ip())
        self.others.publish("flip2")
        self.summaries()

    def begin(self, config: Config) -> None:
        """Start the node."""
        self.config, self.membership = config, FakeMembership(config)
        self.membership.has_quorum = True
        roster = self.membership.roster
        view = ClusterView(config, roster, {})
        roster.subscribe(view.learn)
        self.others = FakePeers(config, roster)
        self.moves = MoveTracker(
            config,
            self.clock,
            self.membership,
            self.journal,
            view.claimants,
            self.reasons.get,
        )
        self.moves.start()

    def events(self) -> list[Event]:
        """Return the events since the last call."""
        events = self.journal.events_after(getattr(self, "last", 0), 99)
        self.last = self.journal.newest_event
        return events

    def summaries(self) -> list[tuple[Any, ...]]:
        """Return the kind, data, source, target and reason of each new event."""
        return [
            (event.kind, "".join(one.data), one.source, one.target, one.reason)
            for event in self.events()
            for one in (event.about,)
        ]


class MovesTests(MovesCase):
    """Each move is one event."""

    def test_release_that_is_read_after_a_stall_gives_no_figure(self) -> None:
        self.clock.advance(10)
        self.membership.lag_monitor.is_late = True
        self.others.publish("flip1")
        self.others.publish("flip2", ip())
        assert_that([event.about.unserved for event in self.events()], equal_to([None]))

    def test_failover_event_names_the_voters_and_the_unserved_time(self) -> None:
        self.clock.advance(10)
        self.membership.quorum_tracker.mark_reachable("flip1", 8.0)
        self.others.accuse("flip1", "me")
        self.clock.advance(1)
        self.others.accuse("flip1", "flip2")
        self.others.publish("flip2", ip(TAKING))
        assert_that(self.summaries(), empty())
        self.others.publish("flip2", ip())
        (event,) = self.events()
        assert_that(event.about.unserved, equal_to(3.0))
        text = (
            "ip: a moved from flip1 to flip2 after up to 3.0 s without service:"
            f" flip1 is down ({phrases.VOTED_DOWN} flip2, me)"
        )
        assert_that(event.text, equal_to(text))

    def test_failover_is_reported_when_the_claim_precedes_the_votes(self) -> None:
        self.others.publish("flip2", ip())
        assert_that(self.summaries(), empty())
        self.others.accuse("flip1", "me", "flip2")
        assert_that(self.summaries(), equal_to([("taken", "a", "flip1", "flip2", "down")]))

    def test_handover_event_gives_the_reason_for_the_release(self) -> None:
        causes: tuple[tuple[str, dict[str, Any]], ...] = (
            ("drained", {"ineligible": ("ip",), "state": EligibilityState.DRAINED}),
            ("unfit", {"ineligible": ("ip",), "state": EligibilityState.UNFIT}),
            ("failing", {"ineligible": ("ip",), "state": EligibilityState.FAILING}),
            ("stopped", {"status": Status.LEAVING}),
        )
        for reason, fields in causes:
            self.others.publish("flip1", ip(RELEASING), **fields)
            self.others.publish("flip1", **fields)
            self.others.publish("flip2", ip())
            expected = [("taken", "a", "flip1", "flip2", reason)]
            assert_that(self.summaries(), equal_to(expected), reason)
            self.others.publish("flip2")
            self.others.publish("flip1", ip())
            self.summaries()

    def test_own_handover_includes_the_local_reason(self) -> None:
        self.others.publish("flip1")
        self.membership.own.amend(claims=ip(), status=Status.ACTIVE)
        self.summaries()
        self.reasons["ip"] = "link down: eth0"
        self.membership.own.amend(ineligible=("ip",), standings=bytes([EligibilityState.UNFIT]))
        self.membership.own.amend(claims={})
        self.others.publish("flip1", ip())
        assert_that(self.events()[0].text, contains_string("moved from me to flip1: me: link down"))

    def test_healthy_owners_release_is_attributed_to_the_latest_change(self) -> None:
        self.others.publish("flip2", incarnation=2, boot=2, status=Status.JOINING)
        self.others.publish("flip2", incarnation=2, boot=2)
        self.others.publish("flip1", ip(RELEASING))
        self.others.publish("flip1")
        self.others.publish("flip2", ip(), incarnation=2, boot=2)
        assert_that(self.summaries(), equal_to([("taken", "a", "flip1", "flip2", "back")]))
        self.others.publish("flip2", ip(RELEASING), incarnation=2, boot=2, digest=b"another")
        self.others.publish("flip2", incarnation=2, boot=2, digest=b"another")
        self.others.publish("flip1", ip())
        assert_that(self.summaries(), equal_to([("taken", "a", "flip2", "flip1", "configuration")]))
        self.clock.advance(3600)
        self.others.publish("flip1")
        self.others.publish("flip2", ip(), incarnation=2, boot=2, digest=b"another")
        assert_that(self.summaries(), equal_to([("taken", "a", "flip1", "flip2", "division")]))

    def test_return_after_the_next_owner_failed_reports_that_failure(self) -> None:
        self.others.publish("flip1")
        self.others.publish("flip2", ip(TAKING))
        self.others.publish("flip2", ineligible=("ip",))
        self.others.publish("flip1", ip())
        (event,) = self.events()
        assert_that(event.about.reason, equal_to("failing"))
        text = "; then flip2 failed to hold its resources"
        assert_that(event.text, contains_string(text))

    def check_interrupted_takeover(self, interrupt: Callable[[], object], text: str) -> None:
        self.others.publish("flip1", ineligible=("ip",), state=EligibilityState.DRAINED)
        self.others.publish("flip2", ip(TAKING))
        interrupt()
        self.others.publish("flip1", ip())
        (event,) = self.events()
        assert_that(event.about.reason, equal_to("drained"))
        assert_that(event.text, contains_string(f"flip1 is drained; then {text}"))

    def test_move_names_a_next_owner_that_died_while_acquiring(self) -> None:
        self.check_interrupted_takeover(
            lambda: self.others.accuse("flip2", "me", "flip1"), "flip2 is down"
        )

    def test_move_names_a_next_owner_that_restarted_while_acquiring(self) -> None:
        self.check_interrupted_takeover(
            lambda: self.others.publish("flip2", ip(Phase.UNSURE), incarnation=2, boot=2),
            "flip2 restarted",
        )

    def test_cause_is_found_although_its_gossip_arrives_after_the_release(self) -> None:
        self.others.publish("flip2", incarnation=2, boot=2, status=Status.JOINING)
        self.clock.advance(3600)
        self.others.publish("flip1", ip(RELEASING))
        self.others.publish("flip1")
        self.others.publish("flip2", ip(), incarnation=2, boot=2)
        assert_that(self.summaries(), equal_to([("taken", "a", "flip1", "flip2", "back")]))

    def test_end_of_split_brain_is_reported_as_a_release(self) -> None:
        self.others.accuse("flip1", "me", "flip2")
        self.others.publish("flip2", ip())
        self.summaries()
        self.others.publish("flip1", ip(), incarnation=2)
        self.others.publish("flip1", ip(RELEASING), incarnation=2)
        self.others.publish("flip1", incarnation=2)
        assert_that(self.summaries(), equal_to([("released", "a", "flip1", "flip2", "double")]))

    def test_cancelled_release_is_not_a_move(self) -> None:
        self.others.publish("flip1", ip(RELEASING))
        self.others.publish("flip1", ip())
        self.others.publish("flip2", ip(data="b"))
        assert_that(self.summaries(), equal_to([("taken", "b", None, "flip2", "vacant")]))

    def test_reacquiring_after_an_undetected_restart_is_reported(self) -> None:
        self.others.publish("flip1", ip(Phase.UNSURE), incarnation=2, boot=2)
        self.others.publish("flip1", ip(), incarnation=2, boot=2)
        (event,) = self.events()
        assert_that(event.text, contains_string("ip: flip1 reacquired a: flip1 restarted"))

    def test_resource_held_before_a_restart_is_reported_as_moved(self) -> None:
        self.journal.hold(Held("ip", "b", HELD, (), "{}", ("b",)))
        self.begin(self.config)
        self.others.publish("flip1", ip(data="ab"))
        assert_that(self.summaries(), equal_to([("taken", "b", "me", "flip1", "restarted")]))

    def test_unserved_resource_is_reported_once_and_only_with_quorum(self) -> None:
        self.others.accuse("flip1", "me", "flip2")
        self.membership.has_quorum = False
        self.clock.advance(LATE)
        assert_that(self.summaries(), empty())
        self.membership.has_quorum = True
        self.clock.pump([LATE] * 3)
        assert_that(self.summaries(), equal_to([("unserved", "a", "flip1", None, "down")]))
        self.others.publish("flip2", ip())
        assert_that(self.summaries(), equal_to([("taken", "a", "flip1", "flip2", "down")]))
        self.clock.advance(LATE)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_isolated_node_reports_its_release_immediately(self) -> None:
        """The node may never learn which node acquired the resource."""
        self.others.publish("flip1")
        self.membership.own.amend(claims=ip())
        self.summaries()
        self.membership.has_quorum = False
        self.membership.own.amend(claims=ip(RELEASING))
        self.membership.own.amend(claims={})
        assert_that(self.summaries(), equal_to([("released", "a", "me", None, "isolated")]))
        self.moves.stop()
        assert_that(self.summaries(), empty())

    def test_removed_data_point_is_reported_as_released_not_unserved(self) -> None:
        self.moves.switch(config(system(data="bc")))
        self.others.publish("flip1", digest=b"another")
        assert_that(self.summaries(), equal_to([("released", "a", "flip1", None, "configuration")]))
        self.clock.advance(0)
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_replicas_are_acquired_and_released_but_never_moved(self) -> None:
        self.others.publish("flip1", ip() | {"all": {"a": HELD}})
        self.others.publish("flip2", {"all": {"a": HELD}})
        self.others.accuse("flip2", "me", "flip1")
        expected = [
            ("taken", "a", None, "flip1", "vacant"),
            ("taken", "a", None, "flip2", "vacant"),
            ("released", "a", "flip2", None, "down"),
        ]
        assert_that(self.summaries(), equal_to(expected))


class BatchingTests(MovesCase):
    """Moves with the same cause are reported in one event."""

    data = "abcdefghij"

    def test_gradual_failover_is_reported_in_one_event(self) -> None:
        self.others.publish("flip1", ip(data=self.data))
        self.summaries()
        self.others.accuse("flip1", "me", "flip2")
        self.others.publish("flip2", ip(data="abc"))
        self.others.publish("flip2", ip(data="abcdefg"))
        assert_that(self.summaries(), empty())
        self.others.publish("flip2", ip(data=self.data))
        self.clock.advance(PAUSE)
        (event,) = self.events()
        assert_that("".join(event.about.data), equal_to(self.data))
        assert_that(event.text, contains_string("10 data points (a, b, c, d, e and 5 more)"))

    def test_incomplete_failover_is_reported_after_a_bounded_wait(self) -> None:
        self.others.publish("flip1", ip(data="ab"))
        self.summaries()
        self.others.accuse("flip1", "me", "flip2")
        self.others.publish("flip2", ip(data="a"))
        self.clock.pump([PAUSE] * 9)
        assert_that(self.summaries(), empty())
        self.clock.pump([PAUSE] * 2)
        assert_that(self.summaries(), equal_to([("taken", "a", "flip1", "flip2", "down")]))
        self.moves.stop()
        assert_that(self.clock.getDelayedCalls(), empty())
