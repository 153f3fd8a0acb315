"""Tests for `flip.exclusive.renewal_batches`: a claim among others fares as it would alone."""

from __future__ import annotations

import random

from hamcrest import assert_that, equal_to, has_length

from flip.exclusive.renewal_batches import NEVER, RenewalBatches
from tests.exclusive.test_claimant import FIRST, SECOND, TERMS, VOTERS, ClaimantTestCase

DATA = "abc"


class Alone:
    """One claim, by the words of E2 and E5."""

    def __init__(self) -> None:
        self.granted = {}
        self.deadline = NEVER

    def grant(self, voter: str, sent: float) -> None:
        self.granted[voter] = max(sent, self.granted.get(voter, sent))
        if len(self.granted) >= TERMS.quorum:
            self.deadline = sorted(self.granted.values())[-TERMS.quorum] + TERMS.permit


class LotTests(ClaimantTestCase):
    def test_as_if_alone(self) -> None:
        """Whatever is asked, answered in part or late, ended and forfeited, in whatever order."""
        rng, claimant, questions = random.Random(1), self.claimant, []
        alone = {datum: Alone() for datum in DATA}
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
                questions.append((nonce, voter, self.now, asked))
            elif step == "answer" and questions:
                question, voter, sent, asked = rng.choice(questions[-6:])
                yes = [(datum, number) for datum, (number, _) in asked.items() if datum in some]
                claimant.answered(voter, question, yes if len(yes) < len(asked) else None, self.now)
                for datum, _ in yes:
                    asked[datum][1].grant(voter, sent)
            elif step == "wait":
                self.now += rng.uniform(0, 0.3)
                claimant.expire(self.now)
            elif step == "end":
                claimant.relinquish(some[0])
                alone[some[0]] = Alone()
            elif step == "forfeit":
                claimant.forfeit(some[:1])
                alone[some[0]] = Alone()
            found = [max(self.now, claimant.deadline(datum) or NEVER) for datum in DATA]
            assert_that(found, equal_to([max(self.now, alone[datum].deadline) for datum in DATA]))

    def test_all_of_then(self) -> None:
        """What stood for all claims stands for none that came since, nor for one that went."""
        lots = RenewalBatches()
        lots.add("a", FIRST)
        then = lots.claims(list(lots))
        lots.add("b", SECOND)
        assert_that([lot.claims for lot in lots.apart(then)], equal_to([{"a": FIRST}]))
        assert_that(lots.claims(list(lots)), has_length(2))
        lots.remove("a")
        assert_that(lots.claims(list(lots)), equal_to({"b": SECOND}))

    def test_one_lot_after_a_renewal(self) -> None:
        """What was granted at different times is renewed as one."""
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
