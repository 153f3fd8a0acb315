"""The true health of a simulated machine, and the penalty that its node advertises."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from flip.config import Check
from flip.simulation.machine import Machine
from flip.wire.eligibility import EligibilityState, penalties


class TrueHealth(NamedTuple):
    """The consequences of a set of failing checks."""

    unhealthy: bool
    penalty: int


def affects(faulty: Collection[str], system: str, check: Check) -> bool:
    """Return whether a check is among `faulty`, which has SYSTEM and SYSTEM/CHECK entries.

    Link checks are never affected, because they follow the state of their interface.
    """
    return check.kind != "link" and (system in faulty or f"{system}/{check.name}" in faulty)


def true_health(machine: Machine, system: str) -> tuple[TrueHealth, TrueHealth]:
    """Return the best and the worst health that the current faults justify.

    The two differ only while a check flaps.
    """
    checks = machine.config.systems[system].checks
    failing = [check for check in checks if _fails(machine, system, check)]
    flapping = [check for check in checks if affects(machine.ailing.flaps, system, check)]
    connected = machine.placement.connected(system)

    def health(failed: set[Check]) -> TrueHealth:
        unhealthy = not connected or any(not check.penalty for check in failed)
        return TrueHealth(unhealthy, sum(check.penalty for check in failed))

    return health({*failing}), health({*failing, *flapping})


def _fails(machine: Machine, system: str, check: Check) -> bool:
    if check.kind == "link":
        link = machine.stack.links.get(check.target)
        return link is None or not link.up
    return affects(machine.ailing.fails | machine.ailing.hangs, system, check)


def advertised_penalty(machine: Machine, system: str) -> int:
    """Return the penalty that a machine's node advertises; 0 if no node runs."""
    return 0 if machine.node is None else penalties(machine.beliefs.record).get(system, 0)


def unimpaired(machine: Machine, system: str) -> bool:
    """Return whether a node advertises that it is eligible and has no penalty."""
    fit = machine.standing(system) is EligibilityState.FIT
    return fit and not advertised_penalty(machine, system)


def misjudged_penalty(machine: Machine, system: str) -> str | None:
    """Describe how the advertised penalty contradicts the faults, or return None."""
    best, worst = true_health(machine, system)
    penalty = advertised_penalty(machine, system)
    if best.penalty <= penalty <= worst.penalty:
        return None
    return f"{machine.id} deserves a penalty of {best.penalty} for {system} but reports {penalty}"
