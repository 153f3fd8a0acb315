"""Tests for `flip.cluster.leases.claimant`: rules E1, E2, E5, E6, E7 and E8."""

from __future__ import annotations

import random

from hamcrest import assert_that, close_to, empty, equal_to, greater_than, less_than, none
from hypothesis import given
from hypothesis import strategies as st

from flip.cluster.leases.claimant import FEWEST_TRIES, Claimant
from flip.cluster.leases.lease import NOTICE, RENEWALS, LeaseTerms
from flip.cluster.wire.messages import ClaimNumber
from tests.support.samples import examples
from tests.unit.cluster.leases.claimant_case import (
    FIRST,
    PATIENCE,
    SECOND,
    TERMS,
    VOTERS,
    ClaimantTestCase,
)


class QuorumTests(ClaimantTestCase):
    """E2, E5: the permit that grants give, and its duration."""

    def test_grant_that_completes_a_majority_permits(self) -> None:
        self.claimant.pursue("a")
        nonces = self.ask_all()
        assert_that(self.answer("v1", nonces["v1"]), empty())
        assert_that(self.permitted(), equal_to(False))
        assert_that(self.answer("v3", nonces["v3"]), equal_to(["a"]))
        assert_that(self.permitted(), equal_to(True))
        assert_that(self.answer("v2", nonces["v2"]), empty())

    def test_repeated_grants_from_one_voter_count_once(self) -> None:
        self.claimant.pursue("a")
        for _ in range(3):
            self.grant("a", ("v1",))
            self.now += PATIENCE
        assert_that(self.permitted(), equal_to(False))

    def test_grant_is_dated_by_its_request(self) -> None:
        """Covers E-b."""
        self.claimant.pursue("a")
        nonces = self.ask_all()
        self.now += 2
        for voter, nonce in nonces.items():
            self.answer(voter, nonce)
        assert_that(self.deadline(), close_to(1000 + TERMS.permit, 1e-9))

    def test_grants_read_after_a_long_stall_permit_nothing(self) -> None:
        """Covers E-e."""
        self.claimant.pursue("a")
        nonces = self.ask_all()
        self.now += TERMS.permit - NOTICE + 1e-6
        for voter, nonce in nonces.items():
            assert_that(self.answer(voter, nonce), empty())
        assert_that(self.permitted(), equal_to(False))

    def test_deadline_follows_the_newest_quorum(self) -> None:
        """With three voters, that is the second newest grant."""
        self.claimant.pursue("a")
        for seconds, voter in ((0.0, "v1"), (1.0, "v2"), (0.5, "v3")):
            self.now += seconds
            self.grant("a", (voter,))
        assert_that(self.deadline(), close_to(1001 + TERMS.permit, 1e-9))

    def test_permit_ends_a_margin_and_a_notice_before_the_lease(self) -> None:
        self.claimant.pursue("a")
        self.grant()
        self.now += TERMS.lease - TERMS.margin - NOTICE - 0.001
        assert_that(self.permitted(), equal_to(True))
        self.now += 0.002
        assert_that(self.permitted(), equal_to(False))
        assert_that(self.deadline(), close_to(self.now + NOTICE, 0.01))

    def test_grant_with_the_wrong_nonce_or_voter_is_ignored(self) -> None:
        self.claimant.pursue("a")
        nonces = self.ask_all()
        for voter, nonce in (("v1", nonces["v2"]), ("v2", nonces["v1"]), ("v3", 999)):
            self.answer(voter, nonce)
        assert_that(self.claimant.grants("a"), equal_to({}))

    def test_grant_for_another_claim_or_unrequested_data_point_is_ignored(self) -> None:
        self.claimant.pursue("a")
        nonce = self.ask("v1")
        self.answer("v1", nonce, "a", SECOND)
        self.claimant.pursue("b")
        self.answer("v1", nonce, "b", SECOND)
        assert_that([self.claimant.grants(datum) for datum in "ab"], equal_to([{}, {}]))

    def test_grant_for_an_ended_claim_does_not_count_for_the_next(self) -> None:
        """Covers E-f."""
        self.claimant.pursue("a")
        nonces = self.ask_all()
        self.claimant.relinquish("a")
        self.claimant.pursue("a")
        for voter, nonce in nonces.items():
            self.answer(voter, nonce)
        assert_that(self.claimant.grants("a"), equal_to({}))

    def test_grant_after_a_refusal_is_dated_by_the_original_request(self) -> None:
        self.claimant.pursue("a")
        nonces = self.ask_all()
        self.claimant.refused([("a", FIRST)], self.now)
        self.now += 1
        for voter, nonce in nonces.items():
            self.answer(voter, nonce)
        assert_that(self.deadline(), close_to(1000 + TERMS.permit, 1e-9))

    def test_forfeit_voids_existing_and_outstanding_grants(self) -> None:
        self.claimant.pursue("a")
        self.grant("a", ("v1", "v2"))
        late = self.ask("v3")
        self.claimant.forfeit()
        self.answer("v3", late)
        assert_that(self.claimant.grants("a"), equal_to({}))
        self.grant()
        assert_that(self.permitted(), equal_to(True))

    def test_forfeiting_one_data_point_leaves_the_others(self) -> None:
        self.claimant.pursue("a")
        self.claimant.pursue("b")
        late = self.ask("v1")
        self.grant("b")
        self.claimant.forfeit(["a"])
        self.answer("v1", late, "a", FIRST)
        assert_that(self.claimant.grants("a"), equal_to({}))
        assert_that(self.permitted("b"), equal_to(True))


class ChangedVotersTests(ClaimantTestCase):
    """The voter v4 is removed, which lowers the quorum from three to two."""

    def setUp(self) -> None:
        super().setUp()
        self.claimant.switch(LeaseTerms((*VOTERS, "v4"), TERMS.lease, TERMS.margin), "a", PATIENCE)
        self.claimant.pursue("a")
        self.nonces = self.ask_all()
        self.nonces["v4"] = 4444
        self.claimant.asked(4444, "v4", {"a": FIRST}, self.now)

    def test_grant_of_a_removed_voter_does_not_count(self) -> None:
        """v1 and v4 are a majority of neither list, so v2 and v3 could grant a second lease."""
        self.answer("v4", self.nonces["v4"])
        self.claimant.switch(TERMS, "a", PATIENCE)
        self.answer("v1", self.nonces["v1"])
        assert_that(self.permitted(), equal_to(False))

    def test_lease_ends_at_its_deadline_if_too_few_grants_remain(self) -> None:
        """The watchdog device is fed according to that end."""
        for voter in ("v1", "v2", "v4"):
            self.answer(voter, self.nonces[voter])
        deadline = self.deadline()
        voters = (*VOTERS, "v5")
        self.claimant.switch(LeaseTerms(voters, TERMS.lease, TERMS.margin), "a", PATIENCE)
        assert_that(self.claimant.lease_end("a"), equal_to(deadline))

    def test_late_grant_counts_only_from_a_remaining_voter(self) -> None:
        self.claimant.switch(TERMS, "a", PATIENCE)
        for voter, permitted in (("v1", False), ("v4", False), ("v2", True)):
            self.answer(voter, self.nonces[voter])
            assert_that(self.permitted(), equal_to(permitted), voter)


class ChangedLeaseTests(ClaimantTestCase):
    """A request sent before the lease changed is granted for the old duration."""

    def change(self, lease: float) -> None:
        """Switch to a different lease duration."""
        self.claimant.switch(LeaseTerms(VOTERS, lease, TERMS.margin), "abc", PATIENCE)

    def test_longer_lease_needs_a_quorum_of_new_grants(self) -> None:
        self.claimant.pursue("a")
        nonces = self.ask_all()
        self.answer("v1", nonces["v1"])
        self.change(10.0)
        self.answer("v2", nonces["v2"])
        assert_that(self.deadline(), close_to(1000 + TERMS.permit, 1e-9))
        self.now += 1
        self.grant("a", ("v3",))
        assert_that(self.deadline(), close_to(1000 + TERMS.permit, 1e-9))
        self.grant("a", ("v1",))
        assert_that(self.deadline(), close_to(1001 + 10 - TERMS.margin, 1e-9))

    def test_shorter_lease_does_not_shorten_existing_grants(self) -> None:
        self.claimant.pursue("a")
        self.grant("a")
        self.change(3.0)
        assert_that(self.deadline(), close_to(1000 + TERMS.permit, 1e-9))
        self.now += 1
        self.grant("a")
        assert_that(self.deadline(), close_to(1000 + TERMS.permit, 1e-9))


class RenewalTests(ClaimantTestCase):
    """E8: when each voter is asked."""

    def setUp(self) -> None:
        super().setUp()
        self.claimant.pursue("a")

    def test_new_claim_is_due_at_every_voter(self) -> None:
        assert_that([self.due(voter) for voter in VOTERS], equal_to([["a"]] * 3))

    def test_silent_voter_is_retried_six_times_per_ping_timeout(self) -> None:
        self.ask("v1")
        assert_that(self.due("v1"), empty())
        self.now += PATIENCE / FEWEST_TRIES + 1e-9
        assert_that(self.due("v1"), equal_to(["a"]))

    def test_grant_is_renewed_at_least_four_times_per_permit(self) -> None:
        self.grant()
        for voter in VOTERS:
            self.now = 1000.0
            while not self.due(voter):
                self.now += 0.01
            assert_that(self.now - 1000, less_than(TERMS.permit / RENEWALS + 0.02))
            assert_that(self.now - 1000, greater_than(0.75 * TERMS.permit / RENEWALS))

    def test_grant_is_dated_by_its_own_request_not_a_later_one(self) -> None:
        first = self.ask("v1")
        self.now += 1
        self.ask("v1")
        self.answer("v1", first)
        assert_that(self.claimant.grants("a"), equal_to({"v1": 1000.0}))

    def test_late_reply_does_not_backdate_a_newer_grant(self) -> None:
        first = self.ask("v1")
        self.now += 1
        self.answer("v1", self.ask("v1"))
        self.answer("v1", first)
        assert_that(self.claimant.grants("a"), equal_to({"v1": 1001.0}))

    @examples(100)
    @given(st.lists(st.tuples(st.sampled_from(VOTERS), st.floats(0, 2), st.booleans())))
    def test_permitted_exactly_while_a_quorum_of_grants_is_recent(
        self, steps: list[tuple[str, float, bool]]
    ) -> None:
        self.setUp()
        asked: dict[str, float] = {}
        for voter, pause, answers in steps:
            self.now += pause
            if self.due(voter):
                sent, nonce = self.now, self.ask(voter)
                self.now += pause / 2
                if answers:
                    asked[voter] = sent
                    self.answer(voter, nonce)
            young = sum(self.now - sent < TERMS.permit - NOTICE for sent in asked.values())
            assert_that(self.permitted(), equal_to(young >= TERMS.quorum))


class SilentVoterTests(ClaimantTestCase):
    """Voters that do not answer."""

    def setUp(self) -> None:
        super().setUp()
        self.claimant.pursue("a")

    def test_voter_is_silent_a_lease_after_its_oldest_unanswered_request(self) -> None:
        nonces = self.ask_all()
        self.claimant.heard("v1", nonces["v1"])
        self.now += TERMS.lease
        assert_that(self.claimant.unreachable(self.now), equal_to({}))
        self.ask_all()
        self.now += 1
        silent = self.claimant.unreachable(self.now)
        assert_that(silent, equal_to({"v2": TERMS.lease + 1, "v3": TERMS.lease + 1}))

    def test_any_reply_to_its_own_request_ends_a_voters_silence(self) -> None:
        nonces = self.ask_all()
        self.now += TERMS.lease
        self.ask_all()
        self.now += 1
        self.claimant.heard("v2", nonces["v3"])
        self.claimant.heard("v2", 999)
        assert_that(list(self.claimant.unreachable(self.now)), equal_to([*VOTERS]))
        late = self.ask("v2")
        self.claimant.heard("v2", late)
        assert_that(list(self.claimant.unreachable(self.now)), equal_to(["v1", "v3"]))

    def test_time_without_requests_does_not_count_as_silence(self) -> None:
        self.ask_all()
        self.now += 100
        assert_that(self.claimant.unreachable(self.now), equal_to({}))
        for _ in range(2):
            self.ask("v2")
            self.now += TERMS.lease
        assert_that(self.claimant.unreachable(self.now), equal_to({"v2": 2 * TERMS.lease}))

    def test_no_voter_is_silent_without_claims(self) -> None:
        self.ask_all()
        self.claimant.relinquish("a")
        self.now += 100
        assert_that(self.claimant.unreachable(self.now), equal_to({}))


class WithdrawalTests(ClaimantTestCase):
    """E6: grants that are not needed are released."""

    def test_contested_minority_claim_is_withdrawn_after_ping_timeout(self) -> None:
        self.claimant.pursue("a")
        self.grant("a", ("v1",))
        self.now += PATIENCE - 0.01
        self.contest()
        assert_that(self.claimant.expire(self.now), empty())
        self.now += 0.02
        assert_that(self.claimant.expire(self.now), equal_to([("a", FIRST)]))
        assert_that(self.due("v1"), empty())

    def test_withdrawn_claim_is_retried_with_the_next_number_after_a_pause(self) -> None:
        self.claimant.pursue("a")
        self.grant("a", ("v1",))
        self.now += PATIENCE
        self.contest()
        self.claimant.expire(self.now)
        assert_that(self.claimant.active, equal_to(True))
        self.claimant.pursue("a")
        assert_that(self.claimant.number("a"), none())
        self.now += PATIENCE / 2
        self.claimant.expire(self.now)
        assert_that(self.claimant.number("a"), equal_to(SECOND))

    def test_backoff_is_growing_bounded_and_random(self) -> None:
        pauses = []
        for _ in range(12):
            self.claimant.pursue("a")
            self.grant("a", ("v1",))
            self.now += PATIENCE
            self.contest()
            self.claimant.expire(self.now)
            began = self.now
            while self.claimant.number("a") is None:
                self.now += 0.01
                self.claimant.expire(self.now)
            pauses.append(self.now - began)
        assert_that(pauses[0], less_than(PATIENCE / 2 + 0.02))
        assert_that(max(pauses), greater_than(2 * PATIENCE))
        assert_that(max(pauses), less_than(4 * PATIENCE + 0.02))
        assert_that(len({round(pause, 2) for pause in pauses[4:]}), greater_than(5))

    def test_uncontested_claim_waits_for_a_slow_voter(self) -> None:
        """A new claim would not make the voter faster."""
        self.claimant.pursue("a")
        self.contest()  # with a dead owner, whose lease has now expired
        self.now += PATIENCE
        self.grant("a", ("v1",))
        self.now += 10 * PATIENCE
        assert_that(self.claimant.expire(self.now), empty())
        self.contest()
        assert_that(self.claimant.expire(self.now), equal_to([("a", FIRST)]))

    def test_claim_without_grants_is_not_withdrawn(self) -> None:
        self.claimant.pursue("a")
        self.ask_all()
        self.now += 10 * PATIENCE
        assert_that(self.claimant.expire(self.now), empty())
        assert_that(self.due("v1"), equal_to(["a"]))

    def test_begun_claim_is_never_withdrawn(self) -> None:
        """Only the `down` hook ends it."""
        self.claimant.pursue("a")
        self.grant("a", ("v1", "v2"))
        self.claimant.begin("a")
        self.now += 100
        for _ in range(3):
            assert_that(self.claimant.expire(self.now), empty())
            self.now += 100

    def test_unbegun_claim_that_lost_its_quorum_is_withdrawn_when_contested(self) -> None:
        self.claimant.pursue("a")
        self.grant("a", ("v1", "v2"))
        self.now += 3
        assert_that([self.claimant.expire(self.now), self.permitted()], equal_to([[], True]))
        self.now += 1
        self.grant("a", ("v1",))
        assert_that([self.claimant.expire(self.now), self.permitted()], equal_to([[], False]))
        self.now += PATIENCE
        self.contest()
        assert_that(self.claimant.expire(self.now), equal_to([("a", FIRST)]))

    def test_relinquished_claim_ends_immediately(self) -> None:
        self.claimant.pursue("a")
        assert_that(self.claimant.relinquish("a"), equal_to(FIRST))
        assert_that(self.claimant.active, equal_to(False))
        assert_that(self.claimant.relinquish("a"), none())

    def test_relinquished_claim_is_not_retried_after_a_pause(self) -> None:
        self.claimant.pursue("a")
        self.grant("a", ("v1",))
        self.now += PATIENCE
        self.claimant.expire(self.now)
        self.claimant.relinquish("a")
        self.now += 100
        self.claimant.expire(self.now)
        assert_that(self.claimant.number("a"), none())

    def test_refusal_with_a_higher_number_renumbers_the_claim(self) -> None:
        """Rule E1."""
        self.claimant.pursue("a")
        self.ask_all()
        seen = ClaimNumber(500, 3)
        assert_that(self.claimant.refused([("a", seen)], self.now), equal_to([("a", FIRST)]))
        number = self.claimant.number("a")
        assert number is not None
        assert_that(number, greater_than(seen))
        assert_that(self.claimant.refused([("a", seen)], self.now), empty())

    def test_refusal_with_a_higher_number_does_not_affect_a_begun_claim(self) -> None:
        self.claimant.pursue("a")
        self.grant()
        self.claimant.begin("a")
        assert_that(self.claimant.refused([("a", ClaimNumber(500, 3))], self.now), empty())
        assert_that(self.claimant.number("a"), equal_to(FIRST))


class EndedClaimTests(ClaimantTestCase):
    """E7: the claims whose grants a voter may revoke."""

    def over(self, *numbers: ClaimNumber) -> list[ClaimNumber]:
        return [number for _, number in self.claimant.over([("a", number) for number in numbers])]

    def test_earlier_claims_have_ended_but_the_current_one_has_not(self) -> None:
        self.claimant.pursue("a")
        self.claimant.relinquish("a")
        self.claimant.pursue("a")
        assert_that(self.over(FIRST, SECOND), equal_to([FIRST]))

    def test_all_claims_have_ended_when_there_is_no_current_one(self) -> None:
        self.claimant.pursue("a")
        self.claimant.relinquish("a")
        assert_that(self.over(FIRST), equal_to([FIRST]))

    def test_number_above_the_current_claim_is_not_reported_as_ended(self) -> None:
        """Releasing it would also end the current claim."""
        self.claimant.pursue("a")
        assert_that(self.over(ClaimNumber(500, 1)), empty())
        self.claimant.relinquish("a")
        self.claimant.pursue("a")
        assert_that(self.over(ClaimNumber(500, 1)), equal_to([ClaimNumber(500, 1)]))

    def test_claim_of_an_earlier_run_ends_only_after_down_has_run(self) -> None:
        claimant = Claimant(TERMS, "ab", self.numbers, random.Random(1), timeout=PATIENCE)
        earlier = ClaimNumber(99, 7)
        assert_that(claimant.over([("a", earlier)]), empty())
        released = claimant.relinquish("a")
        assert released is not None
        assert_that(released, greater_than(earlier))
        assert_that(released, less_than(self.numbers.next()))
        assert_that(claimant.over([("a", earlier), ("b", earlier)]), equal_to([("a", earlier)]))
