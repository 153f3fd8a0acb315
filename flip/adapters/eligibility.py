"""The released interface of `Eligibility`, in which an exclusion is identified by its message.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from flip.journal.journal import Journal
from flip.membership.roster import Roster
from flip.monitoring.movement.move_causes import Cause
from flip.reconciler.candidacy.damping import FLAPPING_WINDOW, record_votes, wait_after_votes
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.wire.eligibility import EligibilityState, ExclusionCause

CANNOT_SETTLE = ExclusionCause.NOT_READY.message
DRAINED = ExclusionCause.DRAINED.message
FAILING = ExclusionCause.ALIVE_FAILED.message
FAILS = ExclusionCause.CHECK.message
FLAPPING = ExclusionCause.FLAPPING.message
RESTARTING = ExclusionCause.RESTARTING.message
RETURNED = ExclusionCause.RETURNED.message
UNGUARDED = ExclusionCause.UNGUARDED.message
UNKNOWN = ExclusionCause.UNCHECKED.message
UNREACHED = ExclusionCause.KERNEL.message
VANISHING = ExclusionCause.VANISHING.message
AILMENTS = {
    ExclusionCause.CHECK: Cause("check", "the health check is failing on {}"),
    ExclusionCause.LINK: Cause("link", "a network link is down on {}"),
}


class EligibilityReporter(Protocol):
    """The methods of `Eligibility` that add and remove exclusions."""

    def exclude(
        self,
        cause: str,
        seconds: float | None,
        systems: Iterable[str] = ...,
        *,
        ailment: ExclusionCause = ...,
    ) -> None:
        """Make this node ineligible for systems because of `cause`."""

    def admit(self, cause: str | None = None, system: str | None = None) -> None:
        """Withdraw an exclusion."""


def exclude(
    self: Eligibility,
    cause: str,
    seconds: float | None,
    systems: Iterable[str] = (),
    standing: EligibilityState = EligibilityState.UNFIT,
    ailment: ExclusionCause = ExclusionCause.UNTOLD,
) -> None:
    """Become ineligible for `systems` (all if empty), for `seconds` or until `admit`."""
    same_state = [candidate for candidate in ExclusionCause if candidate.state is standing]
    if same_message := [candidate for candidate in same_state if candidate.message == cause]:
        self.add(same_message[0], systems, seconds=seconds)
    else:
        typed = ailment if ailment in same_state else max(same_state, default=ailment)
        self.add(typed, systems, cause, message=cause, seconds=seconds)


def admit(self: Eligibility, cause: str | None = None, system: str | None = None) -> None:
    """Remove the exclusions that match a message and a system; None matches any."""
    for exclusion, message in list(self.exclusions.items()):
        if cause in (None, message) and system in (None, exclusion.system):
            self.remove(exclusion.cause, exclusion.system, exclusion.subject)


def excluded(self: Eligibility, cause: str, system: str) -> bool:
    """Return whether an exclusion with this message applies to a system."""
    return any(
        exclusion.system == system and text == cause for exclusion, text in self.exclusions.items()
    )


def unfit(self: Eligibility, system: str) -> set[str]:
    """Return the messages of the exclusions that make this node unhealthy."""
    return set(self.unhealthy(system).values())


def count_down(roster: Roster, journal: Journal, eligibility: Eligibility, *, acting: bool) -> bool:
    """Like `record_votes`, but also exclude a node that was voted down repeatedly."""
    is_new_failure = record_votes(roster, journal, acting=acting)
    seconds = wait_after_votes(journal.downs_since(FLAPPING_WINDOW))
    if is_new_failure and seconds:
        eligibility.add(ExclusionCause.FLAPPING, seconds=seconds)
    return is_new_failure


def count_down_with_fitness(
    roster: Roster, journal: Journal, fitness: Eligibility, *, acting: bool
) -> bool:
    """`count_down` with the argument names of the first two releases."""
    return count_down(roster, journal, fitness, acting=acting)
