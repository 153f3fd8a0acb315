"""A claimant: what this node asks the voters of one system for, and what they let it do.

Pure: what happened and when come in as arguments, what is to be said goes out as
values. The rules have their names (E1 to E9) from docs/exclusive-proof.md.
"""

from __future__ import annotations

import random
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from itertools import islice

from flip.exclusive.lease import NOTICE, Terms
from flip.exclusive.numbers import Numbers
from flip.wire.messages import ClaimNumber

FEWEST_TRIES = 6  # questions to a silent voter within `patience`
NEVER = float("-inf")  # the deadline of what no quorum has granted
EARLIER = 0.1  # of the time between renewals: by chance, and once more to go with others
MOST_DOUBLINGS = 4  # of the pause after a claim that got no quorum


@dataclass(slots=True)
class _Answers:
    """What the voters have said to a claim.

    :ivar granted: by voter, when the newest question that it answered with yes was sent.
    :ivar due: by voter, when it is asked next; at once where it is missing.
    :ivar deadline: when what they permit has to be let go of.
    """

    granted: dict[str, float] = field(default_factory=dict)
    due: dict[str, float] = field(default_factory=dict)
    deadline: float = NEVER

    def since(self, oldest: float) -> tuple[float, dict[str, float]]:
        """All that counts yet."""
        return self.deadline, {voter: at for voter, at in self.granted.items() if at > oldest}


@dataclass(slots=True)
class _Claim:
    """A claim that is pursued.

    :ivar split: since when some have granted it and no quorum has.
    :ivar rival: when it showed last that another member wants the data point.
    :ivar begun: `alive` was started: only `down` ends it.
    """

    number: ClaimNumber
    answers: _Answers = field(default_factory=_Answers)
    split: float | None = None
    rival: float = NEVER
    begun: bool = False


@dataclass(frozen=True, slots=True)
class _Question:
    voter: str
    sent: float
    numbers: Mapping[str, ClaimNumber]


class Claimant:
    """The claims of this node to the data points of one system.

    :param data: of the system.
    :param patience: seconds after which a claim without its quorum is withdrawn (E6), if
        somebody else wants the data point. If not, a voter is slow, and will answer.
    :ivar whole: all claims, while all are served and the voters have said the same to each; else
        empty. Then they have their answers in common, and to renew thousands costs what one does.
    """

    def __init__(
        self,
        terms: Terms,
        data: Iterable[str],
        numbers: Numbers,
        rng: random.Random,
        *,
        patience: float,
    ) -> None:
        self.terms = terms
        self.whole: Mapping[str, ClaimNumber] = {}
        self._numbers = numbers
        self._rng = rng
        self._patience = patience
        self._claims: dict[str, _Claim] = {}
        self._paused: dict[str, float] = {}  # wanted, but not before then
        self._failures: dict[str, int] = {}
        self._data = frozenset(data)
        self._left = set(data)  # an earlier life's; nobody has run `down` for them yet
        self._questions: dict[int, _Question] = {}
        self._fresh: dict[str, None] = {}  # of which nobody has been asked yet
        self._unanswered: dict[str, float] = {}  # by voter, since when it owes an answer
        self._counted = 0  # claims, when they were to be joined last
        self._rests: dict[str, float] = {}  # by voter, until when nothing is due for sure

    def switch(self, terms: Terms, data: Iterable[str], patience: float) -> None:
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
        self._part()
        # Whatever was asked for under another lease is granted for that one: as if a question for
        # this one had been sent so much earlier, or later.
        earlier, self.terms = terms.lease - self.terms.lease, terms
        for claim in self._claims.values():
            answers = claim.answers.granted.items()
            claim.answers.granted = {id: at - earlier for id, at in answers if id in terms.voters}
            claim.answers.due.clear()
        self._questions = {
            nonce: replace(question, sent=question.sent - earlier)
            for nonce, question in self._questions.items()
        }
        self._rests.clear()
        self._unanswered = {id: at for id, at in self._unanswered.items() if id in terms.voters}

    def disregard(self) -> None:
        """No answer so far counts any more, but for what it has permitted already.

        Voters are gone for good: with fewer of them old answers could make a quorum that
        overlaps with none of theirs.
        """
        for claim in self._claims.values():
            claim.answers.granted.clear()
            claim.answers.due.clear()
        self._rests.clear()
        self._questions.clear()

    @property
    def active(self) -> bool:
        """Whether there is anything to ask for."""
        return bool(self._claims or self._paused)

    def pursue(self, datum: str) -> None:
        """Ask for a data point, until it is relinquished."""
        if datum not in self._claims and datum not in self._paused:
            self._begin(datum)

    def begin(self, datum: str) -> None:
        """`alive` is about to run: from here on the claim ends with `relinquish` only."""
        self._claims[datum].begun = True

    def relinquish(self, datum: str) -> ClaimNumber | None:
        """Nothing of a data point is here any more; returns what is over, if anything."""
        self._paused.pop(datum, None)
        self._failures.pop(datum, None)
        claim = self._claims.pop(datum, None)
        if claim is not None:
            self._part()
            self._left.discard(datum)
            return claim.number
        if datum in self._left:
            self._left.discard(datum)
            return self._numbers.floor
        return None

    def expire(self, now: float) -> list[tuple[str, ClaimNumber]]:
        """Withdraw what waits in vain, try again what has paused; returns what is over (E6)."""
        for datum in [datum for datum, until in self._paused.items() if until <= now]:
            del self._paused[datum]
            self.pursue(datum)
        self._join(now)
        over = []
        claims = () if self.whole else self._claims.items()
        for datum, claim in [one for one in claims if not one[1].begun]:
            if not claim.answers.granted or self.permitted(datum, now):
                claim.split = None
            elif claim.split is None:
                claim.split = now
            elif now - claim.split >= self._patience and now - claim.rival < self._patience:
                over.append((datum, claim.number))
                self._pause(datum, now)
        self._forget_questions(now)
        return over

    def fresh(self) -> list[tuple[str, ClaimNumber]]:
        """What no voter has been asked for yet; all of them have to be."""
        fresh, self._fresh = self._fresh, {}
        return [(datum, self._claims[datum].number) for datum in fresh if datum in self._claims]

    def due(self, voter: str, now: float) -> list[tuple[str, ClaimNumber]]:
        """What to ask a voter for now; `asked` has to follow.

        With the first that is due go all that would be soon: so they stay together.
        """
        if now < self._rests.get(voter, now):
            return []  # there may be thousands, and this is asked every moment
        times = [claim.answers.due.get(voter, now) for claim in self._claims.values()]
        if not times or min(times) > now:
            self._rests[voter] = min(times, default=now)
            return []
        soon = now + self.terms.renewal * EARLIER
        claims = zip(self._claims.items(), times, strict=True)
        return [(datum, claim.number) for (datum, claim), time in claims if time <= soon]

    def most_urgent(
        self, voter: str, points: list[tuple[str, ClaimNumber]], count: int, now: float
    ) -> list[tuple[str, ClaimNumber]]:
        """So many of these at most: what a voter granted longest ago, or was asked for least."""
        if len(points) <= count:
            return points
        recent = now - self.terms.renewal * (1 - 2 * EARLIER)

        def times(point: tuple[str, ClaimNumber]) -> tuple[float, float]:
            answers = self._claims[point[0]].answers
            return answers.granted.get(voter, NEVER), answers.due.get(voter, NEVER)

        return [one for one in sorted(points, key=times)[:count] if times(one)[0] < recent]

    def is_due(self, voter: str, now: float) -> bool:
        """Whether to ask a voter for the `whole` now."""
        return next(iter(self._claims.values())).answers.due.get(voter, now) <= now

    def asked(
        self, nonce: int, voter: str, points: Iterable[tuple[str, ClaimNumber]] | None, now: float
    ) -> None:
        """A question with these claims leaves now; it has a nonce of its own (E2).

        :param points: None: the `whole`.
        """
        numbers, again = (
            self.whole if points is None else dict(points),
            now + self._patience / FEWEST_TRIES,
        )
        self._questions[nonce] = _Question(voter, now, numbers)
        self._unanswered.setdefault(voter, now)
        for datum, _ in self._each(numbers):
            self._claims[datum].answers.due[voter] = again
        if voter in self._rests:  # else nobody knows what else is due
            self._rests[voter] = min(again, self._rests[voter])

    def granted_by(self, voter: str, now: float) -> dict[str, ClaimNumber]:
        """The claims that a voter has granted, as far as its last answers count yet."""
        oldest = now - self.terms.permit
        return {
            datum: claim.number
            for datum, claim in self._claims.items()
            if claim.answers.granted.get(voter, NEVER) > oldest
        }

    def all_of(self, voter: str, nonce: int) -> Mapping[str, ClaimNumber]:
        """What a voter was asked for with this nonce."""
        question = self._questions.get(nonce)
        return {} if question is None or question.voter != voter else question.numbers

    def heard(self, voter: str, nonce: int) -> None:
        """A voter has answered, be it yes or no."""
        question = self._questions.get(nonce)
        if question is not None and question.voter == voter:
            self._unanswered.pop(voter, None)

    def is_mute(self, voter: str, now: float) -> bool:
        """Whether a voter has answered none of several questions."""
        return now - self._unanswered.get(voter, now) > self._patience / 2

    def silent(self, now: float) -> dict[str, float]:
        """Which voters have not answered anything for a whole lease, and for how many seconds."""
        return {
            voter: now - since
            for voter, since in sorted(self._unanswered.items())
            if self._claims and now - since > self.terms.lease
        }

    def answered(
        self, voter: str, nonce: int, granted: Iterable[tuple[str, ClaimNumber]] | None, now: float
    ) -> list[str]:
        """A voter says yes; returns the data points that are permitted now and were not before.

        :param granted: None: all that it was asked for.
        """
        question = self._questions.get(nonce)
        if question is None or question.voter != voter:
            return []
        permitted, quorum, permit = [], self.terms.quorum, self.terms.permit
        wait = self.terms.renewal * self._rng.uniform(1.0 - EARLIER, 1.0)
        for datum, number in self._each(question.numbers if granted is None else dict(granted)):
            claim = self._claims.get(datum)
            if claim is None or not claim.number == number == question.numbers.get(datum):
                continue
            before = self.permitted(datum, now)
            claim.answers.granted[voter] = max(
                question.sent, claim.answers.granted.get(voter, question.sent)
            )
            if len(claim.answers.granted) >= quorum:
                newest = sorted(claim.answers.granted.values())[-quorum]
                claim.answers.deadline = max(claim.answers.deadline, newest + permit)
            claim.answers.due[voter] = max(claim.answers.due.get(voter, 0.0), question.sent + wait)
            if self.permitted(datum, now):
                claim.split = None
                self._failures.pop(datum, None)
                if not before:
                    permitted.append(datum)
            elif claim.split is None:
                claim.split = now
        return list(self.whole) if permitted and self.whole else permitted

    def refused(
        self, refused: Iterable[tuple[str, ClaimNumber]], now: float
    ) -> list[tuple[str, ClaimNumber]]:
        """A voter says no, and which number it has seen; returns what is over (E1)."""
        refused = tuple(refused)
        self.contested(refused, now)
        over = []
        for datum, seen in refused:
            self._numbers.rise_above(seen)
            claim = self._claims.get(datum)
            if claim is not None and claim.number < seen and not claim.begun:
                over.append((datum, claim.number))
                self._begin(datum)
        return over

    def contested(self, points: Iterable[tuple[str, ClaimNumber]], now: float) -> None:
        """Somebody else has these claims' data points, or asks for them."""
        for datum, number in points:
            claim = self._claims.get(datum)
            if claim is not None and claim.number == number:
                claim.rival = now

    def over(self, points: Iterable[tuple[str, ClaimNumber]]) -> list[tuple[str, ClaimNumber]]:
        """Which of these claims of this node are over (E7).

        None is while an earlier life's hooks may have left something here. Of a number
        above the present claim's nothing is said: a release takes all lower ones with it.
        """
        over = []
        for datum, number in points:
            self._numbers.rise_above(number)
            claim = self._claims.get(datum)
            if datum not in self._left and (claim is None or number < claim.number):
                over.append((datum, number))
        return over

    def permitted(self, datum: str, now: float) -> bool:
        """Whether `alive` may run, and what it made live may stay (E5)."""
        claim = self._claims.get(datum)
        return claim is not None and now < claim.answers.deadline - NOTICE

    def deadline(self, datum: str) -> float | None:
        """When `down` has to start at the latest, None without a quorum of answers."""
        claim = self._claims.get(datum)
        return None if claim is None or claim.answers.deadline == NEVER else claim.answers.deadline

    def forfeit(self, data: Iterable[str] | None = None) -> None:
        """No answer counts any more that was asked for before this moment."""
        self._part()
        for datum, claim in self._claims.items():
            if data is None or datum in data:
                claim.answers.granted.clear()
                claim.answers.due.clear()
                claim.answers.deadline = NEVER
        self._rests.clear()
        if data is None:
            self._questions.clear()
        else:
            for nonce, question in self._questions.items():
                numbers = dict(question.numbers)
                for datum in data:
                    numbers.pop(datum, None)
                self._questions[nonce] = replace(question, numbers=numbers)

    def grants(self, datum: str) -> Mapping[str, float]:
        """Which voters have granted the present claim, and when they were asked."""
        claim = self._claims.get(datum)
        return claim.answers.granted if claim is not None else {}

    def number(self, datum: str) -> ClaimNumber | None:
        """Of the present claim, None without one."""
        claim = self._claims.get(datum)
        return claim.number if claim is not None else None

    def _each(self, numbers: Mapping[str, ClaimNumber]) -> Iterable[tuple[str, ClaimNumber]]:
        """The claims whose answers change when those of these do: of the `whole` any one."""
        if numbers is self.whole:
            return islice(numbers.items(), 1)
        self._part()
        return numbers.items()

    def _join(self, now: float) -> None:
        """Make all claims a `whole`, if nothing tells them apart."""
        claims, oldest = self._claims.values(), now - self.terms.permit
        shrinking, self._counted = len(claims) < self._counted, len(claims)
        if self.whole or shrinking or not claims or not all(claim.begun for claim in claims):
            return
        common = next(iter(claims)).answers
        counting = common.since(oldest)
        if all(claim.answers.since(oldest) == counting for claim in claims):
            for claim in claims:
                claim.answers = common
            self.whole = {datum: claim.number for datum, claim in self._claims.items()}

    def _part(self) -> None:
        """Something concerns some claims only: each has its own answers again."""
        for claim in self._claims.values() if self.whole else ():
            common = claim.answers
            claim.answers = _Answers(dict(common.granted), dict(common.due), common.deadline)
        self.whole = {}

    def _begin(self, datum: str) -> None:
        self._part()
        self._claims[datum] = _Claim(self._numbers.next())
        self._rests.clear()
        self._fresh[datum] = None

    def _pause(self, datum: str, now: float) -> None:
        failures = self._failures[datum] = self._failures.get(datum, 0) + 1
        del self._claims[datum]
        longest = self._patience / 4 * 2.0 ** min(failures, MOST_DOUBLINGS)
        self._paused[datum] = now + self._rng.uniform(longest / 4, longest)

    def _forget_questions(self, now: float) -> None:
        """An answer to what was asked so long ago permits nothing."""
        for nonce, question in list(self._questions.items()):
            if now - question.sent <= self.terms.permit:
                break  # they are in the order of their sending
            del self._questions[nonce]
