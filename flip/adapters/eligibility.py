"""The released interface of `Eligibility`, in which an exclusion is identified by its message."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from flip.monitoring.move_causes import Cause
from flip.reconciler.eligibility import Eligibility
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
    fitting = [one for one in ExclusionCause if one.state is standing]
    if known := [one for one in fitting if one.message == cause]:
        self.add(known[0], systems, seconds=seconds)
    else:
        typed = ailment if ailment in fitting else max(fitting, default=ailment)
        self.add(typed, systems, cause, message=cause, seconds=seconds)


def admit(self: Eligibility, cause: str | None = None, system: str | None = None) -> None:
    """Remove the exclusions that match a message and a system; None matches any."""
    for one, message in list(self.exclusions.items()):
        if cause in (None, message) and system in (None, one.system):
            self.remove(one.cause, one.system, one.subject)


def excluded(self: Eligibility, cause: str, system: str) -> bool:
    """Return whether an exclusion with this message applies to a system."""
    return any(one.system == system and text == cause for one, text in self.exclusions.items())


def unfit(self: Eligibility, system: str) -> set[str]:
    """Return the messages of the exclusions that make this node unhealthy."""
    return set(self.unhealthy(system).values())
