"""Tests for `flip.exclusive.lease_server` and `silence`: a voter on the wire."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TypeVar

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, has_length
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.exclusive.hold_down import VoterHoldDown
from flip.exclusive.lease import Point, claims_hash, kept, voters_hash
from flip.exclusive.lease_server import COMPLAINT_PAUSE, LeaseServer
from flip.exclusive.voter import Voter
from flip.journal.grant_store import Grant
from flip.wire.messages import (
    AllGranted,
    ClaimNumber,
    GrantAnswer,
    GrantMessage,
    GrantQuery,
    GrantRelease,
    GrantRenewal,
    GrantRequest,
)
from tests.configuration import config, system
from tests.reconciler.bed import Wire, open_journal

VOTERS = ("flip1", "flip2", "me")
LEASE = 5.0
FIRST, SECOND = ClaimNumber(7, 1), ClaimNumber(7, 2)
Kind = TypeVar("Kind", bound=GrantMessage)


class GrantingTestCase(SynchronousTestCase):
    """The voter "me", whose journal is whole."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.disk: Deferred[bool] | None = None
        self.config = config(
            system(data="abc", exclusive=True, lease=LEASE, voters=VOTERS),
            servers={"me": [], "flip1": ["ip"], "flip2": ["ip"]},
        )
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.wire = Wire()
        voter = Voter(
            self.config, self.journal, patience=1.5, now=self.clock.seconds(), silent_until=0.0
        )
        self.lease_server = LeaseServer(self.clock, self.wire.post(), voter, self.keep)
        self.addCleanup(self.lease_server.stop)

    def keep(self, grants: Mapping[Point, Grant]) -> Deferred[bool]:
        """What the disk does with new grants: `disk`, or what it should."""
        return self.journal.grant(grants) if self.disk is None else self.disk

    def request(
        self, sender: str, nonce: int, number: ClaimNumber = FIRST, data: str = "a"
    ) -> None:
        points = tuple((datum, number) for datum in data)
        digest = voters_hash(VOTERS)
        self.wire.hear(sender, GrantRequest(0, 0, nonce, "ip", digest, 5000, points))

    def sent(self, kind: type[Kind]) -> list[tuple[str, Kind]]:
        """The messages of a kind since the last time; others are forgotten."""
        return [(to, message) for to, message in self.wire.news() if isinstance(message, kind)]


class AnswerTests(GrantingTestCase):
    """What a voter says."""

    def test_granted(self) -> None:
        """Yes, to the question's nonce; and it is on disk."""
        self.request("flip1", 9)
        ((to, answer),) = self.sent(GrantAnswer)
        assert_that([to, answer.nonce, answer.granted], equal_to(["flip1", 9, (("a", FIRST),)]))
        assert_that(self.journal.grants()["ip", "a"].node, equal_to("flip1"))

    def renewed(self, claims: dict[str, ClaimNumber], lease: int = 5000) -> bool:
        """Whether flip1 is told that all of that stands."""
        digest, points = voters_hash(VOTERS), claims_hash(claims)
        self.wire.hear("flip1", GrantRenewal(0, 0, 3, "ip", digest, lease, points))
        ((to, answer),) = self.sent(AllGranted)
        assert_that([to, answer.nonce], equal_to(["flip1", 3]))
        return answer.same

    def test_renewed(self) -> None:
        """By their hash alone all grants of a member stand for another lease."""
        self.request("flip1", 9, data="ab")
        self.request("flip2", 9, data="c")
        self.clock.advance(LEASE)
        assert_that(self.renewed({"a": FIRST, "b": FIRST}), equal_to(True))
        self.clock.advance(LEASE)
        self.wire.news()
        self.request("flip2", 10)
        assert_that(self.sent(GrantAnswer)[0][1].refused, equal_to((("a", FIRST),)))

    def test_renewed_while_another_waits(self) -> None:
        """Who waits for a grant to run out does not get what was renewed at the last moment."""
        self.request("flip1", 9)
        self.clock.advance(LEASE)
        self.request("flip2", 10)
        assert_that(self.renewed({"a": FIRST}), equal_to(True))
        self.clock.advance(LEASE / 5)
        assert_that(self.journal.grants()["ip", "a"].node, equal_to("flip1"))

    def test_not_the_same(self) -> None:
        """What was granted to another claim, or not, or for a shorter lease, has to be named."""
        self.request("flip1", 9, data="ab")
        assert_that(self.renewed({"a": FIRST}), equal_to(False))
        assert_that(self.renewed({"a": FIRST, "b": SECOND}), equal_to(False))
        assert_that(self.renewed({"a": FIRST, "b": FIRST, "c": FIRST}), equal_to(False))
        self.request("flip1", 9, SECOND)
        assert_that(self.renewed({"a": FIRST, "b": FIRST}), equal_to(False))

    def test_slow_disk(self) -> None:
        """The answer is sent when the disk has the grant for sure."""
        self.disk = Deferred()
        self.request("flip1", 9)
        assert_that(self.wire.news(), empty())
        self.disk.callback(True)
        assert_that([to for to, _ in self.sent(GrantAnswer)], equal_to(["flip1"]))

    def test_broken_disk(self) -> None:
        """There is no answer when it has not."""
        self.disk = Deferred()
        self.request("flip1", 9)
        self.disk.callback(False)
        assert_that(self.wire.news(), empty())

    def test_refused(self) -> None:
        """No; and whoever has it is asked whether it still does."""
        self.request("flip1", 9)
        self.wire.news()
        self.request("flip2", 8)
        ((to, answer), (owner, query)) = self.wire.news()
        assert isinstance(answer, GrantAnswer)
        assert isinstance(query, GrantQuery)
        assert_that([to, answer.nonce, answer.refused], equal_to(["flip2", 8, (("a", FIRST),)]))
        assert_that([owner, query.points], equal_to(["flip1", (("a", FIRST),)]))

    def test_release(self) -> None:
        """Who waits for it is granted at the release, to its own nonce."""
        self.request("flip1", 9)
        self.request("flip2", 8)
        self.wire.news()
        self.wire.hear("flip1", GrantRelease(0, 0, "ip", (("a", FIRST),)))
        ((to, answer),) = self.sent(GrantAnswer)
        assert_that([to, answer.nonce, answer.granted], equal_to(["flip2", 8, (("a", FIRST),)]))

    def test_expiry(self) -> None:
        """Who goes on asking is granted when the lease in the way has run out, to the moment."""
        self.request("flip1", 9)
        for nonce in range(100):
            if nonce * 0.25 < kept(LEASE):
                self.request("flip2", nonce)
                self.wire.news()
                if kept(LEASE) - nonce * 0.25 < 0.25:
                    break
                self.clock.advance(0.25)
        self.clock.advance(kept(LEASE) - self.clock.seconds() - 0.001)
        assert_that(self.sent(GrantAnswer), empty())
        self.clock.advance(0.002)
        assert_that([to for to, _ in self.sent(GrantAnswer)], equal_to(["flip2"]))

    def test_together(self) -> None:
        """What one question waits for is granted by one answer."""
        self.request("flip1", 9, FIRST, "abc")
        self.request("flip2", 8, SECOND, "abc")
        self.wire.news()
        points = tuple((datum, FIRST) for datum in "abc")
        self.wire.hear("flip1", GrantRelease(0, 0, "ip", points))
        ((_, answer),) = self.sent(GrantAnswer)
        assert_that([datum for datum, _ in answer.granted], equal_to(["a", "b", "c"]))

    def test_other_voters(self) -> None:
        """Who goes by another list of voters is not answered, and complained about, rarely."""
        with capturedLogs() as logs:
            for _ in range(3):
                request = GrantRequest(0, 0, 1, "ip", voters_hash(["me"]), 5000, (("a", FIRST),))
                self.wire.hear("flip1", request)
            assert_that(logs, has_length(1))
            self.clock.advance(COMPLAINT_PAUSE)
            self.wire.hear("flip1", request)
        assert_that(logs, has_length(2))
        assert_that(logs[0]["objection"], contains_string("a different voter list"))
        assert_that([self.wire.news(), self.journal.grants()], equal_to([[], {}]))

    def test_longer_lease(self) -> None:
        """So it is with a longer lease than this node's own."""
        with capturedLogs() as logs:
            digest = voters_hash(VOTERS)
            request = GrantRequest(0, 0, 1, "ip", digest, 5001, (("a", FIRST),))
            self.wire.hear("flip1", request)
        assert_that(logs[0]["objection"], contains_string("requests a longer lease (5001 ms)"))
        assert_that([self.wire.news(), self.journal.grants()], equal_to([[], {}]))

    def test_stop(self) -> None:
        """After the stop nobody is granted anything by a timer."""
        self.request("flip1", 9)
        self.request("flip2", 8)
        self.lease_server.stop()
        self.wire.news()
        self.clock.advance(10)
        assert_that([self.wire.news(), self.clock.getDelayedCalls()], equal_to([[], []]))


class SilenceTests(GrantingTestCase):
    """E4: a voter that cannot know what it has granted."""

    def silence(self) -> VoterHoldDown:
        silence = VoterHoldDown(self.config, self.clock, self.journal)
        silence.begin()
        self.addCleanup(silence.stop)
        return silence

    def test_new_journal(self) -> None:
        """It says nothing for as long as a voter keeps a grant, and is then whole for good."""
        silence = self.silence()
        assert_that(silence.until, equal_to(self.clock.seconds() + kept(LEASE)))
        assert_that(silence.alarm, contains_string("grants no leases for 5.5 s"))
        assert_that(self.journal.events(1)[0].kind, equal_to("silent"))
        self.clock.advance(kept(LEASE) - 0.01)
        assert_that(self.journal.has_grants_of("me"), equal_to(False))
        self.clock.advance(0.02)
        assert_that(self.journal.has_grants_of("me"), equal_to(True))
        assert_that(silence.alarm, equal_to(""))

    def test_whole_journal(self) -> None:
        """With all its grants on disk it speaks at once."""
        self.journal.keep_grants_of("me")
        silence = self.silence()
        assert_that([silence.until, silence.alarm], equal_to([self.clock.seconds(), ""]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_ended_before_it_is_over(self) -> None:
        """A node that stops before is no wiser the next time."""
        silence = self.silence()
        silence.stop()
        self.clock.advance(100)
        assert_that(self.journal.has_grants_of("me"), equal_to(False))

    def test_no_vote(self) -> None:
        """A node that has no vote has nothing to be silent about; nor is it whole by that."""
        self.config = config(servers=("me", "flip1"))
        silence = self.silence()
        assert_that([silence.alarm, self.clock.getDelayedCalls()], equal_to(["", []]))
        assert_that(self.journal.has_grants_of("me"), equal_to(False))


class HoldDownTestCase(GrantingTestCase):
    def leasing(self, lease, **settings):
        systems = {"ip": replace(self.config.systems["ip"], lease=lease)}
        return replace(self.config, systems=systems, **settings)

    def hold_down(self, config, known=lambda revision: False, memory=None):
        hold_down = VoterHoldDown(config, self.clock, self.journal, known)
        if memory is not None:
            hold_down.resume(memory)
        hold_down.begin()
        self.addCleanup(hold_down.stop)
        return hold_down


class RestartedHoldDownTests(HoldDownTestCase):
    """`flip restart` continues a hold-down, but never shortens one."""

    def memory(self, after=1, away=1):
        hold_down = self.hold_down(self.config)
        self.clock.advance(after)
        memory = hold_down.memory()
        hold_down.stop()
        self.clock.advance(away)
        return memory

    def test_longer_of_both_leases(self):
        memory = self.memory()
        for lease in (LEASE / 2, LEASE, LEASE * 2):
            until = self.hold_down(self.leasing(lease), memory=memory).until
            assert_that(until, close_to(kept(max(lease, LEASE)), 0.001))

    def test_ends_between_the_runs(self):
        self.hold_down(self.config, memory=self.memory(away=10))
        assert self.journal.has_grants_of("me")

    def test_grants_may_have_followed(self):
        """A hold-down that has ended does not count if the grant store is lost afterwards."""
        memory = self.memory(after=10)
        self.journal.keep_grants_of("lost")
        until = self.hold_down(self.config, memory=memory).until
        assert_that(until, equal_to(self.clock.seconds() + kept(LEASE)))

    def test_forced_reconfiguration_meanwhile(self):
        until = self.hold_down(self.leasing(LEASE, revision=1_000_000), memory=self.memory()).until
        assert_that(until, equal_to(self.clock.seconds() + kept(LEASE)))

    def test_no_longer_a_voter(self):
        """Its grant store does not become complete by a hold-down that it does not need."""
        self.hold_down(config(servers=("me", "flip1")), memory=self.memory(away=10))
        assert not self.journal.has_grants_of("me")


class LongerLeaseTests(HoldDownTestCase):
    """A longer lease extends the hold-down if lost storage may have granted it."""

    def ends(self, known, *changes, wait=1):
        """Return the end after each change: a revision and a lease."""
        hold_down, found = self.hold_down(self.leasing(LEASE, revision=2), known), []
        for revision, lease in changes:
            self.clock.advance(wait)
            hold_down.switch(self.leasing(lease, revision=revision))
            found.append(hold_down.until)
        return found

    def test_unknown_storage(self):
        assert_that(self.ends(lambda revision: revision > 2, (3, 20)), equal_to([kept(20)]))

    def test_known_since_the_start(self):
        found = self.ends(lambda revision: self.clock.seconds() > 0, (3, 20))
        assert_that(found, equal_to([kept(LEASE)]))

    def test_known_at_the_start(self):
        found = self.ends(lambda revision: self.clock.seconds() == 0, (3, 20))
        assert_that(found, equal_to([kept(LEASE)]))

    def test_same_revision(self):
        assert_that(self.ends(lambda revision: True, (2, 20)), equal_to([kept(20)]))

    def test_reload_after_the_end(self):
        found = self.ends(lambda revision: True, (3, 20), (3, 20), wait=6)
        assert_that(found, equal_to([kept(LEASE)] * 2))

    def test_reload_before_the_end(self):
        """The grant store is not complete before the end, whatever changes."""
        self.ends(lambda revision: True, (3, LEASE), (3, LEASE))
        assert not self.journal.has_grants_of("me")

    def test_forced_reconfiguration(self):
        found = self.ends(lambda revision: True, (1_000_000, 20))
        assert_that(found, equal_to([1 + kept(20)]))
