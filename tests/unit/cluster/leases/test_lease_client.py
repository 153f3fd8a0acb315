"""Tests for `flip.cluster.leases.lease_client`, with its permits and transport."""

from __future__ import annotations

import random
from collections.abc import Iterable, Sequence
from dataclasses import replace

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    less_than,
    matches_regexp,
)
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases import lease_client
from flip.cluster.leases.claim_numbers import ClaimNumberSource
from flip.cluster.leases.claimant import Claimant
from flip.cluster.leases.lease import NOTICE, LeaseTerms, claims_hash
from flip.cluster.leases.lease_client import LeaseClient
from flip.cluster.leases.lease_permit import LeasePermit
from flip.cluster.wire.messages import (
    AllGranted,
    ClaimNumber,
    GrantAnswer,
    GrantMessage,
    GrantQuery,
    GrantRelease,
    GrantRenewal,
    GrantRequest,
    encode,
)
from flip.config.values import ERA
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.process.programs.call import Hook, HookCall
from tests.support.configuration import config, system
from tests.support.matchers import has_item
from tests.unit.guard.fakes import FakeGuard
from tests.unit.reconciler.fakes import NOON, Wire

DOWN = HookCall(Hook("down", ("/hooks/down",)), "down", "ip", "a", "{}", "me", 1.0, ("a",))
FIRST, SECOND = ClaimNumber(100, 1), ClaimNumber(100, 2)


class LeaseClientTestCase(SynchronousTestCase):
    """The node "me", a server of the system "ip" whose voters are flip1, flip2 and flip3."""

    voters: tuple[str, ...] = ("flip1", "flip2", "flip3")
    data: Iterable[str] = "ab"
    room = 1100

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000)
        self.wall_offset = NOON
        self.wire = Wire()
        self.local_messages: list[GrantMessage] = []  # sent to this node's own voter
        for kind in (GrantRequest, GrantRelease):
            self.wire.answers[kind] = lambda sender, message: self.local_messages.append(message)
        self.guard = FakeGuard()
        self.changed: list[str] = []
        self.events: list[str] = []
        self.notes: list[str] = []
        exclusive = system(
            data=self.data, exclusive=True, hook_timeout=1.0, lease=5.0, voters=self.voters
        )
        rng = random.Random(1)
        self.client = LeaseClient(
            config(exclusive),
            self.clock,
            rng,
            self.wire.post(room=self.room),
            ClaimNumberSource(100, rng, lambda generation: None),
            {"ip": self.guard},
            wall=lambda: self.wall_offset + self.clock.seconds(),
            note=self.note,
        )
        self.addCleanup(self.client.stop)
        self.client.on_changed(lambda name, data: self.changed.extend(data))
        self.permit: LeasePermit = self.client.permits["ip"]
        self.terms = LeaseTerms.of(exclusive)
        for datum in self.data:
            self.permit.relinquish(datum)
        self.sent(GrantRelease)

    def note(self, kind: str, text: str, about: object) -> None:
        self.events.append(kind)
        self.notes.append(text)

    def sent[Kind: GrantMessage](self, kind: type[Kind]) -> list[tuple[str, Kind]]:
        """Run pending calls and return the sent messages of one type, discarding the others."""
        self.clock.advance(0)
        return [(to, message) for to, message in self.wire.take_sent() if isinstance(message, kind)]

    def grant(self, *voters: str) -> None:
        """Have these voters grant all pending requests and renewals."""
        for to, request in self.sent(GrantRequest | GrantRenewal):
            if to not in voters:
                continue
            if isinstance(request, GrantRenewal):
                self.wire.deliver(to, AllGranted(0, 0, request.nonce, "ip", True))
            else:
                self.wire.deliver(to, GrantAnswer(0, 0, request.nonce, "ip", request.points))

    def requests_by_name(self) -> list[tuple[str, GrantRequest]]:
        """Report a mismatch for each pending renewal, and return the resulting requests."""
        for to, renewal in self.sent(GrantRenewal):
            self.wire.deliver(to, AllGranted(0, 0, renewal.nonce, "ip", False))
        return self.sent(GrantRequest)

    def hold(self, *data: str) -> None:
        """Obtain a quorum of grants for the data points and begin their `alive` hooks."""
        for datum in data:
            self.permit.pursue(datum)
        self.grant("flip1", "flip2")
        for datum in data:
            self.permit.begin(datum, DOWN)
        self.changed.clear()


class RequestTests(LeaseClientTestCase):
    """Requests and renewals."""

    def test_all_voters_are_asked_immediately_with_distinct_nonces(self) -> None:
        self.permit.pursue("a")
        requests = self.sent(GrantRequest)
        assert_that([to for to, _ in requests], equal_to(list(self.voters)))
        for _, request in requests:
            assert_that([request.system, request.lease], equal_to(["ip", 5000]))
            assert_that(request.points, equal_to((("a", FIRST),)))
        assert_that(len({request.nonce for _, request in requests}), equal_to(3))

    def test_an_answer_does_not_search_the_systems_while_a_renewal_is_scheduled(self) -> None:
        self.permit.pursue("a")
        self.clock.advance(0)
        searched: list[Claimant] = []
        self.patch(Claimant, "active", property(searched.append))
        self.grant("flip1", "flip2")
        assert_that([self.permit.permitted("a"), searched], equal_to([True, []]))

    def test_simultaneous_claims_share_one_request(self) -> None:
        self.permit.pursue("a")
        self.permit.pursue("b")
        _, request = self.sent(GrantRequest)[0]
        assert_that(request.points, equal_to((("a", FIRST), ("b", SECOND))))

    def test_quorum_of_grants_permits_and_notifies_once(self) -> None:
        self.permit.pursue("a")
        self.grant("flip1")
        assert_that([self.permit.permitted("a"), self.changed], equal_to([False, []]))
        self.clock.advance(0.3)
        self.grant("flip2", "flip3")
        assert_that([self.permit.permitted("a"), self.changed], equal_to([True, ["a"]]))

    def test_silent_voter_is_retried_six_times_per_ping_timeout(self) -> None:
        self.permit.pursue("a")
        self.grant("flip1", "flip2")
        self.wire.take_sent()
        self.clock.pump([0.01] * 74)
        asked = [to for to, _ in self.sent(GrantRequest)]
        assert_that(asked.count("flip3"), equal_to(2))

    def test_held_claim_is_renewed_with_all_voters_after_a_quarter_permit(self) -> None:
        self.hold("a")
        self.clock.pump([0.01] * round(self.terms.permit / 4 / 0.01 + 26))
        assert_that({to for to, _ in self.sent(GrantRenewal)}, equal_to(set(self.voters)))

    def test_stream_of_new_claims_does_not_starve_renewals(self) -> None:
        self.permit.pursue("a")
        self.grant(*self.voters)
        for _ in range(round(self.terms.permit / 2 / 0.05)):
            self.permit.relinquish("b")
            self.permit.pursue("b")
            self.clock.pump([0, 0.05])
        held = claims_hash({"a": FIRST})
        asked = {to for to, renewal in self.sent(GrantRenewal) if renewal.points == held}
        assert_that(asked, equal_to(set(self.voters)))

    def renewals(self) -> list[tuple[str, GrantRenewal]]:
        """Hold two claims, and return the next batch renewals."""
        self.hold("a", "b")
        self.clock.advance(self.terms.permit / 4)
        return self.sent(GrantRenewal)

    def test_one_hash_renews_all_claims_at_a_voter(self) -> None:
        renewals = self.renewals()
        claims = claims_hash({"a": FIRST, "b": SECOND})
        expected = [(voter, claims) for voter in self.voters]
        assert_that([(to, one.points) for to, one in renewals], equal_to(expected))
        before = self.permit.claimant.deadline("a")
        assert before is not None
        for to, renewal in renewals:
            self.wire.deliver(to, AllGranted(0, 0, renewal.nonce, "ip", True))
        after = self.permit.claimant.deadline("b")
        assert_that(after, close_to(before + self.terms.permit / 4, 0.01))

    def test_hash_mismatch_falls_back_to_listing_the_claims(self) -> None:
        to, renewal = self.renewals()[0]
        self.wire.deliver(to, AllGranted(0, 0, renewal.nonce, "ip", False))
        ((asked, request),) = self.sent(GrantRequest)
        assert_that(asked, equal_to(to))
        assert_that(request.points, equal_to((("a", FIRST), ("b", SECOND))))

    def test_claims_beyond_a_burst_are_listed_in_turn(self) -> None:
        self.patch(lease_client, "BURST", 1)
        voter, renewal = self.renewals()[0]
        named = []
        for _ in range(2):
            self.wire.deliver(voter, AllGranted(0, 0, renewal.nonce, "ip", False))
            ((_, request),) = self.sent(GrantRequest)
            self.wire.deliver(voter, GrantAnswer(0, 0, request.nonce, "ip", request.points))
            named.append(request.points)
        assert_that(named, equal_to([(("a", FIRST),), (("b", SECOND),)]))

    def test_claims_beyond_a_slice_are_requested_next_turn_unless_ended(self) -> None:
        self.patch(lease_client, "SLICE", 1)
        for ends, later in ((False, len(self.voters)), (True, 0)):
            for datum in "ab":
                self.permit.relinquish(datum)
                self.permit.pursue(datum)
            self.client.act()
            first = [one for _, one in self.wire.take_sent() if isinstance(one, GrantRequest)]
            assert_that({datum for one in first for datum, _ in one.points}, equal_to({"a"}))
            if ends:
                self.permit.relinquish("b")
            asked = [datum for _, one in self.sent(GrantRequest) for datum, _ in one.points]
            assert_that(asked, equal_to(["b"] * later))

    def test_batch_renewal_moves_watchdog_deadlines_only_with_a_quorum(self) -> None:
        first, second, _ = self.renewals()
        before = dict(self.guard.deadlines)
        self.wire.deliver(first[0], AllGranted(0, 0, first[1].nonce, "ip", True))
        assert_that(self.guard.deadlines, equal_to(before))
        self.wire.deliver(second[0], AllGranted(0, 0, second[1].nonce, "ip", True))
        for point in (("ip", "a"), ("ip", "b")):
            later = before[point] + self.terms.permit / 4
            assert_that(self.guard.deadlines[point], close_to(later, 0.01))

    def test_watchdog_deadline_moves_only_for_the_granted_claims(self) -> None:
        self.hold("a", "b")
        before = dict(self.guard.deadlines)
        self.clock.advance(self.terms.renewal)
        for to, request in self.requests_by_name():
            self.wire.deliver(to, GrantAnswer(0, 0, request.nonce, "ip", (("a", FIRST),)))
        later = [point for point, at in self.guard.deadlines.items() if at > before[point]]
        assert_that(later, equal_to([("ip", "a")]))

    def test_partial_grant_renews_only_the_listed_claims_of_a_batch(self) -> None:
        self.hold("a", "b")
        self.clock.advance(self.terms.permit / 4)
        for to, request in self.requests_by_name():
            self.wire.deliver(to, GrantAnswer(0, 0, request.nonce, "ip", (("a", FIRST),)))
        self.clock.advance(0.8 * self.terms.permit)
        assert_that([self.permit.permitted(one) for one in "ab"], equal_to([True, False]))

    def test_batch_renewal_does_not_cover_a_later_claim(self) -> None:
        renewals = self.renewals()
        self.permit.relinquish("b")
        self.permit.pursue("b")
        for to, renewal in renewals:
            self.wire.deliver(to, AllGranted(0, 0, renewal.nonce, "ip", True))
        self.clock.advance(0.8 * self.terms.permit)
        assert_that([self.permit.permitted(one) for one in "ab"], equal_to([True, False]))

    def test_client_without_claims_sends_nothing_and_has_no_timer(self) -> None:
        self.clock.advance(10)
        assert_that([self.wire.take_sent(), self.clock.getDelayedCalls()], equal_to([[], []]))

    def test_nothing_is_requested_after_stop(self) -> None:
        self.hold("a")
        self.client.stop()
        self.clock.advance(10)
        assert_that([self.wire.take_sent(), self.clock.getDelayedCalls()], equal_to([[], []]))


class ReleaseTests(LeaseClientTestCase):
    """Releasing grants."""

    def test_release_goes_to_all_voters_and_disarms_the_watchdog(self) -> None:
        self.hold("a")
        self.permit.relinquish("a")
        released = self.sent(GrantRelease)
        assert_that([to for to, _ in released], equal_to(list(self.voters)))
        assert_that([message.points for _, message in released], equal_to([(("a", FIRST),)] * 3))
        assert_that(self.guard.disarmed, equal_to([("ip", "a")]))

    def test_unbegun_claim_never_reaches_the_watchdog(self) -> None:
        self.permit.pursue("a")
        self.permit.relinquish("a")
        assert_that([self.guard.disarmed, self.guard.deadlines], equal_to([[], {}]))

    def test_release_is_sent_before_the_next_request(self) -> None:
        self.hold("a")
        self.permit.relinquish("a")
        self.permit.pursue("a")
        self.clock.advance(0)
        kinds = [type(message) for to, message in self.wire.take_sent() if to == "flip1"]
        assert_that(kinds, equal_to([GrantRelease, GrantRequest]))

    def test_first_relinquish_releases_all_claims_of_earlier_runs(self) -> None:
        self.setUp()
        client = LeaseClient(
            config(
                system(data="a", exclusive=True, lease=5.0, hook_timeout=1.0, voters=("flip1",))
            ),
            self.clock,
            random.Random(1),
            self.wire.post(),
            ClaimNumberSource(100, random.Random(1), lambda generation: None),
            {"ip": self.guard},
            wall=self.clock.seconds,
            note=lambda kind, text, about: None,
        )
        self.addCleanup(client.stop)
        client.permits["ip"].relinquish("a")
        ((to, release),) = self.sent(GrantRelease)
        assert_that([to, release.points], equal_to(["flip1", (("a", ClaimNumber(100, 0)),)]))

    def test_late_grant_for_an_ended_claim_is_released_at_that_voter(self) -> None:
        """Rule E6."""
        self.permit.pursue("a")
        ((_, request), *_) = self.sent(GrantRequest)
        self.permit.relinquish("a")
        self.sent(GrantRelease)
        self.wire.deliver("flip1", GrantAnswer(0, 0, request.nonce, "ip", request.points))
        ((to, release),) = self.sent(GrantRelease)
        assert_that([to, release.points], equal_to(["flip1", (("a", FIRST),)]))

    def test_query_is_answered_with_a_release_only_for_ended_claims(self) -> None:
        self.permit.pursue("a")
        self.permit.relinquish("a")
        self.permit.pursue("a")
        self.sent(GrantRelease)
        self.wire.deliver("flip2", GrantQuery(0, 0, "ip", (("a", FIRST), ("a", SECOND))))
        ((to, release),) = self.sent(GrantRelease)
        assert_that([to, release.points], equal_to(["flip2", (("a", FIRST),)]))

    def test_refusal_releases_the_claim_and_requests_a_higher_number(self) -> None:
        self.permit.pursue("a")
        self.sent(GrantRequest)
        seen = ClaimNumber(500, 1)
        self.wire.deliver("flip1", GrantAnswer(0, 0, 1, "ip", (), (("a", seen),)))
        self.clock.advance(0)
        messages = [message for to, message in self.wire.take_sent() if to == "flip1"]
        assert isinstance(messages[0], GrantRelease)
        assert isinstance(messages[1], GrantRequest)
        assert_that(messages[0].points, equal_to((("a", FIRST),)))
        assert_that(messages[1].points[0][1] > seen, equal_to(True))

    def test_messages_about_an_unknown_system_are_ignored(self) -> None:
        self.wire.deliver("flip1", GrantAnswer(0, 0, 1, "job", (("a", FIRST),)))
        self.wire.deliver("flip1", GrantQuery(0, 0, "job", (("a", FIRST),)))
        assert_that(self.wire.take_sent(), empty())


class WatchdogTests(LeaseClientTestCase):
    """E5, E10: deadlines in the lease watchdog and in the daemon."""

    def test_begun_claim_is_armed_and_renewals_move_its_deadline(self) -> None:
        self.hold("a")
        deadline = 1000 + self.terms.permit
        assert_that(self.guard.deadlines["ip", "a"], close_to(deadline, 1e-6))
        self.clock.advance(1)
        self.grant("flip1", "flip2")
        assert_that(self.guard.deadlines["ip", "a"], close_to(deadline + 1, 1e-6))

    def test_granted_but_unbegun_claim_is_not_armed(self) -> None:
        self.permit.pursue("a")
        self.grant("flip1", "flip2")
        assert_that(self.guard.deadlines, equal_to({}))

    def test_unrenewed_permit_lapses_a_notice_before_the_deadline(self) -> None:
        self.hold("a")
        self.clock.advance(self.terms.permit - NOTICE - 0.001)
        assert_that([self.changed, self.permit.lapsed("a")], equal_to([[], False]))
        self.clock.advance(0.002)
        assert_that([self.changed, self.permit.lapsed("a")], equal_to([["a"], True]))
        assert_that(self.events, equal_to(["lapsed"]))
        assert_that(self.notes[0], matches_regexp(r"^ip: a:.*3\.7 s.*flip1, flip2, flip3"))

    def test_each_lapse_is_reported_once(self) -> None:
        self.hold("a", "b")
        self.clock.pump([0.1] * 80)
        assert_that(self.events, equal_to(["lapsed"]))
        assert_that(self.notes[0], contains_string("ip: a, b:"))
        self.grant("flip1", "flip2")
        self.clock.pump([0.1] * 80)
        assert_that(self.events, equal_to(["lapsed"] * 2))

    def test_permit_renewed_in_time_does_not_lapse(self) -> None:
        self.hold("a")
        for _ in range(100):
            self.clock.advance(0.1)
            self.grant("flip2", "flip3")
        assert_that([self.notes, self.changed], equal_to([[], []]))

    def test_older_claim_lapses_independently(self) -> None:
        self.hold("a")
        self.clock.advance(1)
        self.wire.take_sent()
        self.permit.pursue("b")
        for to, request in self.sent(GrantRequest):
            points = tuple(point for point in request.points if point[0] == "b")
            self.wire.deliver(to, GrantAnswer(0, 0, request.nonce, "ip", points))
        self.permit.begin("b", DOWN)
        self.changed.clear()
        self.clock.pump([0.01] * round((self.terms.permit - 1) / 0.01))
        assert_that(self.changed, equal_to(["a"]))

    def test_kill_is_delegated_to_the_watchdog(self) -> None:
        self.permit.kill("a")
        assert_that(self.guard.killed, equal_to([("ip", "a")]))

    def test_forced_release_by_the_watchdog_ends_the_permit(self) -> None:
        self.hold("a", "b")
        for observer in self.guard.observers:
            observer(ForcedRelease(("ip", "a"), ReleaseStage.BEGAN, "its deadline has passed"))
        assert_that(
            [self.permit.lapsed("a"), self.permit.lapsed("b"), self.changed],
            equal_to([True, False, ["a"]]),
        )
        assert_that(self.events, equal_to(["guarded"]))
        assert_that(self.notes[0], matches_regexp(r"^ip\b.*\ba: its deadline has passed"))
        for observer in self.guard.observers:
            observer(ForcedRelease(("ip", "a"), ReleaseStage.ENDED, "", 0.1))
        assert_that(self.changed, equal_to(["a", "a"]))

    def test_clock_jump_voids_permits_and_outstanding_requests(self) -> None:
        self.hold("a")
        self.clock.advance(1)
        late = self.requests_by_name()
        self.wall_offset += 0.6
        assert_that(self.permit.lapsed("a"), equal_to(True))
        self.clock.advance(0)
        assert_that(self.changed, equal_to(["a"]))
        assert_that(self.events, has_item("clock"))
        assert_that(self.notes[self.events.index("clock")], contains_string("+0.6 s"))
        for to, request in late:
            self.wire.deliver(to, GrantAnswer(0, 0, request.nonce, "ip", request.points))
        assert_that(self.permit.permitted("a"), equal_to(False))

    def test_clock_jump_without_claims_is_not_reported(self) -> None:
        self.wall_offset += 60
        self.client.act()
        assert_that([self.notes, self.changed], equal_to([[], []]))


class ForcedReconfigurationTests(LeaseClientTestCase):
    """Only flip1 remains a voter; the other two may have granted a rival."""

    def force(self) -> None:
        remaining = system(
            data=self.data, exclusive=True, hook_timeout=1.0, lease=5.0, voters=("flip1",)
        )
        self.client.switch(replace(config(remaining), revision=ERA), {"ip": self.guard})

    def test_late_answer_to_an_earlier_request_is_no_quorum(self) -> None:
        self.permit.pursue("a")
        request = dict(self.sent(GrantRequest))["flip1"]
        self.force()
        self.wire.deliver("flip1", GrantAnswer(0, 0, request.nonce, "ip", request.points))
        assert_that(self.permit.permitted("a"), equal_to(False))
        self.clock.advance(1)
        self.grant("flip1")
        assert_that(self.permit.permitted("a"), equal_to(True))


class LargeTests(LeaseClientTestCase):
    """More data points than fit one datagram."""

    data = tuple(f"{number:03d}" + "x" * 100 for number in range(50))
    room = 512 - 100

    def test_requests_and_releases_are_split_to_fit_datagrams(self) -> None:
        for datum in self.data:
            self.permit.pursue(datum)
        requests = [request for to, request in self.sent(GrantRequest) if to == "flip1"]
        self.check(requests)
        for datum in self.data:
            self.permit.relinquish(datum)
        self.check([release for to, release in self.sent(GrantRelease) if to == "flip1"])

    def test_longest_data_point_fits_the_smallest_datagram(self) -> None:
        post = self.wire.post(room=512 - 99 - 64)
        bare = GrantRequest(2**62 - 1, 2**64 - 1, 2**64 - 1, "s" * 64, b"hash" * 2, 86_400_000, ())
        number = ClaimNumber(2**62 - 1, 2**62 - 1)
        for points in post.split([("x" * 256, number)] * 2, bare):
            assert_that(len(points), equal_to(1))

    def check(self, messages: Sequence[GrantRequest | GrantRelease]) -> None:
        assert_that([len(encode(m)) for m in messages if len(encode(m)) > self.room], empty())
        assert_that([datum for m in messages for datum, _ in m.points], equal_to([*self.data]))
        assert_that(len(messages), less_than(26))


class LocalTests(LeaseClientTestCase):
    """A claimant that is a voter, too."""

    voters = ("flip1", "flip2", "me")

    def test_messages_to_the_local_voter_bypass_the_network(self) -> None:
        self.local_messages.clear()
        self.permit.pursue("a")
        self.clock.advance(0)
        self.permit.relinquish("a")
        self.clock.advance(0)
        assert_that(
            [type(message) for message in self.local_messages],
            equal_to([GrantRequest, GrantRelease]),
        )
        assert_that({to for to, _ in self.wire.take_sent()}, equal_to({"flip1", "flip2"}))
