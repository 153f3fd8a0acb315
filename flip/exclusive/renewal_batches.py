"""Batches of claims with identical grants, so that renewing thousands costs the same as one.

An event that affects part of a batch first splits that part off. A claim therefore never has more
grants than it would have if tracked individually.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from flip.wire.messages import ClaimNumber

NEVER = float("-inf")  # the deadline of a claim that no quorum has granted
Claims = Mapping[str, ClaimNumber]  # by data point


@dataclass(slots=True, eq=False)
class RenewalBatch:
    """A set of claims that share the same grants and renewal schedule.

    :ivar granted: per voter, the send time of the newest request that it granted.
    :ivar due: per voter, the time of the next request; a missing voter is due at once.
    :ivar deadline: the time at which the resources must be released.
    :ivar split: the time since which some voters, but no quorum, have granted the claims.
    """

    claims: dict[str, ClaimNumber] = field(default_factory=dict)
    granted: dict[str, float] = field(default_factory=dict)
    due: dict[str, float] = field(default_factory=dict)
    deadline: float = NEVER
    split: float | None = None

    @property
    def blank(self) -> bool:
        """True if the batch is still in its initial state, before any request."""
        return not (self.granted or self.due) and (self.deadline, self.split) == (NEVER, None)


class RenewalBatches:
    """The claims of one system, partitioned into renewal batches.

    :ivar of: the batch of each claimed data point.
    """

    def __init__(self) -> None:
        self.of: dict[str, RenewalBatch] = {}
        self._batches: dict[RenewalBatch, None] = {}  # oldest first; no batch is empty
        self._all: Claims | None = None  # cached until a claim is added or removed

    def __iter__(self) -> Iterator[RenewalBatch]:
        return iter(self._batches)

    def __len__(self) -> int:
        return len(self._batches)

    def add(self, datum: str, number: ClaimNumber) -> None:
        """Add a claim, replacing any existing claim to the data point."""
        self.remove(datum)
        batch = next(reversed(self._batches), None)
        if batch is None or not batch.blank:
            batch = RenewalBatch()
            self._batches[batch] = None
        batch.claims[datum], self.of[datum], self._all = number, batch, None

    def remove(self, datum: str) -> ClaimNumber | None:
        """Remove the claim to a data point; return its number, or None if there was none."""
        batch = self.of.pop(datum, None)
        if batch is None:
            return None
        self._all = None
        if len(batch.claims) == 1:
            del self._batches[batch]
        return batch.claims.pop(datum)

    def claims(self, batches: list[RenewalBatch]) -> Claims:
        """Return a snapshot of the batches' claims; for all batches, it is a cached object."""
        if len(batches) < len(self._batches):
            return _united(batches)
        if self._all is None:
            self._all = _united(batches)
        return self._all

    def apart(self, claims: Claims) -> list[RenewalBatch]:
        """Split off and return batches with exactly these claims, ignoring claims that ended."""
        if claims is self._all:
            return list(self._batches)
        parts: defaultdict[RenewalBatch, dict[str, ClaimNumber]] = defaultdict(dict)
        for datum, number in claims.items():
            batch = self.of.get(datum)
            if batch is not None and batch.claims[datum] == number:
                parts[batch][datum] = number
        return [self._split_off(batch, part) for batch, part in parts.items()]

    def _split_off(self, batch: RenewalBatch, claims: dict[str, ClaimNumber]) -> RenewalBatch:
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
        alike: defaultdict[Hashable, list[RenewalBatch]] = defaultdict(list)
        for batch in self._batches if len(self._batches) > 1 else ():
            if batch.deadline > now:
                counting = frozenset(one for one in batch.granted.items() if one[1] > oldest)
                alike[batch.deadline, batch.split, counting].append(batch)
        for group in alike.values():
            *others, largest = sorted(group, key=lambda batch: len(batch.claims))
            for batch in others:
                largest.claims.update(batch.claims)
                largest.granted = _earlier(largest.granted, batch.granted)
                largest.due = _earlier(largest.due, batch.due)
                self.of.update(dict.fromkeys(batch.claims, largest))
                del self._batches[batch]


def _united(batches: list[RenewalBatch]) -> Claims:
    claims: dict[str, ClaimNumber] = {}
    for batch in batches:
        claims.update(batch.claims)
    return claims


def _earlier(one: Mapping[str, float], other: Mapping[str, float]) -> dict[str, float]:
    """Return the earlier time for each voter; a voter missing from either mapping is omitted."""
    return {voter: min(at, other[voter]) for voter, at in one.items() if voter in other}
