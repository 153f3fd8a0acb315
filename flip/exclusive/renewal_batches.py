"""Claims that have the same answers are one lot: to renew thousands costs what one does.

Whatever concerns a part of a lot makes that part a lot of its own first. So each claim has the
answers that it would have alone, or fewer; never more.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Hashable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from flip.wire.messages import ClaimNumber

NEVER = float("-inf")  # the deadline of what no quorum has granted
Claims = Mapping[str, ClaimNumber]  # by data point


@dataclass(slots=True, eq=False)
class RenewalBatch:
    """Claims, and what the voters have said to each of them.

    :ivar granted: by voter, when the newest question that it answered with yes was sent.
    :ivar due: by voter, when it is asked next; at once where it is missing.
    :ivar deadline: when what they permit has to be let go of.
    :ivar split: since when some have granted them and no quorum has.
    """

    claims: dict[str, ClaimNumber] = field(default_factory=dict)
    granted: dict[str, float] = field(default_factory=dict)
    due: dict[str, float] = field(default_factory=dict)
    deadline: float = NEVER
    split: float | None = None

    @property
    def blank(self) -> bool:
        """Whether it is as if nobody had been asked."""
        return not (self.granted or self.due) and (self.deadline, self.split) == (NEVER, None)


class RenewalBatches:
    """The claims to the data points of one system.

    :ivar of: by data point, the lot of its claim.
    """

    def __init__(self) -> None:
        self.of: dict[str, RenewalBatch] = {}
        self._lots: dict[RenewalBatch, None] = {}  # oldest first; none is empty
        self._all: Claims | None = None  # until a claim comes or goes

    def __iter__(self) -> Iterator[RenewalBatch]:
        return iter(self._lots)

    def __len__(self) -> int:
        return len(self._lots)

    def add(self, datum: str, number: ClaimNumber) -> None:
        """A new claim takes the place of any other to a data point."""
        self.remove(datum)
        lot = next(reversed(self._lots), None)
        if lot is None or not lot.blank:
            lot = RenewalBatch()
            self._lots[lot] = None
        lot.claims[datum], self.of[datum], self._all = number, lot, None

    def remove(self, datum: str) -> ClaimNumber | None:
        """End the claim to a data point; returns its number, if there was one."""
        lot = self.of.pop(datum, None)
        if lot is None:
            return None
        self._all = None
        if len(lot.claims) == 1:
            del self._lots[lot]
        return lot.claims.pop(datum)

    def claims(self, lots: list[RenewalBatch]) -> Claims:
        """Those of some lots, as they are now. Of all it is the same object until they change."""
        if len(lots) < len(self._lots):
            return _united(lots)
        if self._all is None:
            self._all = _united(lots)
        return self._all

    def apart(self, claims: Claims) -> list[RenewalBatch]:
        """Lots that consist of just these claims, as far as they are not over."""
        if claims is self._all:
            return list(self._lots)
        parts: defaultdict[RenewalBatch, dict[str, ClaimNumber]] = defaultdict(dict)
        for datum, number in claims.items():
            lot = self.of.get(datum)
            if lot is not None and lot.claims[datum] == number:
                parts[lot][datum] = number
        return [self._cut(lot, part) for lot, part in parts.items()]

    def _cut(self, lot: RenewalBatch, claims: dict[str, ClaimNumber]) -> RenewalBatch:
        if len(claims) == len(lot.claims):
            return lot
        part = replace(lot, claims=claims, granted=dict(lot.granted), due=dict(lot.due))
        self._lots[part] = None
        for datum in claims:
            del lot.claims[datum]
            self.of[datum] = part
        return part

    def join(self, now: float, oldest: float) -> None:
        """Make one of the lots that have a quorum by the same answers.

        The others stay apart, so that each has its turn when not all can be asked for.

        :param oldest: answers to what was asked until then count no more.
        """
        alike: defaultdict[Hashable, list[RenewalBatch]] = defaultdict(list)
        for lot in self._lots if len(self._lots) > 1 else ():
            if lot.deadline > now:
                counting = frozenset(one for one in lot.granted.items() if one[1] > oldest)
                alike[lot.deadline, lot.split, counting].append(lot)
        for lots in alike.values():
            *others, largest = sorted(lots, key=lambda lot: len(lot.claims))
            for lot in others:
                largest.claims.update(lot.claims)
                largest.granted = _earlier(largest.granted, lot.granted)
                largest.due = _earlier(largest.due, lot.due)
                self.of.update(dict.fromkeys(lot.claims, largest))
                del self._lots[lot]


def _united(lots: list[RenewalBatch]) -> Claims:
    claims: dict[str, ClaimNumber] = {}
    for lot in lots:
        claims.update(lot.claims)
    return claims


def _earlier(one: Mapping[str, float], other: Mapping[str, float]) -> dict[str, float]:
    """For each voter the earlier of two times; none is earlier than any."""
    return {voter: min(at, other[voter]) for voter, at in one.items() if voter in other}
