"""For which systems this node declares itself ineligible, why, and until when.

Causes are added and taken away by whoever finds them: the keeper (`alive` kept failing,
the node cannot settle), health checks, links, operators, and R8 below: a node that is voted
down again and again stays out for a growing time. Of several the worst standing is what others
hear of.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.journal.journal import Journal
from flip.log import Logger
from flip.membership.roster import Roster
from flip.membership.service import Membership
from flip.reconciler.hook_queue import PassScheduler
from flip.wire.eligibility import EligibilityState, UnhealthyReason, encode_standings

FLAPPING = "it was voted down repeatedly"
FLAPPING_WINDOW = 600.0  # seconds in which being voted down twice counts as flapping
LONGEST_PENALTY = 60.0  # seconds

_log = Logger()


class _Exclusion(NamedTuple):
    standing: EligibilityState
    end: IDelayedCall | None
    ailment: UnhealthyReason


class Eligibility:
    """This node's own word on where it must not be given anything.

    What is worse than before is declared at once. What is better waits for the keeper's next
    turn: something else may keep this node out then.

    :param systems: all systems that this server lists.
    """

    def __init__(
        self,
        clock: IReactorTime,
        turn: PassScheduler,
        membership: Membership,
        systems: Iterable[str],
    ) -> None:
        self._clock = clock
        self._turn = turn
        self._membership = membership
        self._systems = tuple(systems)
        self._causes: dict[tuple[str, str], _Exclusion] = {}

    def switch(self, systems: Iterable[str]) -> None:
        """Go by another configuration: of what this server lists no more nothing is said."""
        before, self._systems = self._systems, tuple(systems)
        for system in before:
            if system not in self._systems:
                self.admit(system=system)

    @property
    def ineligible(self) -> tuple[str, ...]:
        """The systems, sorted."""
        return tuple(sorted({system for system, _ in self._causes}))

    @property
    def standings(self) -> list[EligibilityState]:
        """Of the systems of `ineligible`, in their order."""
        return [self.standing(system) for system in self.ineligible]

    def standing(self, system: str) -> EligibilityState:
        """The worst of what keeps this node from a system."""
        found = (one.standing for (name, _), one in self._causes.items() if name == system)
        return max(found, default=EligibilityState.FIT)

    def ailment(self, system: str) -> UnhealthyReason:
        """What makes this node unfit for a system, as others hear it."""
        found = (one.ailment for (name, _), one in self._causes.items() if name == system)
        return max(found, default=UnhealthyReason.UNTOLD)

    def reasons(self, system: str) -> str | None:
        """Why this node is ineligible for a system, None when it is not."""
        return "; ".join(cause for name, cause in self._causes if name == system) or None

    def unfit(self, system: str) -> set[str]:
        """What makes this node `EligibilityState.UNFIT` for a system: health checks, links."""
        causes = self._causes.items()
        return {
            why
            for (name, why), one in causes
            if name == system and one.standing is EligibilityState.UNFIT
        }

    def excluded(self, cause: str, system: str) -> bool:
        """Whether this node is ineligible for a system for this cause."""
        return (system, cause) in self._causes

    def exclude(
        self,
        cause: str,
        seconds: float | None,
        systems: Iterable[str] = (),
        standing: EligibilityState = EligibilityState.UNFIT,
        ailment: UnhealthyReason = UnhealthyReason.UNTOLD,
    ) -> None:
        """Become ineligible for `systems` (all when empty), for a time or until `admit`."""
        for system in tuple(systems) or self._systems:
            self._forget(system, cause)
            end = None
            if seconds is not None:
                end = self._clock.callLater(seconds, self._expire, system, cause)
            self._causes[system, cause] = _Exclusion(standing, end, ailment)
        self.declare()
        self._turn.ask()

    def admit(self, cause: str | None = None, system: str | None = None) -> None:
        """Take back what was declared for a cause and a system (any, when None)."""
        for name, why in list(self._causes):
            if (system is None or name == system) and (cause is None or why == cause):
                self._forget(name, why)
        self._turn.ask()

    def declare(self) -> None:
        """Write it into this node's record."""
        ineligible = self.ineligible
        standings = encode_standings(self.standings, map(self.ailment, ineligible))
        self._membership.amend(ineligible=ineligible, standings=standings)

    def stop(self) -> None:
        """Cancel all timers."""
        for system, cause in list(self._causes):
            self._forget(system, cause)

    def _forget(self, system: str, cause: str) -> None:
        known = self._causes.pop((system, cause), None)
        if known is not None and known.end is not None and known.end.active():
            known.end.cancel()

    def _expire(self, system: str, cause: str) -> None:
        self._forget(system, cause)
        _log.info("eligible for {system} again ({cause})", system=system, cause=cause)
        self._turn.ask()


def penalty(downs: int) -> float:
    """Seconds out of service after the n-th time down within the window: 0, 1, 2, 4 ... 60."""
    return 0.0 if downs < 2 else min(LONGEST_PENALTY, 2.0 ** min(downs - 2, 6))


def count_down(roster: Roster, journal: Journal, eligibility: Eligibility, *, acting: bool) -> bool:
    """Count that this node was voted down, and draw the conclusion.

    Late news, of an incarnation that it has refuted and acted since, counts for the next
    time: to go away again now would be one more outage, not one less.

    :param acting: whether this node takes and lets go.
    :returns: whether that is news, and no late one.
    """
    news = journal.note_down(roster.buried)
    late = acting and roster.buried < roster[roster.me].incarnation
    downs = journal.downs_since(FLAPPING_WINDOW)
    seconds = penalty(downs)
    if seconds and news and not late:
        text = (
            f"this node was voted down {downs} times in {FLAPPING_WINDOW / 60:.0f} minutes:"
            f" it is given no data for {seconds:.0f} s"
        )
        _log.warn("{text}", text=text)
        journal.note_event("flapping", text)
        eligibility.exclude(FLAPPING, seconds, standing=EligibilityState.FAILING)
    return news and not late
