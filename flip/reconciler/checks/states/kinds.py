"""Chooses the state machine for a check, and carries its state over to new settings."""

from __future__ import annotations

from msgspec.structs import replace

from flip.config import Check
from flip.reconciler.checks.states.common import CheckOutcome
from flip.reconciler.checks.states.link import LinkState
from flip.reconciler.checks.states.probe import ProbeState
from flip.reconciler.checks.states.role import RoleCheckState
from flip.reconciler.checks.states.tcp import TcpState

type ProbingState = ProbeState | RoleCheckState  # a `TcpState` is a `ProbeState`
type AnyCheckState = ProbingState | LinkState


def machine_for(check: Check) -> type[AnyCheckState]:
    """Return the class of a check's states."""
    if check.kind == "link":
        return LinkState
    if check.role:
        return RoleCheckState
    return TcpState if check.awaits_reaction else ProbeState


def converted(state: AnyCheckState, check: Check) -> AnyCheckState:
    """Return a state as one of the machine for `check`.

    A timeout stays one, or a change that is rolled back would turn a demotion into an exclusion.
    """
    if isinstance(state, TcpState):
        state = state.with_reactions_for(check)
    machine = machine_for(check)
    if type(state) is machine:
        return state
    result = machine(
        outcome=state.outcome,
        since=state.since,
        successes=state.successes,
        failures=state.failures,
        reason=state.reason,
    )
    if isinstance(state, ProbeState) and isinstance(result, ProbeState):
        return replace(result, denials=state.denials)
    if state.outcome is CheckOutcome.SILENT:
        return replace(result, outcome=CheckOutcome.FAILING)
    return result


def switched(state: AnyCheckState, before: Check, check: Check) -> AnyCheckState:
    """Return the state with which a running check continues under changed settings.

    It begins a new series of results, and keeps its outcome unless `forgets_role`.
    """
    state = converted(state.uncounted(), check)
    if forgets_role(before, check):
        return replace(state, outcome=CheckOutcome.UNKNOWN)
    if isinstance(state, LinkState) and check.probe != before.probe:
        return replace(state, differs_since=None)
    return state


def forgets_role(before: Check, check: Check) -> bool:
    """Return whether `check` is a role check about which the results of `before` say nothing."""
    return check.role and (not before.role or check.probe != before.probe)
