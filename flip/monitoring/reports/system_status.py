"""The part of the status document that describes each of this node's systems."""

from __future__ import annotations

from flip.base.steps import Steps
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    EligibilityState,
    ExclusionCause,
    refined,
)
from flip.config import values
from flip.monitoring.assessment.status_types import (
    Check,
    SystemStatus,
)
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports import address_status, lease_status
from flip.monitoring.reports.member_status import held_data
from flip.reconciler.checks.results import CheckResults
from flip.reconciler.checks.states.common import CheckOutcome
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.per_system.system import SystemReconciler

# What systemd does in place of each hook.
UNIT_JOBS = {Activity.ALIVE: "starting", Activity.DOWN: "stopping"}


def system_status(node: NodeParts, reconciler: SystemReconciler) -> Steps[SystemStatus]:
    """Return the desired and the actual state of one system on this node."""
    name = reconciler.system.name
    addresses = yield from address_status.address_states(node, name)
    held = frozenset(held_data(reconciler.claims()))
    record = node.membership.roster[node.config.id].record
    points = reconciler.system.data
    wanted = () if reconciler.system.disabled else reconciler.wanted
    worst_check = node.health.condition(name)
    return {
        "type": reconciler.system.type,
        "disabled": reconciler.system.disabled,
        "groups": {
            point.id: list(point.members)
            for point in reconciler.system.special.values()
            if point.members != (point.id,)
        },
        "units": list(reconciler.system.units),
        "stopped_units": node.units.stopped(name),
        "wanted": [datum for datum in points if datum in wanted],
        "held": [datum for datum in points if datum in held],
        "failed": _relapses(reconciler) | reconciler.failures(),
        "waiting": {
            datum: reason
            for datum in points
            if (reason := why_waiting(node, reconciler, datum)) is not None
        },
        "ineligible": node.reconciler.eligibility.reasons(name),
        "restarting": node.reconciler.eligibility.has(ExclusionCause.RESTARTING, name),
        "standing": refined(node.reconciler.eligibility.state_name(name), record, name),
        "penalty": node.reconciler.eligibility.penalty(name),
        "paused": node.reconciler.pauses.left(name),
        "check": None if worst_check is None else _check(node, worst_check),
        "checks": [
            {
                **_check(node, results),
                "name": check.name,
                "kind": check.kind,
                "penalty": check.penalty,
                "timeout_penalty": _timeout_penalty(node, name, check, results),
                "role": check.role,
                "silent": results.outcome is CheckOutcome.SILENT,
                "changes_in": _time_until(node, results.changes_at),
            }
            for check, results in node.health.results(name)
        ],
        "grants": lease_status.claimed(node, name),
        "addresses": addresses,
    }


def _relapses(reconciler: SystemReconciler) -> dict[str, str]:
    """Describe the data points that a repair has failed to restore."""
    return {
        datum: f"still missing after a repair: {holding.verification.relapse}"
        for datum, holding in reconciler.holdings.items()
        if holding.verification.relapse is not None
    }


def _timeout_penalty(
    node: NodeParts, system: str, check: values.Check, results: CheckResults
) -> int | None:
    """Return the penalty that applies now because a check times out, or None."""
    if results.is_tolerated:
        return 0
    if results.outcome is CheckOutcome.HUNG:
        return node.health.silence_penalty(system)
    return check.timeout_penalty if results.outcome is CheckOutcome.TIMED_OUT else None


def _time_until(node: NodeParts, due: float | None) -> float | None:
    return None if due is None else round(max(0.0, due - node.clock.seconds()), 3)


def _check(node: NodeParts, results: CheckResults) -> Check:
    """Return the state of a health check."""
    return {
        "fit": results.fit,
        "for": round(node.clock.seconds() - results.since, 3),
        "successes": results.successes,
        "failures": results.failures,
        "reason": results.reason or None,
    }


def why_waiting(node: NodeParts, reconciler: SystemReconciler, datum: str) -> str | None:
    """Return why a data point has not reached its desired state here.

    If it has, return why this node refuses a peer the lease on it, or else None.
    """
    name = reconciler.system.name
    holding = reconciler.holdings.get(datum) or Holding()
    if reconciler.system.disabled:
        if holding.phase is None:
            return None
        return _waits_for_hook(reconciler, holding) or "queued for processing"
    wanted = datum in reconciler.wanted
    held = holding.phase is Phase.HELD
    in_desired_state = wanted == held and holding.phase in (None, Phase.HELD)
    if in_desired_state:
        return lease_status.why_withheld(node, name, datum)
    return (
        _waits_for_hook(reconciler, holding)
        or _waits_for_this_node(node, name, datum)
        or _waits_for_peers(node, reconciler, datum, holding)
    )


def _waits_for_hook(reconciler: SystemReconciler, holding: Holding) -> str | None:
    """Describe the hook or systemd job that is running or will be retried, if any."""
    if holding.hook.activity in UNIT_JOBS and reconciler.system.units:
        return f"systemd is {UNIT_JOBS[holding.hook.activity]} its units"
    if holding.hook.is_running:
        return f"its {holding.hook.activity.value} hook is running"
    if holding.hook.retry is not None:
        blocks_peers = holding.phase is Phase.RELEASING and not reconciler.system.disabled
        if blocks_peers and reconciler.system.units:
            return "its stop failed: no other node can acquire it until its units have stopped"
        if blocks_peers:
            return "its down hook failed: no other node can acquire it until the hook succeeds"
        return "a hook failed and will be retried shortly"
    return None


def _waits_for_this_node(node: NodeParts, name: str, datum: str) -> str | None:
    """Return why this node may not act on a data point yet, or None if it may."""
    if not node.reconciler.readiness.open:
        return "this node has no quorum or is not ready yet: it acquires nothing"
    if node.reconciler.eligibility.is_silent(name):
        return "the role check gets no answer: nothing is acquired"
    if node.reconciler.eligibility.state(name) is EligibilityState.UNKNOWN:
        return "waiting for the first health check result: nothing is acquired or released"
    if not node.reconciler.cluster_view.caretaking.may_acquire(name, datum):
        return "this node leaves it to others until all nodes run the same configuration"
    return None


def _waits_for_peers(
    node: NodeParts, reconciler: SystemReconciler, datum: str, holding: Holding
) -> str:
    """Describe the rival, next owner or lease that is awaited; without one, the work is queued."""
    name = reconciler.system.name
    wanted = datum in reconciler.wanted
    claims = node.reconciler.cluster_view.claims(name, datum) if reconciler.single_owner else {}
    if wanted and claims:
        return "claimed by " + ", ".join(
            f"{id} ({phase.name.lower() if phase else 'claims not yet known'})"
            for id, phase in sorted(claims.items())
        )
    obstacle = node.reconciler.cluster_view.obstacle(name, datum) if wanted else None
    if obstacle is not None:
        return obstacle
    if not wanted and holding.phase is not None:
        if node.reconciler.cluster_view.awaits_record(name):
            return "a peer's current state has not arrived; if this persists, check TCP to it"
        next_owner = reconciler.owners.get(datum, "its next owner")
        return lease_status.why_kept(node, name) or f"{next_owner} is not ready to acquire it"
    if wanted and holding.phase is Phase.TAKING:
        return lease_status.why_waiting(node, name, datum)
    return "queued for processing"
