"""Tests for `flip.cluster.leases.renewal_batches`: batching does not change a claim's deadline."""

from __future__ import annotations

import random

from hamcrest import assert_that, equal_to, has_length

from flip.cluster.leases.renewal_batches import NEVER, RenewalBatches
from tests.unit.cluster.leases.claimant_case import FIRST, SECOND, TERMS, VOTERS, ClaimantTestCase

DATA = "abc"


class ReferenceClaim:
    """A single claim that implements E2 and E5 literally."""

    def __init__(self) -> None:
        self.granted = {}
        self.deadline = NEVER

    def grant(self, voter: str, sent: float) -> None:
        self.granted[voter] = max(sent, self.granted.get(voter, sent))
        if len(self.granted) >= TERMS.quorum:
            self.deadline = sorted(self.granted.values())[-TERMS.quorum] + TERMS.permit


class RenewalBatchTests(ClaimantTestCase):
    def test_batched_claims_have_the_same_deadlines_as_single_ones(self) -> None:
        """The schedule mixes requests, partial and late grants, releases and forfeits."""
        rng, claimant, requests = random.Random(1), self.claimant, []
        alone = {datum: ReferenceClaim() for datum in DATA}
        for nonce in range(20_000):
            for datum in DATA:
                claimant.pursue(datum)
            some, voter = rng.sample(DATA, rng.randint(1, len(DATA))), rng.choice(VOTERS)
            (step,) = rng.choices(("ask", "answer", "wait", "end", "forfeit"), (30, 60, 30, 1, 1))
            if step == "ask":
                whole, named = claimant.renewal(voter, self.now, len(some))
                claims = rng.choice((whole, dict(named)))
                claimant.asked(nonce, voter, claims, self.now)
                asked = {datum: (number, alone[datum]) for datum, number in claims.items()}
                requests.append((nonce, voter, self.now, asked))
            elif step == "answer" and requests:
                request, voter, sent, asked = rng.choice(requests[-6:])
                yes = [(datum, number) for datum, (number, _) in asked.items() if datum in some]
                claimant.answered(voter, request, yes if len(yes) < len(asked) else None, self.now)
                for datum, _ in yes:
                    asked[datum][1].grant(voter, sent)
            elif step == "wait":
                self.now += rng.uniform(0, 0.3)
                claimant.expire(self.now)
            elif step == "end":
                claimant.relinquish(some[0])
                alone[some[0]] = ReferenceClaim()
            elif step == "forfeit":
                claimant.forfeit(some[:1])
                alone[some[0]] = ReferenceClaim()
            found = [max(self.now, claimant.deadline(datum) or NEVER) for datum in DATA]
            assert_that(found, equal_to([max(self.now, alone[datum].deadline) for datum in DATA]))

    def test_batch_snapshot_excludes_later_and_removed_claims(self) -> None:
        batches = RenewalBatches()
        batches.add("a", FIRST)
        snapshot = batches.claims(list(batches))
        batches.add("b", SECOND)
        assert_that([batch.claims for batch in batches.apart(snapshot)], equal_to([{"a": FIRST}]))
        assert_that(batches.claims(list(batches)), has_length(2))
        batches.remove("a")
        assert_that(batches.claims(list(batches)), equal_to({"b": SECOND}))

    def test_claims_granted_at_different_times_merge_on_renewal(self) -> None:
        for datum in DATA:
            self.claimant.pursue(datum)
            self.grant(datum)
            self.now += 0.01
        self.claimant.expire(self.now)
        assert_that(list(self.claimant.alike()), has_length(len(DATA)))
        self.now += TERMS.renewal
        for voter, nonce in self.ask_all().items():
            self.claimant.answered(voter, nonce, None, self.now)
        self.claimant.expire(self.now)
        assert_that(list(self.claimant.alike()), has_length(1))
