"""A claimant: what this node asks the voters of one system for, and what they let it do.

Pure: what happened and when come in as arguments, what is to be said goes out as
values. The rules have their names (E1 to E9) from docs/internals/leases.md.
"""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain, islice
from typing import NamedTuple

from flip.exclusive.claim_numbers import ClaimNumberSource
from flip.exclusive.lease import NOTICE, LeaseTerms
from flip.exclusive.renewal_batches import NEVER, Claims, RenewalBatch, RenewalBatches
from flip.wire.messages import ClaimNumber, Numbered

FEWEST_TRIES = 6  # questions to a silent voter within `patience`
EARLIER = 0.1  # of the time between renewals: by chance, and once more to go with others
MOST_DOUBLINGS = 4  # of the pause after a claim that got no quorum


@dataclass(frozen=True, slots=True)
class _Question:
    voter: str
    sent: float
    claims: Claims


class LeaseExtension(NamedTuple):
    """What a yes has brought.

    :ivar permitted: the data points that are so now, and were not before.
    :ivar prolonged: those that have a later deadline, lot by lot; good until claims change.
    """

    permitted: list[str]
    prolonged: list[Collection[str]]


class Claimant:
    """The claims of this node to the data points of one system.

    :param data: of the system.
    :param patience: seconds after which a claim without its quorum is withdrawn (E6), if
        somebody else wants the data point. If not, a voter is slow, and will answer.
    """

    def __init__(
        self,
        terms: LeaseTerms,
        data: Iterable[str],
        numbers: ClaimNumberSource,
        rng: random.Random,
        *,
        patience: float,
    ) -> None:
        self.terms = terms
        self._numbers = numbers
        self._rng = rng
        self._patience = patience
        self._lots = RenewalBatches()
        self._begun: set[str] = set()  # `alive` was started: only `down` ends these claims
        self._rivals: dict[str, float] = {}  # when it showed last that another member wants them
        self._paused: dict[str, float] = {}  # wanted, but not before then
        self._failures: dict[str, int] = {}
        self._data = frozenset(data)
        self._left = set(data)  # an earlier life's; nobody has run `down` for them yet
        self._questions: dict[int, _Question] = {}
        self._fresh: dict[str, None] = {}  # of which nobody has been asked yet
        self._unanswered: dict[str, float] = {}  # by voter, since when it owes an answer

    def switch(self, terms: LeaseTerms, data: Iterable[str], patience: float) -> None:
        """Go by another configuration.

        What the voters before have permitted stays permitted until its deadline; answers of
        those that are still among them count on, and all are asked at once. Of data points that
        are new here nobody knows what an earlier life has left.
        """
        self._patience = patience
        self._left |= set(data) - self._data
        self._data = frozenset(data)
        if terms == self.terms:
            return
        # Whatever was asked for under another lease is granted for that one: as if a question for
        # this one had been sent so much earlier, or later.
        earlier, self.terms = terms.lease - self.terms.lease, terms
        for lot in self._lots:
            lot.granted = {id: at - earlier for id, at in lot.granted.items() if id in terms.voters}
            lot.due.clear()
        self._questions = {
            nonce: replace(question, sent=question.sent - earlier)
            for nonce, question in self._questions.items()
        }
        self._unanswered = {id: at for id, at in self._unanswered.items() if id in terms.voters}

    def disregard(self) -> None:
        """No answer so far counts any more, but for what it has permitted already.

        Voters are gone for good: with fewer of them old answers could make a quorum that
        overlaps with none of theirs.
        """
        for lot in self._lots:
            lot.granted.clear()
            lot.due.clear()
        self._questions.clear()

    @property
    def active(self) -> bool:
        """Whether there is anything to ask for."""
        return bool(self._lots or self._paused)

    @property
    def count(self) -> int:
        """How many claims there are."""
        return len(self._lots.of)

    def pursue(self, datum: str) -> None:
        """Ask for a data point, until it is relinquished."""
        if datum not in self._lots.of and datum not in self._paused:
            self._begin(datum)

    def begin(self, datum: str) -> None:
        """`alive` is about to run: from here on the claim ends with `relinquish` only."""
        self._begun.add(datum)

    def relinquish(self, datum: str) -> ClaimNumber | None:
        """Nothing of a data point is here any more; returns what is over, if anything."""
        self._paused.pop(datum, None)
        self._failures.pop(datum, None)
        self._rivals.pop(datum, None)
        self._begun.discard(datum)
        number = self._lots.remove(datum)
        if number is not None:
            self._left.discard(datum)
            return number
        if datum in self._left:
            self._left.discard(datum)
            return self._numbers.floor
        return None

    def expire(self, now: float) -> list[Numbered]:
        """Withdraw what waits in vain, try again what has paused; returns what is over (E6)."""
        for datum in [datum for datum, until in self._paused.items() if until <= now]:
            del self._paused[datum]
            self.pursue(datum)
        self._lots.join(now, now - self.terms.permit)
        over = []
        for lot in self._lots:
            if not lot.granted or _permits(lot, now):
                lot.split = None
            elif lot.split is None:
                lot.split = now
            elif now - lot.split >= self._patience:
                over += [one for one in lot.claims.items() if self._is_in_the_way(one[0], now)]
        for datum, _ in over:
            self._pause(datum, now)
        self._forget_questions(now)
        return over

    def _is_in_the_way(self, datum: str, now: float) -> bool:
        return datum not in self._begun and now - self._rivals.get(datum, NEVER) < self._patience

    def fresh(self) -> list[Numbered]:
        """What no voter has been asked for yet; all of them have to be."""
        fresh, self._fresh = self._fresh, {}
        return [(datum, number) for datum in fresh if (number := self.number(datum)) is not None]

    def due(self, voter: str, now: float) -> list[Numbered]:
        """What to ask a voter for now that knows claims by name only; `asked` has to follow."""
        return _first(self._due(voter, now), None)

    def renewal(self, voter: str, now: float, most: int) -> tuple[Claims, list[Numbered]]:
        """The same for any other voter: what to ask for as a whole, and so many more by name."""
        due = self._due(voter, now)
        if not due:
            return {}, []
        if len(self._lots) == 1 and _permits(due[0], now) and self.is_mute(voter, now):
            return self._lots.claims(due), []  # the cheapest way to hear that it is back
        oldest = now - self.terms.permit
        granted = [lot for lot in self._lots if lot.granted.get(voter, NEVER) > oldest]
        lacking = [lot for lot in due if lot.granted.get(voter, NEVER) <= oldest]
        whole = self._lots.claims(granted) if len(lacking) < len(due) else {}
        return whole, self._most_urgent(voter, lacking, most, now)

    def by_name(self, voter: str, nonce: int, now: float, most: int) -> list[Numbered]:
        """What to ask a voter for that has granted something else than this question named."""
        question = self._question(voter, nonce)
        lots = [] if question is None else self._lots.apart(question.claims)
        return self._most_urgent(voter, lots, most, now)

    def _due(self, voter: str, now: float) -> list[RenewalBatch]:
        """With the first that is due go all that would be soon: so they stay together."""
        if all(lot.due.get(voter, now) > now for lot in self._lots):
            return []
        soon = now + self.terms.renewal * EARLIER
        return [lot for lot in self._lots if lot.due.get(voter, now) <= soon]

    def _most_urgent(
        self, voter: str, lots: list[RenewalBatch], most: int, now: float
    ) -> list[Numbered]:
        """Of too many: what a voter granted longest ago, or was asked for least."""
        if sum(len(lot.claims) for lot in lots) > most:
            recent = now - self.terms.renewal * (1 - 2 * EARLIER)
            lots = [lot for lot in lots if lot.granted.get(voter, NEVER) < recent]
            lots.sort(key=lambda lot: (lot.granted.get(voter, NEVER), lot.due.get(voter, NEVER)))
        return _first(lots, most)

    def asked(self, nonce: int, voter: str, claims: Claims, now: float) -> None:
        """A question with these claims leaves now; it has a nonce of its own (E2)."""
        self._questions[nonce] = _Question(voter, now, claims)
        self._unanswered.setdefault(voter, now)
        for lot in self._lots.apart(claims):
            lot.due[voter] = now + self._patience / FEWEST_TRIES

    def _question(self, voter: str, nonce: int) -> _Question | None:
        question = self._questions.get(nonce)
        return question if question is not None and question.voter == voter else None

    def heard(self, voter: str, nonce: int) -> None:
        """A voter has answered, be it yes or no."""
        if self._question(voter, nonce) is not None:
            self._unanswered.pop(voter, None)

    def is_mute(self, voter: str, now: float) -> bool:
        """Whether a voter has answered none of several questions."""
        return now - self._unanswered.get(voter, now) > self._patience / 2

    def silent(self, now: float) -> dict[str, float]:
        """Which voters have not answered anything for a whole lease, and for how many seconds."""
        return {
            voter: now - since
            for voter, since in sorted(self._unanswered.items())
            if self._lots and now - since > self.terms.lease
        }

    def answered(
        self, voter: str, nonce: int, granted: Iterable[Numbered] | None, now: float
    ) -> LeaseExtension:
        """A voter says yes.

        :param granted: None: all that it was asked for.
        """
        question, gain, quorum = (
            self._question(voter, nonce),
            LeaseExtension([], []),
            self.terms.quorum,
        )
        if question is None:
            return gain
        claims, sent = question.claims, question.sent
        if granted is not None:
            claims = {datum: number for datum, number in granted if claims.get(datum) == number}
        again = sent + self.terms.renewal * self._rng.uniform(1.0 - EARLIER, 1.0)
        for lot in self._lots.apart(claims):
            before = _permits(lot, now)
            lot.granted[voter] = max(sent, lot.granted.get(voter, sent))
            lot.due[voter] = max(again, lot.due.get(voter, again))
            if len(lot.granted) >= quorum:
                deadline = sorted(lot.granted.values())[-quorum] + self.terms.permit
                if deadline > lot.deadline:
                    lot.deadline = deadline
                    gain.prolonged.append(lot.claims.keys())
            if _permits(lot, now):
                lot.split = None
                gain.permitted.extend(() if before else lot.claims)
            elif lot.split is None:
                lot.split = now
        for datum in gain.permitted:
            self._failures.pop(datum, None)
        return gain

    def refused(self, refused: Iterable[Numbered], now: float) -> list[Numbered]:
        """A voter says no, and which number it has seen; returns what is over (E1)."""
        refused = tuple(refused)
        self.contested(refused, now)
        over = []
        for datum, seen in refused:
            self._numbers.rise_above(seen)
            number = self.number(datum)
            if number is not None and number < seen and datum not in self._begun:
                over.append((datum, number))
                self._begin(datum)
        return over

    def contested(self, points: Iterable[Numbered], now: float) -> None:
        """Somebody else has these claims' data points, or asks for them."""
        for datum, number in points:
            if self.number(datum) == number:
                self._rivals[datum] = now

    def over(self, points: Iterable[Numbered]) -> list[Numbered]:
        """Which of these claims of this node are over (E7).

        None is while an earlier life's hooks may have left something here. Of a number
        above the present claim's nothing is said: a release takes all lower ones with it.
        """
        over = []
        for datum, number in points:
            self._numbers.rise_above(number)
            present = self.number(datum)
            if datum not in self._left and (present is None or number < present):
                over.append((datum, number))
        return over

    def permitted(self, datum: str, now: float) -> bool:
        """Whether `alive` may run, and what it made live may stay (E5)."""
        lot = self._lots.of.get(datum)
        return lot is not None and _permits(lot, now)

    def deadline(self, datum: str) -> float | None:
        """When `down` has to start at the latest, None without a quorum of answers."""
        lot = self._lots.of.get(datum)
        return None if lot is None or lot.deadline == NEVER else lot.deadline

    def alike(self) -> Iterator[Collection[str]]:
        """The data points, lot by lot: what is so of one of them is so of the others."""
        return (lot.claims.keys() for lot in self._lots)

    def forfeit(self, data: Collection[str] | None = None) -> None:
        """No answer counts any more that was asked for before this moment."""
        if data is None:
            lots = list(self._lots)
            self._questions.clear()
        else:
            lots = self._lots.apart({one: number for one in data if (number := self.number(one))})
            for nonce, question in self._questions.items():
                claims = dict(question.claims)
                for datum in data:
                    claims.pop(datum, None)
                self._questions[nonce] = replace(question, claims=claims)
        for lot in lots:
            lot.granted, lot.due, lot.deadline = {}, {}, NEVER

    def grants(self, datum: str) -> Mapping[str, float]:
        """Which voters have granted the present claim, and when they were asked."""
        lot = self._lots.of.get(datum)
        return lot.granted if lot is not None else {}

    def number(self, datum: str) -> ClaimNumber | None:
        """Of the present claim, None without one."""
        lot = self._lots.of.get(datum)
        return lot.claims[datum] if lot is not None else None

    def _begin(self, datum: str) -> None:
        self._lots.add(datum, self._numbers.next())
        self._rivals.pop(datum, None)
        self._fresh[datum] = None

    def _pause(self, datum: str, now: float) -> None:
        failures = self._failures[datum] = self._failures.get(datum, 0) + 1
        self._lots.remove(datum)
        longest = self._patience / 4 * 2.0 ** min(failures, MOST_DOUBLINGS)
        self._paused[datum] = now + self._rng.uniform(longest / 4, longest)

    def _forget_questions(self, now: float) -> None:
        """An answer to what was asked so long ago permits nothing."""
        for nonce, question in list(self._questions.items()):
            if now - question.sent <= self.terms.permit:
                break  # they are in the order of their sending
            del self._questions[nonce]


def _permits(lot: RenewalBatch, now: float) -> bool:
    return now < lot.deadline - NOTICE


def _first(lots: Iterable[RenewalBatch], count: int | None) -> list[Numbered]:
    return list(islice(chain.from_iterable(lot.claims.items() for lot in lots), count))
