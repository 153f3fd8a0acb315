"""What a node ought to conclude from the faults of its checks, and how its record contradicts that.

A failing check with a penalty only lowers a node's preference; one without makes it unhealthy. A
check that hangs counts as failed, unless it has a `timeout_penalty`, which then applies instead,
or the node stays (R14).
"""

from __future__ import annotations

from typing import NamedTuple

from flip.cluster.wire.eligibility import (
    ACQUIRE_PENALTY,
    SILENCE_PENALTY,
    EligibilityState,
    ExclusionCause,
    exclusion_cause,
)
from flip.cluster.wire.overloads import Overload, overload_of
from flip.cluster.wire.roles import ServiceRole, role_report
from flip.config import Check
from flip.simulation.health import (
    advertised_penalty,
    always_fails,
    hangs,
    has_fault,
    is_silent,
    role_may_deny,
    role_passes,
)
from flip.simulation.machine import Machine
from flip.simulation.placement import watched_links


class TrueHealth(NamedTuple):
    """The consequences of a set of failing checks."""

    unhealthy: bool
    penalty: int


def true_health(machine: Machine, system: str) -> tuple[TrueHealth, TrueHealth]:
    """Return the best and the worst health that the current faults justify.

    The two differ only while a check flaps, a pause has frozen its last result, or one with a
    `timeout_penalty` hangs, which leaves the node unhealthy if the check had failed before.
    """
    failing, uncertain = _failing_and_uncertain(machine, system)
    connected = machine.placement.connected(system)  # the links of its addresses are up

    def health(failed: set[Check]) -> TrueHealth:
        unhealthy = not connected or any(not check.penalty for check in failed)
        return TrueHealth(unhealthy, sum(check.penalty for check in failed))

    best = health(failing)
    worst = health(failing | uncertain)
    timeout_penalties = sum(check.timeout_penalty or 0 for check in uncertain)
    if any(
        _may_be_silent(machine, system, check) for check in machine.config.systems[system].checks
    ):
        timeout_penalties += SILENCE_PENALTY  # it depends on the peers
    hook_penalty = ACQUIRE_PENALTY if _may_have_failed_to_acquire(machine, system) else 0
    return best, worst._replace(penalty=worst.penalty + timeout_penalties + hook_penalty)


def has_dead_port(machine: Machine, system: str) -> bool:
    """Return whether a link that the node tests for a system passes no frames."""
    lans = machine.world.network.lans
    return lans is not None and any(
        system in systems and (machine.address, interface) in lans.dead
        for interface, systems in watched_links(machine.config).items()
    )


def _may_be_silent(machine: Machine, system: str, check: Check) -> bool:
    """Return whether a check gets no reaction, or its timeouts may continue an earlier silence."""
    overloaded = machine.faults.checks.overloaded
    had_load = check.awaits_reaction and has_fault(machine, overloaded, system, check)
    return is_silent(machine, system, check) or (had_load and hangs(machine, system, check))


def _may_have_failed_to_acquire(machine: Machine, system: str) -> bool:
    """Return whether a system's `on_acquire` fails on a machine, or has been unreliable."""
    if machine.config.systems[system].on_acquire is None:
        return False
    is_failing = any(event == "acquire" for event, _ in machine.faults.failing_hooks)
    return is_failing or machine.world.state_hooks_flaky_until > 0


def _failing_and_uncertain(machine: Machine, system: str) -> tuple[set[Check], set[Check]]:
    """Return the checks that a node must count as failed, and those that it may."""
    checks = machine.config.systems[system].checks
    faults = machine.faults.checks
    failing = [check for check in checks if always_fails(machine, system, check)]
    uncertain = [check for check in checks if has_fault(machine, faults.flaps, system, check)]
    if system in faults.paused:  # the node keeps whichever results it had before
        frozen = [check for check in checks if is_pausable(check)]
        failing = [check for check in failing if check not in frozen]
        uncertain += frozen
    # `StayJustified` checks that a node may say so.
    record = None if machine.node is None else machine.beliefs.record
    is_staying = overload_of(record, system) is Overload.STAYING
    for check in checks:
        times_out = hangs(machine, system, check)
        has_full_queue = times_out and _may_be_silent(machine, system, check)
        only_demotes = has_full_queue or check.timeout_penalty is not None
        if times_out and (only_demotes or is_staying) and check in failing:
            failing.remove(check)  # it stays failed only if it had failed before it hung
            uncertain.append(check)
    return set(failing), set(uncertain)


def is_pausable(check: Check) -> bool:
    """Return whether a pause freezes a check's result."""
    return check.kind != "link" and not check.role


def _role_may_be_silent(machine: Machine, system: str, check: Check) -> bool:
    """Return whether a role check can end with neither "primary" nor "standby"."""
    faults = machine.faults.checks
    if hangs(machine, system, check):
        return True
    return check.standby is not None and has_fault(
        machine, faults.fails | faults.flaps, system, check
    )


def misjudged_role(machine: Machine, system: str) -> str | None:
    """Describe how the advertised role contradicts the truth, or return None."""
    check = machine.config.systems[system].role_check
    if machine.node is None or check is None:
        return None
    role = role_report(machine.beliefs.record, system).role
    passes = role_passes(machine, system)
    if machine.beliefs.is_silent(system):
        # A flapping check may never pass `rise` times in a row.
        justified = passes is None or _role_may_be_silent(machine, system, check)
        return None if justified else f"{machine.id} ignores an answer about its role for {system}"
    if passes is False and not role_may_deny(machine, system):
        return f"{machine.id} gets no answer about its role for {system}, but reports {role.name}"
    if role is not ServiceRole.UNKNOWN and passes in (None, role.passes):  # None allows either
        return None
    return f"{machine.id} is {'primary' if passes else 'a standby'} for {system}, not {role.name}"


def unimpaired(machine: Machine, system: str) -> bool:
    """Return whether a node advertises that it is eligible and has no penalty."""
    fit = machine.eligibility_state(system) is EligibilityState.FIT
    return fit and not advertised_penalty(machine, system)


def misjudged_penalty(machine: Machine, system: str) -> str | None:
    """Describe how the advertised penalty contradicts the faults, or return None."""
    best, worst = true_health(machine, system)
    penalty = advertised_penalty(machine, system)
    if best.penalty <= penalty <= worst.penalty:
        return None
    return f"{machine.id} deserves a penalty of {best.penalty} for {system} but reports {penalty}"


def lacks_device(machine: Machine, name: str) -> bool:
    """Return whether a node advertises that it has no watchdog device for a system."""
    return exclusion_cause(machine.beliefs.record, name) is ExclusionCause.NO_WATCHDOG
