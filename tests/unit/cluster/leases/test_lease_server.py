"""Tests for `flip.cluster.leases.lease_server` and `hold_down`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from hamcrest import assert_that, close_to, contains_string, empty, equal_to, has_length
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import capturedLogs
from twisted.trial.unittest import SynchronousTestCase

from flip.base.points import Point
from flip.cluster.journal.grant_store import Grant
from flip.cluster.leases.hold_down import VoterHoldDown
from flip.cluster.leases.lease import claims_hash, kept, voters_hash
from flip.cluster.leases.lease_server import MISMATCH_LOG_INTERVAL, LeaseServer
from flip.cluster.leases.voter import Voter
from flip.cluster.wire.messages import (
    AllGranted,
    CanGrant,
    ClaimNumber,
    GrantAnswer,
    GrantPoll,
    GrantQuery,
    GrantRelease,
    GrantRenewal,
    GrantRequest,
)
from tests.support.configuration import config, system
from tests.unit.reconciler.fakes import Wire, open_journal

VOTERS = ("flip1", "flip2", "me")
LEASE = 5.0
FIRST, SECOND = ClaimNumber(7, 1), ClaimNumber(7, 2)


class LeaseServerTestCase(SynchronousTestCase):
    """The voter "me", with a complete grant store."""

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
            self.config, self.journal, timeout=1.5, now=self.clock.seconds(), hold_down_until=0.0
        )
        hold_down = VoterHoldDown(self.config, self.clock, self.journal)
        self.lease_server = LeaseServer(
            self.config, self.clock, self.wire.post(), voter, hold_down, self.keep
        )
        self.addCleanup(self.lease_server.stop)

    def keep(self, grants: Mapping[Point, Grant]) -> Deferred[bool]:
        """Store new grants, or return `disk` if the test controls the write."""
        return self.journal.grant(grants) if self.disk is None else self.disk

    def request(
        self, sender: str, nonce: int, number: ClaimNumber = FIRST, data: str = "a"
    ) -> None:
        points = tuple((datum, number) for datum in data)
        digest = voters_hash(VOTERS)
        self.wire.deliver(sender, GrantRequest(0, 0, nonce, "ip", digest, 5000, points))

    def sent[Kind](self, kind: type[Kind]) -> list[tuple[str, Kind]]:
        """Return the messages of one type sent since the last call, discarding the others."""
        return [(to, message) for to, message in self.wire.take_sent() if isinstance(message, kind)]


class AnswerTests(LeaseServerTestCase):
    """A voter's responses."""

    def test_grant_is_stored_and_echoes_the_nonce(self) -> None:
        self.request("flip1", 9)
        ((to, answer),) = self.sent(GrantAnswer)
        assert_that([to, answer.nonce, answer.granted], equal_to(["flip1", 9, (("a", FIRST),)]))
        assert_that(self.journal.grants()["ip", "a"].node, equal_to("flip1"))

    def renewed(self, claims: dict[str, ClaimNumber], lease: int = 5000) -> bool:
        """Send a batch renewal from flip1, and return whether it is granted."""
        digest, points = voters_hash(VOTERS), claims_hash(claims)
        self.wire.deliver("flip1", GrantRenewal(0, 0, 3, "ip", digest, lease, points))
        ((to, answer),) = self.sent(AllGranted)
        assert_that([to, answer.nonce], equal_to(["flip1", 3]))
        return answer.same

    def test_matching_hash_renews_all_grants_of_a_member(self) -> None:
        self.request("flip1", 9, data="ab")
        self.request("flip2", 9, data="c")
        self.clock.advance(LEASE)
        assert_that(self.renewed({"a": FIRST, "b": FIRST}), equal_to(True))
        self.clock.advance(LEASE)
        self.wire.take_sent()
        self.request("flip2", 10)
        assert_that(self.sent(GrantAnswer)[0][1].refused, equal_to((("a", FIRST),)))

    def test_last_moment_renewal_wins_over_a_waiting_claimant(self) -> None:
        self.request("flip1", 9)
        self.clock.advance(LEASE)
        self.request("flip2", 10)
        assert_that(self.renewed({"a": FIRST}), equal_to(True))
        self.clock.advance(LEASE / 5)
        assert_that(self.journal.grants()["ip", "a"].node, equal_to("flip1"))

    def test_hash_of_different_claims_is_not_renewed(self) -> None:
        self.request("flip1", 9, data="ab")
        assert_that(self.renewed({"a": FIRST}), equal_to(False))
        assert_that(self.renewed({"a": FIRST, "b": SECOND}), equal_to(False))
        assert_that(self.renewed({"a": FIRST, "b": FIRST, "c": FIRST}), equal_to(False))
        self.request("flip1", 9, SECOND)
        assert_that(self.renewed({"a": FIRST, "b": FIRST}), equal_to(False))

    def test_grant_is_sent_only_once_it_is_durable(self) -> None:
        self.disk = Deferred()
        self.request("flip1", 9)
        assert_that(self.wire.take_sent(), empty())
        self.disk.callback(True)
        assert_that([to for to, _ in self.sent(GrantAnswer)], equal_to(["flip1"]))

    def test_failed_write_sends_no_response(self) -> None:
        self.disk = Deferred()
        self.request("flip1", 9)
        self.disk.callback(False)
        assert_that(self.wire.take_sent(), empty())

    def test_conflicting_request_is_refused_and_the_owner_queried(self) -> None:
        self.request("flip1", 9)
        self.wire.take_sent()
        self.request("flip2", 8)
        ((to, answer), (owner, query)) = self.wire.take_sent()
        assert isinstance(answer, GrantAnswer)
        assert isinstance(query, GrantQuery)
        assert_that([to, answer.nonce, answer.refused], equal_to(["flip2", 8, (("a", FIRST),)]))
        assert_that([owner, query.points], equal_to(["flip1", (("a", FIRST),)]))

    def test_waiting_claimant_is_granted_on_release(self) -> None:
        self.request("flip1", 9)
        self.request("flip2", 8)
        self.wire.take_sent()
        self.wire.deliver("flip1", GrantRelease(0, 0, "ip", (("a", FIRST),)))
        ((to, answer),) = self.sent(GrantAnswer)
        assert_that([to, answer.nonce, answer.granted], equal_to(["flip2", 8, (("a", FIRST),)]))

    def test_waiting_claimant_is_granted_exactly_at_expiry(self) -> None:
        self.request("flip1", 9)
        for nonce in range(100):
            if nonce * 0.25 < kept(LEASE):
                self.request("flip2", nonce)
                self.wire.take_sent()
                if kept(LEASE) - nonce * 0.25 < 0.25:
                    break
                self.clock.advance(0.25)
        self.clock.advance(kept(LEASE) - self.clock.seconds() - 0.001)
        assert_that(self.sent(GrantAnswer), empty())
        self.clock.advance(0.002)
        assert_that([to for to, _ in self.sent(GrantAnswer)], equal_to(["flip2"]))

    def test_claims_waiting_from_one_request_share_one_response(self) -> None:
        self.request("flip1", 9, FIRST, "abc")
        self.request("flip2", 8, SECOND, "abc")
        self.wire.take_sent()
        points = tuple((datum, FIRST) for datum in "abc")
        self.wire.deliver("flip1", GrantRelease(0, 0, "ip", points))
        ((_, answer),) = self.sent(GrantAnswer)
        assert_that([datum for datum, _ in answer.granted], equal_to(["a", "b", "c"]))

    def test_different_voter_list_is_ignored_with_a_rate_limited_warning(self) -> None:
        with capturedLogs() as logs:
            for _ in range(3):
                request = GrantRequest(0, 0, 1, "ip", voters_hash(["me"]), 5000, (("a", FIRST),))
                self.wire.deliver("flip1", request)
            assert_that(logs, has_length(1))
            self.clock.advance(MISMATCH_LOG_INTERVAL)
            self.wire.deliver("flip1", request)
        assert_that([log["log_level"].name for log in logs], equal_to(["info", "error"]))
        assert_that(logs[0]["objection"], contains_string("voter list"))
        assert_that([self.wire.take_sent(), self.journal.grants()], equal_to([[], {}]))

    def test_lease_longer_than_configured_is_ignored_with_a_warning(self) -> None:
        with capturedLogs() as logs:
            digest = voters_hash(VOTERS)
            request = GrantRequest(0, 0, 1, "ip", digest, 5001, (("a", FIRST),))
            self.wire.deliver("flip1", request)
        assert_that(logs[0]["objection"], contains_string("5001 ms"))
        assert_that([self.wire.take_sent(), self.journal.grants()], equal_to([[], {}]))

    def test_no_timer_grants_after_stop(self) -> None:
        self.request("flip1", 9)
        self.request("flip2", 8)
        self.lease_server.stop()
        self.wire.take_sent()
        self.clock.advance(10)
        assert_that([self.wire.take_sent(), self.clock.getDelayedCalls()], equal_to([[], []]))


class HoldDownTests(LeaseServerTestCase):
    """E4: a voter that cannot know what it has granted."""

    def hold_down(self) -> VoterHoldDown:
        hold_down = VoterHoldDown(self.config, self.clock, self.journal)
        hold_down.start()
        self.addCleanup(hold_down.stop)
        return hold_down

    def test_new_grant_store_is_complete_after_a_hold_down_with_an_alarm(self) -> None:
        hold_down = self.hold_down()
        assert_that(hold_down.until, equal_to(self.clock.seconds() + kept(LEASE)))
        assert_that(hold_down.alarm, contains_string("5.5 s"))
        assert_that(self.journal.events(1)[0].kind, equal_to("silent"))
        self.clock.advance(kept(LEASE) - 0.01)
        assert_that(self.journal.has_grants_of("me"), equal_to(False))
        self.clock.advance(0.02)
        assert_that(self.journal.has_grants_of("me"), equal_to(True))
        assert_that(hold_down.alarm, equal_to(""))

    def test_complete_grant_store_needs_no_hold_down(self) -> None:
        self.journal.keep_grants_of("me")
        hold_down = self.hold_down()
        assert_that([hold_down.until, hold_down.alarm], equal_to([self.clock.seconds(), ""]))
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_interrupted_hold_down_leaves_the_grant_store_incomplete(self) -> None:
        hold_down = self.hold_down()
        hold_down.stop()
        self.clock.advance(100)
        assert_that(self.journal.has_grants_of("me"), equal_to(False))

    def test_non_voter_has_no_hold_down_and_its_store_stays_incomplete(self) -> None:
        self.config = config(servers=("me", "flip1"))
        hold_down = self.hold_down()
        assert_that([hold_down.alarm, self.clock.getDelayedCalls()], equal_to(["", []]))
        assert_that(self.journal.has_grants_of("me"), equal_to(False))


class HoldDownTestCase(LeaseServerTestCase):
    def leasing(self, lease, **settings):
        systems = {"ip": replace(self.config.systems["ip"], lease=lease)}
        return replace(self.config, systems=systems, **settings)

    def hold_down(self, config, known=lambda revision: False, memory=None):
        hold_down = VoterHoldDown(config, self.clock, self.journal, known)
        if memory is not None:
            hold_down.resume(memory)
        hold_down.start()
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

    def test_resumed_hold_down_uses_the_longer_of_both_leases(self):
        memory = self.memory()
        for lease in (LEASE / 2, LEASE, LEASE * 2):
            until = self.hold_down(self.leasing(lease), memory=memory).until
            assert_that(until, close_to(kept(max(lease, LEASE)), 0.001))

    def test_hold_down_can_end_between_two_runs(self):
        self.hold_down(self.config, memory=self.memory(away=10))
        assert self.journal.has_grants_of("me")

    def test_finished_hold_down_does_not_cover_a_later_loss_of_the_store(self):
        memory = self.memory(after=10)
        self.journal.keep_grants_of("lost")
        until = self.hold_down(self.config, memory=memory).until
        assert_that(until, equal_to(self.clock.seconds() + kept(LEASE)))

    def test_forced_reconfiguration_starts_the_hold_down_again(self):
        until = self.hold_down(self.leasing(LEASE, revision=1_000_000), memory=self.memory()).until
        assert_that(until, equal_to(self.clock.seconds() + kept(LEASE)))

    def test_former_voters_grant_store_stays_incomplete(self):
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

    def test_unknown_storage_extends_the_hold_down(self):
        assert_that(self.ends(lambda revision: revision > 2, (3, 20)), equal_to([kept(20)]))

    def test_storage_known_after_the_start_does_not_extend_it(self):
        found = self.ends(lambda revision: self.clock.seconds() > 0, (3, 20))
        assert_that(found, equal_to([kept(LEASE)]))

    def test_storage_known_at_the_start_does_not_extend_it(self):
        found = self.ends(lambda revision: self.clock.seconds() == 0, (3, 20))
        assert_that(found, equal_to([kept(LEASE)]))

    def test_longer_lease_in_the_same_revision_extends_the_hold_down(self):
        assert_that(self.ends(lambda revision: True, (2, 20)), equal_to([kept(20)]))

    def test_reload_after_the_end_starts_no_new_hold_down(self):
        found = self.ends(lambda revision: True, (3, 20), (3, 20), wait=6)
        assert_that(found, equal_to([kept(LEASE)] * 2))

    def test_reload_before_the_end_does_not_complete_the_grant_store(self):
        self.ends(lambda revision: True, (3, LEASE), (3, LEASE))
        assert not self.journal.has_grants_of("me")

    def test_lowered_lease_neither_ends_the_hold_down_nor_completes_the_grant_store(self):
        found = self.ends(lambda revision: False, (3, 1), wait=2)
        assert_that(found, equal_to([kept(LEASE)]))
        assert not self.journal.has_grants_of("me")

    def test_forced_reconfiguration_starts_the_hold_down_again(self):
        found = self.ends(lambda revision: True, (1_000_000, 20))
        assert_that(found, equal_to([1 + kept(20)]))


class PollTests(LeaseServerTestCase):
    """A voter's answer to the question whether it could grant a lease."""

    def poll(self, nonce, system="ip"):
        self.wire.deliver("flip1", GrantPoll(0, 0, nonce, system))

    def test_repeated_polls_share_one_sync_and_the_latest_is_answered(self):
        self.disk = write = Deferred()
        self.poll(1)
        self.disk = None  # a second write would succeed at once
        self.poll(2)
        assert_that(self.sent(CanGrant), equal_to([]))
        write.callback(True)
        assert_that(self.sent(CanGrant), equal_to([("flip1", CanGrant(0, 0, 2, "ip"))]))

    def test_roll_call_does_not_wait_for_the_disk(self):
        self.disk = Deferred()
        self.wire.deliver("flip1", GrantPoll(0, 0, 1, "ip", skip_sync=True))
        assert_that(self.sent(CanGrant), equal_to([("flip1", CanGrant(0, 0, 1, "ip"))]))

    def test_failed_sync_is_not_answered(self):
        self.disk = Deferred()
        self.poll(1)
        self.disk.callback(False)
        assert_that(self.sent(CanGrant), equal_to([]))

    def test_voter_in_hold_down_does_not_answer(self):
        self.lease_server.voter.switch(self.config, 1.5, hold_down_until=10.0)
        self.poll(1)
        assert_that(self.sent(CanGrant), equal_to([]))

    def test_poll_about_a_foreign_system_is_ignored(self):
        self.poll(1, "other")
        assert_that(self.sent(CanGrant), equal_to([]))
