"""The permit of an exclusive system: a claimant's grants, and the guard that watches them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from itertools import islice

from flip.exclusive.claimant import Claimant
from flip.exclusive.lease import NOTICE
from flip.guard.interface import CommonDeadline, Guard
from flip.log import few
from flip.programs.call import HookCall
from flip.wire.messages import ClaimNumber


class LeasePermit:
    """Implements `flip.exclusive.permit.Permit`.

    :param seconds: the clock that daemon and guard share.
    :param asked: called when there is something to say to the voters.
    :param watched: called with the time at which a right ends unless it is renewed.
    :ivar guard: runs the hooks.
    :ivar over: claims that the voters have yet to hear the end of.
    """

    def __init__(
        self,
        system: str,
        claimant: Claimant,
        guard: Guard,
        seconds: Callable[[], float],
        *,
        asked: Callable[[], None],
        watched: Callable[[float], None],
    ) -> None:
        self.claimant = claimant
        self.over: list[tuple[str, ClaimNumber]] = []
        self._system = system
        self.guard = guard
        self._seconds = seconds
        self._asked = asked
        self._watched = watched
        self._downs: dict[str, HookCall] = {}  # of what was begun
        self._told: set[str] = set()  # which of it has lapsed, and that was said

    def permitted(self, datum: str) -> bool:
        return self.claimant.permitted(datum, self._seconds())

    def lapsed(self, datum: str) -> bool:
        return datum in self._downs and not self.permitted(datum)

    def pursue(self, datum: str) -> None:
        self.claimant.pursue(datum)
        self._asked()

    def begin(self, datum: str, down: HookCall) -> None:
        self._downs[datum] = down
        self.claimant.begin(datum)
        self.arm((datum,))
        deadline = self.claimant.deadline(datum)
        if deadline is not None:
            self._watched(deadline - NOTICE)

    def kill(self, datum: str) -> None:
        self.guard.kill((self._system, datum))

    def relinquish(self, datum: str) -> None:
        self._told.discard(datum)
        if self._downs.pop(datum, None) is not None:
            self.guard.disarm([(self._system, datum)])
        number = self.claimant.relinquish(datum)
        if number is not None:
            self.over.append((datum, number))
            self._asked()

    def arm(self, data: Collection[str]) -> None:
        """Tell the guard the new deadline of a lot, as far as it was begun."""
        at, downs = self.claimant.deadline(next(iter(data))), self._downs
        if len(data) < self.claimant.count:
            downs = {datum: downs[datum] for datum in data if datum in downs}
        if at is not None and downs:
            self.guard.arm(CommonDeadline(self._system, downs, at))

    def _lots(self) -> Iterator[tuple[str, Collection[str]]]:
        """Those of which something was begun, each with a data point that speaks for it."""
        for data in self.claimant.alike() if self._downs else ():
            for datum in islice(filter(self._downs.__contains__, data), 1):
                yield datum, data

    def lapses(self) -> tuple[list[str], list[str]]:
        """What was begun and has no right any more; and sentences about what is new of it."""
        lots = (data for datum, data in self._lots() if not self.permitted(datum))
        lapsed = [datum for data in lots for datum in data if datum in self._downs]
        fresh = [datum for datum in lapsed if datum not in self._told]
        self._told = set(lapsed)
        reasons: dict[str, list[str]] = {}
        for datum in fresh:
            reason = self._explain(datum)
            if reason:
                reasons.setdefault(reason, []).append(datum)
        return lapsed, [f"{few(data)}: {reason}" for reason, data in reasons.items()]

    def _explain(self, datum: str) -> str:
        """Why a quorum is missing; empty when that was said for all at once."""
        now, terms = self._seconds(), self.claimant.terms
        answers = self.claimant.grants(datum)
        if len(answers) < terms.quorum:
            return ""
        newest = sorted(answers.values())[-terms.quorum]
        silent = [id for id in terms.voters if answers.get(id, 0.0) <= newest]
        return (
            f"no quorum of voters has answered for {now - newest:.1f} s"
            f" ({', '.join(silent)} silent): this node lets go before its lease ends"
        )

    def ends(self) -> float | None:
        """When the first right to what was begun ends, unless it is renewed."""
        deadlines = [
            self.claimant.deadline(datum) for datum, _ in self._lots() if self.permitted(datum)
        ]
        return min((at - NOTICE for at in deadlines if at is not None), default=None)
