"""Tests for `flip.monitoring.history.membership_log`."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to, string_contains_in_order
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import EventDetails
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.messages import Status
from flip.config.quorum import OPERATOR, WITNESS
from flip.monitoring.history.membership_log import MembershipLogger
from tests.support.configuration import config
from tests.unit.reconciler.fakes import FakeMembership, FakePeers, open_journal


class MembershipLoggerTests(SynchronousTestCase):
    """The log of the node "me" about flip1 and flip2, with a quorum of two."""

    def setUp(self) -> None:
        clock = Clock()
        self.config = config()
        self.membership = FakeMembership(self.config)
        self.others = FakePeers(self.config, self.membership.roster)
        self.journal = open_journal(Path(self.mktemp()), clock)
        self.addCleanup(self.journal.close)
        self.membership_log = MembershipLogger(self.config, self.membership, self.journal)
        for other in ("flip1", "flip2"):
            self.others.publish(other)
        self.seen = len(self.journal.events(100))

    def new_events(self) -> list[tuple[str, str]]:
        """Return the kind and text of each event since the last call."""
        events = self.journal.events(100)[self.seen :]
        self.seen += len(events)
        return [(event.kind, event.text) for event in events]

    def test_start_is_logged_with_the_required_quorum(self) -> None:
        """Otherwise the log of a node without peers would be empty."""
        text = "me started (incarnation 5); waiting for quorum (2 of 3 nodes, including this one)"
        assert_that(self.journal.events(100)[0].text, equal_to(text))

    def test_restart_of_a_leaving_peer_is_no_crash(self) -> None:
        self.others.publish("flip1", status=Status.LEAVING)
        self.new_events()
        self.others.publish("flip1", incarnation=2, boot=2)
        expected = [("restarted", "flip1 restarted (incarnation 2)")]
        assert_that(self.new_events(), equal_to(expected))

    def test_events_carry_the_member_and_system_as_fields(self) -> None:
        self.others.accuse("flip1", "me", "flip2")
        self.others.publish("flip2", ineligible=("ip",), state=EligibilityState.UNFIT)
        about = {event.kind: event.about for event in self.journal.events(9)}
        assert_that(about["down"], equal_to(EventDetails(source="flip1")))
        assert_that(about["standing"], equal_to(EventDetails("ip", source="flip2")))

    def test_each_eligibility_change_is_logged_once(self) -> None:
        self.others.publish("flip1", ineligible=("ip",), state=EligibilityState.UNFIT)
        self.others.publish(
            "flip1", {"ip": {"a": Phase.HELD}}, ineligible=("ip",), state=EligibilityState.UNFIT
        )
        self.others.publish("flip1", ineligible=("ip",), state=EligibilityState.RETURNED)
        self.others.publish("flip1")
        texts = [
            "ip: eligibility of flip1 changed from healthy to unhealthy",
            "ip: eligibility of flip1 changed from unhealthy to returned",
            "ip: eligibility of flip1 changed from returned to healthy",
        ]
        assert_that(self.new_events(), equal_to([("standing", text) for text in texts]))

    def test_first_health_check_is_logged_only_if_it_fails(self) -> None:
        self.others.publish("flip1", ineligible=("ip",), state=EligibilityState.UNKNOWN)
        self.others.publish("flip1")
        assert_that(self.new_events(), empty())
        self.others.publish("flip1", ineligible=("ip",), state=EligibilityState.UNKNOWN)
        self.others.publish("flip1", ineligible=("ip",), state=EligibilityState.UNFIT)
        ((kind, text),) = self.new_events()
        assert_that(kind, equal_to("standing"))
        assert_that(text, string_contains_in_order("ip", "flip1", "unknown", "unhealthy"))

    def test_event_goes_to_both_the_log_and_the_state_database(self) -> None:
        with capturedLogs() as logs:
            self.others.accuse("flip1", "me")
        lines = [formatEvent(event) for event in logs]
        assert_that(lines, equal_to([text for _, text in self.new_events()]))

    def test_newly_discovered_peers_are_logged(self) -> None:
        texts = [event.text for event in self.journal.events(2)]
        assert_that(
            texts,
            equal_to(
                ["discovered peer flip1 (incarnation 1)", "discovered peer flip2 (incarnation 1)"]
            ),
        )

    def test_suspicion_and_down_are_logged_with_voters_and_counts(self) -> None:
        self.others.accuse("flip1", "flip2")
        text = "flip1 is probably down: unreachable from flip2 (failure votes: 1, quorum: 2)"
        assert_that(self.new_events(), equal_to([("probably-down", text)]))
        self.others.accuse("flip1", "me")
        text = "flip1 is down: unreachable from flip2, me (failure votes: 2, quorum: 2)"
        assert_that(self.new_events(), equal_to([("down", text)]))

    def test_many_votes_are_logged_in_two_lines_with_a_short_voter_list(self) -> None:
        voters = [f"v{n:02}" for n in range(60)]
        large = config(servers=("me", "flip1", *voters))
        membership = FakeMembership(large)
        others = FakePeers(large, membership.roster)
        MembershipLogger(large, membership, self.journal)
        others.publish("flip1")
        self.new_events()
        for voter in voters:
            others.accuse("flip1", voter)
        *suspicions, (kind, text) = self.new_events()
        assert_that(
            [text.partition("(failure votes: ")[2] for _, text in suspicions],
            equal_to(["1, quorum: 32)"]),
        )
        named = "v00, v01, v02, v03, v04, v05, v06, v07, 24 others"
        assert_that(kind, equal_to("down"))
        assert_that(text, string_contains_in_order("flip1", named, "votes: 32"))

    def test_quorum_of_votes_in_one_update_logs_only_down(self) -> None:
        self.others.accuse("flip1", "flip2", "me")
        assert_that([kind for kind, _ in self.new_events()], equal_to(["down"]))

    def test_witness_vote_is_named_but_not_counted_among_three_servers(self) -> None:
        self.others.accuse("flip1", "me", WITNESS)
        ((kind, text),) = self.new_events()
        assert_that(kind, equal_to("probably-down"))
        assert_that(
            text,
            string_contains_in_order("flip1", "from me, while the witness responds", "votes: 1,"),
        )

    def test_operator_confirmation_leaves_the_warning_to_its_alarm(self) -> None:
        with capturedLogs() as logs:
            self.others.accuse("flip1", OPERATOR)
        text = "an operator confirmed that flip1 is down; this applies until flip1 rejoins"
        assert_that(self.new_events(), equal_to([("confirmed-down", text)]))
        assert_that([event["log_level"] for event in logs], equal_to([LogLevel.info]))

    def test_repeated_votes_are_not_logged(self) -> None:
        self.others.accuse("flip1", "flip2", "me")
        self.new_events()
        self.others.accuse("flip1", "flip2")
        assert_that(self.new_events(), empty())

    def test_refutation_is_logged_with_the_new_incarnation(self) -> None:
        self.others.accuse("flip1", "flip2", "me")
        self.new_events()
        self.others.publish("flip1", incarnation=2)
        assert_that(self.new_events(), equal_to([("alive", "flip1 is alive (incarnation 2)")]))

    def test_start_and_end_of_a_graceful_shutdown_are_logged(self) -> None:
        self.others.publish("flip1", status=Status.LEAVING)
        self.others.publish("flip1", status=Status.LEFT)
        expected = [
            ("leaving", "flip1 is leaving: graceful shutdown started"),
            ("left", "flip1 left: graceful shutdown complete"),
        ]
        assert_that(self.new_events(), equal_to(expected))

    def test_claims_are_not_logged(self) -> None:
        """The reconciler logs them."""
        self.others.publish("flip1", {"ip": {"a": Phase.HELD}})
        assert_that(self.new_events(), empty())

    def test_votes_against_this_node_are_not_logged(self) -> None:
        """The code that refutes them logs them."""
        self.others.accuse("me", "flip1", "flip2", incarnation=5)
        assert_that(self.new_events(), empty())

    def test_quorum_readiness_and_quorum_loss_are_each_logged_once(self) -> None:
        for in_touch, settled in ((True, False), (True, False), (True, True)):
            self.membership.become(has_quorum=in_touch, ready=settled)
        assert_that([kind for kind, _ in self.new_events()], equal_to(["in-touch", "settled"]))
        self.membership.quorum_tracker.missed("flip1", 0.0)
        self.membership.quorum_tracker.missed("flip2", 0.0)
        with capturedLogs() as logs:
            self.membership.become(has_quorum=False, ready=False)
        ((kind, text),) = self.new_events()
        assert_that(kind, equal_to("out-of-touch"))
        assert_that(text, contains_string("1 of 3 nodes reachable including this one, 2 required"))
        assert_that(logs[0]["log_level"], equal_to(LogLevel.critical))
        assert_that(text, contains_string("no response from flip1, flip2"))

    def test_quorum_loss_after_a_stall_mentions_fresh_responses(self) -> None:
        self.membership.become(has_quorum=True, ready=True)
        self.new_events()
        self.membership.become(has_quorum=False, ready=False)
        ((_, text),) = self.new_events()
        assert_that(text, contains_string("waiting for fresh responses from peers"))
