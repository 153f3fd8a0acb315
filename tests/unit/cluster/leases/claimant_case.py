"""The base class of tests of a claimant."""

import random
from collections.abc import Iterable

from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.leases.claim_numbers import ClaimNumberSource
from flip.cluster.leases.claimant import Claimant
from flip.cluster.leases.lease import LeaseTerms
from flip.cluster.wire.messages import ClaimNumber

VOTERS = ("v1", "v2", "v3")
TERMS = LeaseTerms(VOTERS, 5.0, 1.3)
PATIENCE = 1.5
FIRST, SECOND = ClaimNumber(100, 1), ClaimNumber(100, 2)


class ClaimantTestCase(SynchronousTestCase):
    """A claimant of the data points a, b and c, which starts at 1,000 s."""

    def setUp(self) -> None:
        self.now = 1000.0
        self.nonce = 0
        self.numbers = ClaimNumberSource(100, random.Random(1), lambda generation: None)
        self.claimant = Claimant(TERMS, "abc", self.numbers, random.Random(2), timeout=PATIENCE)
        for datum in "abc":  # `down` has run for the leftovers of an earlier run
            self.claimant.relinquish(datum)

    def ask(self, voter: str) -> int:
        """Request the claims that are due from a voter, and return the nonce."""
        self.nonce += 1
        points = self.due_claims(voter)
        self.claimant.asked(self.nonce, voter, dict(points), self.now)
        return self.nonce

    def ask_all(self) -> dict[str, int]:
        return {voter: self.ask(voter) for voter in VOTERS}

    def answer(
        self, voter: str, nonce: int, data: str = "a", number: ClaimNumber = FIRST
    ) -> list[str]:
        """Deliver a voter's grant, and return the data points that it permits."""
        granted = [(datum, number) for datum in data]
        return self.claimant.answered(voter, nonce, granted, self.now).permitted

    def grant(self, datum: str = "a", voters: Iterable[str] = VOTERS) -> None:
        """Have voters grant a data point immediately."""
        number = self.claimant.number(datum)
        assert number is not None
        for voter in voters:
            self.answer(voter, self.ask(voter), datum, number)

    def contest(self, datum: str = "a") -> None:
        """Record that another node also claims a data point."""
        number = self.claimant.number(datum)
        assert number is not None
        self.claimant.contested([(datum, number)], self.now)

    def permitted(self, datum: str = "a") -> bool:
        return self.claimant.permitted(datum, self.now)

    def deadline(self) -> float:
        """Return the release deadline of "a", or 0 without a quorum."""
        return self.claimant.deadline("a") or 0.0

    def due(self, voter: str) -> list[str]:
        return [datum for datum, _ in self.due_claims(voter)]

    def due_claims(self, voter: str) -> list[tuple[str, ClaimNumber]]:
        """Return all claims that are due from a voter, whether by hash or by name."""
        batches = self.claimant._due_batches(voter, self.now)
        return [claim for batch in batches for claim in batch.claims.items()]
