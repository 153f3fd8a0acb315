"""Batches of claims with identical grants, so that renewing thousands costs the same as one.

An event that affects part of a batch first splits that part off. A claim therefore never has more
grants than it would have if tracked individually.

`Claimant` keeps its claims here. Every operation must preserve this (lemma 4 in
docs/internals/leases.md): if a batch has a time for a voter, that voter has granted each of its
claims, to a request sent at that time or later.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from flip.cluster.wire.messages import ClaimNumber

NEVER = float("-inf")  # the deadline of a claim that no quorum has granted
Claims = Mapping[str, ClaimNumber]  # by data point


@dataclass(slots=True, eq=False)
class RenewalBatch:
    """A set of claims that share the same grants and renewal schedule.

    :ivar granted: per voter, the send time of the newest request that it granted.
    :ivar due: per voter, the time of the next request; a missing voter is due at once.
    :ivar deadline: the time at which the resources must be released.
    :ivar split: the start of a split vote, in which some voters, but no quorum, have granted the
        claims; otherwise None. It is unrelated to the splitting of batches.
    """

    claims: dict[str, ClaimNumber] = field(default_factory=dict)
    granted: dict[str, float] = field(default_factory=dict)
    due: dict[str, float] = field(default_factory=dict)
    deadline: float = NEVER
    split: float | None = None

    @property
    def blank(self) -> bool:
        """True if the batch is still in its initial state, before any request."""
        return not self.granted and not self.due and self.deadline == NEVER and self.split is None


class RenewalBatches:
    """The claims of one system, partitioned into renewal batches.

    :ivar of: the batch of each claimed data point.
    """

    def __init__(self) -> None:
        self.of: dict[str, RenewalBatch] = {}
        self._batches: dict[RenewalBatch, None] = {}  # oldest first; no batch is empty
        self._all_claims: Claims | None = None  # cached until a claim is added or removed

    def __iter__(self) -> Iterator[RenewalBatch]:
        return iter(self._batches)

    def __len__(self) -> int:
        return len(self._batches)

    def add(self, datum: str, number: ClaimNumber) -> None:
        """Add a claim, replacing any existing claim to the data point."""
        self.remove(datum)
        # A new claim may share only a batch that has no grants, which it would otherwise inherit.
        batch = next(reversed(self._batches), None)
        if batch is None or not batch.blank:
            batch = RenewalBatch()
            self._batches[batch] = None
        batch.claims[datum] = number
        self.of[datum] = batch
        self._all_claims = None

    def remove(self, datum: str) -> ClaimNumber | None:
        """Remove the claim to a data point; return its number, or None if there was none."""
        batch = self.of.pop(datum, None)
        if batch is None:
            return None
        self._all_claims = None
        if len(batch.claims) == 1:
            del self._batches[batch]
        return batch.claims.pop(datum)

    def claims(self, batches: list[RenewalBatch]) -> Claims:
        """Return a snapshot of the claims of distinct, current batches. It must not be changed.

        The snapshot of all batches stays the same object until a claim is added or removed.
        """
        are_all = len(batches) >= len(self._batches)
        if not are_all:
            return _claims_of(batches)
        if self._all_claims is None:
            self._all_claims = _claims_of(batches)
        return self._all_claims

    def apart(self, claims: Claims) -> list[RenewalBatch]:
        """Split off and return batches with exactly these claims, ignoring claims that ended."""
        if claims is self._all_claims:  # the snapshot from `claims`, and none has changed since
            return list(self._batches)
        parts: defaultdict[RenewalBatch, dict[str, ClaimNumber]] = defaultdict(dict)
        for datum, number in claims.items():
            batch = self.of.get(datum)
            if batch is not None and batch.claims[datum] == number:
                parts[batch][datum] = number
        return [self._split_off(batch, part) for batch, part in parts.items()]

    def _split_off(self, batch: RenewalBatch, claims: dict[str, ClaimNumber]) -> RenewalBatch:
        """Return a batch with only `claims`, which are taken out of `batch` unless they are all."""
        if len(claims) == len(batch.claims):
            return batch
        part = replace(batch, claims=claims, granted=dict(batch.granted), due=dict(batch.due))
        self._batches[part] = None
        for datum in claims:
            del batch.claims[datum]
            self.of[datum] = part
        return part

    def join(self, now: float, oldest: float) -> None:
        """Merge the batches that have a quorum from the same grants.

        Batches without a quorum stay separate, so that each is requested in turn when there are too
        many claims to request at once.

        :param oldest: grants for requests sent at or before this time have expired.
        """
        if len(self._batches) <= 1:
            return
        by_state: defaultdict[Hashable, list[RenewalBatch]] = defaultdict(list)
        for batch in self._batches:
            if batch.deadline > now:  # only a quorum's grants set a deadline
                valid_grants = frozenset(
                    (voter, sent) for voter, sent in batch.granted.items() if sent > oldest
                )
                by_state[batch.deadline, batch.split, valid_grants].append(batch)
        for group in by_state.values():
            *smaller, largest = sorted(group, key=lambda batch: len(batch.claims))
            for batch in smaller:
                largest.claims.update(batch.claims)
                # The valid grants are equal, but the expired ones may differ.
                largest.granted = _earlier(largest.granted, batch.granted)
                largest.due = _earlier(largest.due, batch.due)
                self.of.update(dict.fromkeys(batch.claims, largest))
                del self._batches[batch]


def _claims_of(batches: list[RenewalBatch]) -> Claims:
    claims: dict[str, ClaimNumber] = {}
    for batch in batches:
        claims.update(batch.claims)
    return claims


def _earlier(first: Mapping[str, float], second: Mapping[str, float]) -> dict[str, float]:
    """Return the earlier time for each voter; a voter missing from either mapping is omitted."""
    return {voter: min(at, second[voter]) for voter, at in first.items() if voter in second}
