"""Tests for `flip.monitoring.membership_log`."""

from __future__ import annotations

from pathlib import Path

from hamcrest import assert_that, contains_string, empty, equal_to
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.journal.journal import EventDetails
from flip.membership.member import OPERATOR, WITNESS
from flip.monitoring.membership_log import MembershipLogger
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState
from flip.wire.messages import Status
from tests.configuration import config
from tests.reconciler.fakes import FakeMembership, FakePeers, open_journal


class ChronicleTests(SynchronousTestCase):
    """What the node "me" logs about flip1 and flip2, with a quorum of two."""

    def setUp(self) -> None:
        clock = Clock()
        self.config = config()
        self.membership = FakeMembership(self.config)
        self.others = FakePeers(self.config, self.membership.roster)
        self.journal = open_journal(Path(self.mktemp()), clock)
        self.addCleanup(self.journal.close)
        self.membership_log = MembershipLogger(
            self.config, self.membership.as_membership(), self.journal
        )
        for other in ("flip1", "flip2"):
            self.others.say(other)
        self.told = len(self.journal.events(100))

    def news(self) -> list[tuple[str, str]]:
        """The kinds and texts of the events since the last time."""
        events = self.journal.events(100)[self.told :]
        self.told += len(events)
        return [(event.kind, event.text) for event in events]

    def test_started(self) -> None:
        """A start, with what the node waits for: without it the log of a lonely node is empty."""
        text = "me started (incarnation 5); waiting for quorum (2 of 3 nodes, including this one)"
        assert_that(self.journal.events(100)[0].text, equal_to(text))

    def test_restarted(self) -> None:
        """A member that was killed and is back before anybody missed it."""
        self.others.say("flip1", incarnation=2, boot=2)
        expected = [("restarted", "flip1 restarted (incarnation 2)")]
        assert_that(self.news(), equal_to(expected))

    def test_about(self) -> None:
        """Programs need not read sentences to know which member, and which system."""
        self.others.accuse("flip1", "me", "flip2")
        self.others.say("flip2", ineligible=("ip",), standing=EligibilityState.UNFIT)
        about = {event.kind: event.about for event in self.journal.events(9)}
        assert_that(about["down"], equal_to(EventDetails(source="flip1")))
        assert_that(about["standing"], equal_to(EventDetails("ip", source="flip2")))

    def test_standing(self) -> None:
        """Why a member gets no data of a system, and when that is over."""
        self.others.say("flip1", ineligible=("ip",), standing=EligibilityState.UNFIT)
        self.others.say(
            "flip1", {"ip": {"a": Phase.HELD}}, ineligible=("ip",), standing=EligibilityState.UNFIT
        )
        self.others.say("flip1", ineligible=("ip",), standing=EligibilityState.RETURNED)
        self.others.say("flip1")
        texts = [
            "ip: eligibility of flip1 changed from healthy to unhealthy",
            "ip: eligibility of flip1 changed from unhealthy to returned",
            "ip: eligibility of flip1 changed from returned to healthy",
        ]
        assert_that(self.news(), equal_to([("standing", text) for text in texts]))

    def test_first_check(self) -> None:
        """That a check has not ended yet, and then ends well, is nothing to tell."""
        self.others.say("flip1", ineligible=("ip",), standing=EligibilityState.UNKNOWN)
        self.others.say("flip1")
        assert_that(self.news(), empty())
        self.others.say("flip1", ineligible=("ip",), standing=EligibilityState.UNKNOWN)
        self.others.say("flip1", ineligible=("ip",), standing=EligibilityState.UNFIT)
        text = "ip: eligibility of flip1 changed from unknown to unhealthy"
        assert_that(self.news(), equal_to([("standing", text)]))

    def test_logged_and_kept(self) -> None:
        """Whatever is told is a line in the log and an event in the journal."""
        with capturedLogs() as logs:
            self.others.accuse("flip1", "me")
        lines = [formatEvent(event) for event in logs]
        assert_that(lines, equal_to([text for _, text in self.news()]))

    def test_seen(self) -> None:
        """A member that is heard of for the first time."""
        texts = [event.text for event in self.journal.events(2)]
        assert_that(
            texts,
            equal_to(
                ["discovered peer flip1 (incarnation 1)", "discovered peer flip2 (incarnation 1)"]
            ),
        )

    def test_going_down(self) -> None:
        """Who is probably down, on whose word and with how many votes; then that it is down."""
        self.others.accuse("flip1", "flip2")
        text = "flip1 is probably down: unreachable from flip2 (failure votes: 1, quorum: 2)"
        assert_that(self.news(), equal_to([("probably-down", text)]))
        self.others.accuse("flip1", "me")
        text = "flip1 is down: unreachable from flip2, me (failure votes: 2, quorum: 2)"
        assert_that(self.news(), equal_to([("down", text)]))

    def test_many_votes(self) -> None:
        """Of hundreds of votes not each is a line, and not each voter is named."""
        voters = [f"v{n:02}" for n in range(60)]
        everybody = config(servers=("me", "flip1", *voters))
        membership = FakeMembership(everybody)
        others = FakePeers(everybody, membership.roster)
        MembershipLogger(everybody, membership.as_membership(), self.journal)
        others.say("flip1")
        self.news()
        for voter in voters:
            others.accuse("flip1", voter)
        *doubts, (kind, text) = self.news()
        assert_that(
            [text.partition("(failure votes: ")[2] for _, text in doubts],
            equal_to(["1, quorum: 32)"]),
        )
        named = "v00, v01, v02, v03, v04, v05, v06, v07, 24 others"
        expected = f"flip1 is down: unreachable from {named} (failure votes: 32, quorum: 32)"
        assert_that((kind, text), equal_to(("down", expected)))

    def test_down_at_once(self) -> None:
        """A quorum of votes in one packet is one line."""
        self.others.accuse("flip1", "flip2", "me")
        assert_that([kind for kind, _ in self.news()], equal_to(["down"]))

    def test_outsiders(self) -> None:
        """The vote of a witness is named as such, and is not counted among three servers."""
        self.others.accuse("flip1", "me", WITNESS)
        text = "probably down: unreachable from the witness, me (failure votes: 1, quorum: 2)"
        assert_that(self.news(), equal_to([("probably-down", f"flip1 is {text}")]))

    def test_confirmed(self) -> None:
        """An operator's word is an alarm in every log, and no vote among others."""
        with capturedLogs() as logs:
            self.others.accuse("flip1", OPERATOR)
        text = "an operator confirmed that flip1 is down; this applies until flip1 rejoins"
        assert_that(self.news(), equal_to([("confirmed-down", text)]))
        assert_that([event["log_level"] for event in logs], equal_to([LogLevel.critical]))

    def test_told_once(self) -> None:
        """The same votes again are no news."""
        self.others.accuse("flip1", "flip2", "me")
        self.news()
        self.others.accuse("flip1", "flip2")
        assert_that(self.news(), empty())

    def test_alive_again(self) -> None:
        """A member that refuted its votes, and with what."""
        self.others.accuse("flip1", "flip2", "me")
        self.news()
        self.others.say("flip1", incarnation=2)
        assert_that(self.news(), equal_to([("alive", "flip1 is alive (incarnation 2)")]))

    def test_leaving(self) -> None:
        """A member that leaves, and one that left."""
        self.others.say("flip1", status=Status.LEAVING)
        self.others.say("flip1", status=Status.LEFT)
        expected = [
            ("leaving", "flip1 is leaving: graceful shutdown started"),
            ("left", "flip1 left: graceful shutdown complete"),
        ]
        assert_that(self.news(), equal_to(expected))

    def test_claims(self) -> None:
        """Claims are the keeper's business, and no news here."""
        self.others.say("flip1", {"ip": {"a": Phase.HELD}})
        assert_that(self.news(), empty())

    def test_own_votes(self) -> None:
        """Votes against this node are told by who raises its incarnation."""
        self.others.accuse("me", "flip1", "flip2", incarnation=5)
        assert_that(self.news(), empty())

    def test_contact(self) -> None:
        """Getting in touch, settling, and losing touch, each once."""
        for in_touch, settled in ((True, False), (True, False), (True, True)):
            self.membership.become(in_touch=in_touch, settled=settled)
        assert_that([kind for kind, _ in self.news()], equal_to(["in-touch", "settled"]))
        self.membership.quorum_tracker.missed("flip1", 0.0)
        self.membership.quorum_tracker.missed("flip2", 0.0)
        with capturedLogs() as logs:
            self.membership.become(in_touch=False, settled=False)
        ((kind, text),) = self.news()
        assert_that(kind, equal_to("out-of-touch"))
        assert_that(text, contains_string("1 of 3 nodes reachable including this one, 2 required"))
        assert_that(logs[0]["log_level"], equal_to(LogLevel.warn))

    def test_touch_lost_by_a_stall(self) -> None:
        """Who reached everybody a moment ago waits for fresh answers."""
        self.membership.become(in_touch=True, settled=True)
        self.news()
        self.membership.become(in_touch=False, settled=False)
        ((_, text),) = self.news()
        assert_that(text, contains_string("waiting for fresh responses from peers"))
