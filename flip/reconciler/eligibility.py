"""This node's eligibility per system: the causes of ineligibility and their expiry.

Each cause is added and removed by the component that detects it: the reconciler (`alive` keeps
failing, or the node does not become ready), health checks, link monitoring, operator commands, and
flap damping (R8, below), which excludes a repeatedly voted-down node for increasing periods. Peers
see the worst state among a system's causes, and the sum of the penalties of its failing checks.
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

FLAPPING = "flapping: voted down repeatedly"
FLAPPING_WINDOW = 600.0  # seconds in which being voted down twice counts as flapping
LONGEST_PENALTY = 60.0  # seconds

_log = Logger()


class _Exclusion(NamedTuple):
    standing: EligibilityState
    end: IDelayedCall | None
    ailment: UnhealthyReason


class Eligibility:
    """The systems for which this node declares itself ineligible, and the causes.

    A cause is a message for operators and also the key by which `admit` removes it. A worse state
    is published immediately. A better state waits for the next reconciliation pass, which may find
    a different cause.

    :param systems: all systems configured for this node.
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
        self._penalties: dict[tuple[str, str], int] = {}  # by system and health check

    def switch(self, systems: Iterable[str]) -> None:
        """Apply a new configuration, dropping the causes of systems that were removed."""
        before, self._systems = self._systems, tuple(systems)
        for system in before:
            if system not in self._systems:
                self.admit(system=system)

    @property
    def ineligible(self) -> tuple[str, ...]:
        """The sorted names of the systems for which this node is ineligible."""
        return tuple(sorted({system for system, _ in self._causes}))

    @property
    def standings(self) -> list[EligibilityState]:
        """The eligibility state for each system in `ineligible`, in the same order."""
        return [self.standing(system) for system in self.ineligible]

    def standing(self, system: str) -> EligibilityState:
        """Return the worst eligibility state among a system's causes."""
        found = (one.standing for (name, _), one in self._causes.items() if name == system)
        return max(found, default=EligibilityState.FIT)

    def ailment(self, system: str) -> UnhealthyReason:
        """Return the reason that peers are given for this node being unhealthy for a system."""
        found = (one.ailment for (name, _), one in self._causes.items() if name == system)
        return max(found, default=UnhealthyReason.UNTOLD)

    def penalty(self, system: str) -> int:
        """Return the sum of the penalties that currently demote this node in a system."""
        return sum(amount for (name, _), amount in self._penalties.items() if name == system)

    def penalized(self, system: str) -> frozenset[str]:
        """Return the names of the health checks that make up `penalty`."""
        return frozenset(check for name, check in self._penalties if name == system)

    def penalize(self, system: str, check: str, amount: int) -> None:
        """Set the penalty that a health check imposes; 0 removes it."""
        before = self._penalties.pop((system, check), 0)
        if amount:
            self._penalties[system, check] = amount
        if amount > before:
            self.declare()
        if amount != before:
            self._turn.ask()

    def reasons(self, system: str) -> str | None:
        """Return why this node is ineligible for a system, or None if it is eligible."""
        return "; ".join(cause for name, cause in self._causes if name == system) or None

    def unfit(self, system: str) -> set[str]:
        """Return the causes, such as health checks and links, that make this node unhealthy."""
        causes = self._causes.items()
        return {
            why
            for (name, why), one in causes
            if name == system and one.standing is EligibilityState.UNFIT
        }

    def excluded(self, cause: str, system: str) -> bool:
        """Return whether the given cause currently excludes this node from a system."""
        return (system, cause) in self._causes

    def exclude(
        self,
        cause: str,
        seconds: float | None,
        systems: Iterable[str] = (),
        standing: EligibilityState = EligibilityState.UNFIT,
        ailment: UnhealthyReason = UnhealthyReason.UNTOLD,
    ) -> None:
        """Become ineligible for `systems` (all if empty), for `seconds` or until `admit`."""
        for system in tuple(systems) or self._systems:
            self._forget(system, cause)
            end = None
            if seconds is not None:
                end = self._clock.callLater(seconds, self._expire, system, cause)
            self._causes[system, cause] = _Exclusion(standing, end, ailment)
        self.declare()
        self._turn.ask()

    def admit(self, cause: str | None = None, system: str | None = None) -> None:
        """Remove the exclusions that match a cause and a system; None matches any."""
        for name, why in list(self._causes):
            if (system is None or name == system) and (cause is None or why == cause):
                self._forget(name, why)
        self._turn.ask()

    def declare(self) -> None:
        """Publish the eligibility states and penalties in this node's record."""
        ineligible = self.ineligible
        penalties = {system: self.penalty(system) for system, _ in self._penalties}
        standings = encode_standings(self.standings, map(self.ailment, ineligible), penalties)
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
        _log.info("eligible for {system} again (expired: {cause})", system=system, cause=cause)
        self._turn.ask()


def penalty(downs: int) -> float:
    """Return the flap penalty in seconds for `downs` failures in the window: 0, 1, 2, 4 ... 60."""
    return 0.0 if downs < 2 else min(LONGEST_PENALTY, 2.0 ** min(downs - 2, 6))


def count_down(roster: Roster, journal: Journal, eligibility: Eligibility, *, acting: bool) -> bool:
    """Record that this node was voted down, and apply the flap penalty.

    Late votes, against an incarnation that this node has refuted and resumed acting since, count
    only towards the next penalty: withdrawing now would cause an additional outage.

    :param acting: whether this node may currently acquire and release resources.
    :returns: whether the failure is new and was not reported late.
    """
    is_new = journal.note_down(roster.buried)
    late = acting and roster.buried < roster[roster.me].incarnation
    downs = journal.downs_since(FLAPPING_WINDOW)
    seconds = penalty(downs)
    if seconds and is_new and not late:
        text = (
            f"this node was voted down {downs} times in {FLAPPING_WINDOW / 60:.0f} minutes:"
            f" it is flapping, and ineligible for {seconds:.0f} s"
        )
        _log.warn("{text}", text=text)
        journal.note_event("flapping", text)
        eligibility.exclude(FLAPPING, seconds, standing=EligibilityState.FAILING)
    return is_new and not late
