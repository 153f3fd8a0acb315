"""The `hand-over` request: a node gives its VIPs to a peer before it is told to stop.

Until then, the node and the services on its host keep running, so no client is refused, and
connections can drain. `flip.control.stop_command` repeats the request while systemd holds the stop
back. Nothing is stored: the exclusion ends with the process, or expires.

The wait is for systems of plain VIPs, and must not prolong the outage of any other. A stopping host
ends at once the services that systemd does not hold back, so a system that may have one is
*exposed*. It moves early too, and if it cannot, the wait ends. Units that systemd stops after flip
stay until the node's shutdown.
"""

from __future__ import annotations

from collections.abc import Set
from typing import Literal, NamedTuple

from flip.base.abbreviation import NAMED, few
from flip.base.unit_names import instance
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause, state_without_setting
from flip.config import System
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.draining_status import awaited_connections, describe_resets

EXPIRY = 180.0  # seconds after which a node that was not stopped after all is eligible again
STEP_ALLOWANCE = 5.0  # seconds for one release or acquisition, in addition to `delay`


class EarlyHandover(NamedTuple):
    """The response to a `hand-over` request.

    :ivar state: "done" if nothing is left to wait for, whether or not anything has moved.
    :ivar steps: while "releasing" or "moving", the releases and acquisitions that remain.
    :ivar allowance: the seconds that one of them may take.
    """

    state: Literal["releasing", "moving", "draining", "done"]
    text: str
    steps: int = 0
    allowance: float = 0.0


def hand_over(
    node: NodeParts, *, is_host_stopping: bool, ordered: Set[str], waited: float = 0.0
) -> EarlyHandover:
    """Make this node a last resort for the VIPs that can move early, and report the progress.

    :param ordered: the units that a stopping host keeps running until flip has stopped.
    :param waited: the seconds since the first request.
    """
    systems = [node.config.systems[name] for name in node.config.me.systems]
    if not node.membership.ready:
        return EarlyHandover("done", "none, because this node is not ready")
    covered = [system for system in systems if _is_covered(system, is_host_stopping)]
    if not covered:
        return EarlyHandover("done", "none is needed")
    names = _give_up(node, covered)
    if not names:
        return EarlyHandover("done", "no peer can take over")
    # A stopping host starts no units, so their failover must not choose it during the wait.
    _exclude(node, [system.name for system in systems if _is_idle_service(node, system)])
    if not is_host_stopping:
        return _progress(node, names, waited)
    uncovered = (system for system in systems if not _is_covered(system, is_host_stopping))
    others = [system for system in uncovered if not system.disabled]
    if not any(node.config.systems[name].drains_connections for name in names):
        others = [system for system in others if not _is_plain(system)]  # see `_is_covered`
    exposed = [system for system in others if _is_exposed(node, system, ordered)]
    return _move_exposed(node, exposed) or _progress(node, names, waited)


def _give_up(node: NodeParts, systems: list[System]) -> list[str]:
    """Become a last resort for the systems that a peer can take over, and return their names."""
    names = [system.name for system in systems if _has_successor(node, system.name)]
    _exclude(node, names)
    # A peer with a host setting ranks below a stopping node.
    view = node.reconciler.cluster_view
    return [name for name in names if node.config.id not in view.candidates(name).servers]


def _is_exposed(node: NodeParts, system: System, ordered: Set[str]) -> bool:
    """Return whether this node claims something whose service may stop before flip does."""
    claims = node.reconciler.systems[system.name].claims()
    if not claims:
        return False
    if system.on_acquire or system.keepalived_notify:
        return True
    if system.units:
        return any(
            instance(unit, datum) not in ordered for unit in system.units for datum in claims
        )
    return system.runs_programs or not system.role_check  # a VIP follows its primary by itself


def _move_exposed(node: NodeParts, systems: list[System]) -> EarlyHandover | None:
    """Release the exposed systems, and report the progress; None if none is left to wait for.

    The shutdown releases without a successor, and gives a failing release up, so both end the wait.
    """
    names = _give_up(node, systems)
    given_up = set(names)
    kept = [system.name for system in systems if not (system.name in given_up or _is_plain(system))]
    if kept:
        text = f"no peer can take over {few(kept, NAMED)}, whose service may have stopped"
        return EarlyHandover("done", f"cut short, because {text}")
    steps = 0
    allowance = 0.0
    for name in names:
        system = node.config.systems[name]
        reconciler = node.reconciler.systems[name]
        holdings = reconciler.holdings.values()
        hooks = [holding.hook for holding in holdings if holding.phase is Phase.RELEASING]
        if any(hook.error is not None for hook in hooks):
            return EarlyHandover("done", f"cut short, because the release of {name} fails")
        steps += len(reconciler.claims())
        hook_time = system.time_limit if any(hook.is_acting for hook in hooks) else 0.0
        allowance = max(allowance, STEP_ALLOWANCE + system.delay + hook_time)
    if not names:
        return None
    return EarlyHandover("releasing", f"the release of {few(names, NAMED)}", steps, allowance)


def _moves_by_placement(system: System) -> bool:
    return not (system.disabled or system.role_check or system.type == "replicate")


def _is_plain(system: System) -> bool:
    return not (system.runs_programs or system.exclusive)


def _is_idle_service(node: NodeParts, system: System) -> bool:
    """Return whether a system is not plain, and this node claims nothing of it."""
    if _is_plain(system) or not _moves_by_placement(system):
        return False
    return not node.reconciler.systems[system.name].claims()


def _is_covered(system: System, is_host_stopping: bool) -> bool:
    """Return whether a system gains from moving before the node stops."""
    if not (_is_plain(system) and _moves_by_placement(system)):
        return False
    if system.drains_connections:
        return True
    return is_host_stopping and not system.keepalived_notify  # or BACKUP would precede STOP


def _has_successor(node: NodeParts, name: str) -> bool:
    """Return whether a reachable peer can serve, and is neither drained nor stopping too."""
    roster = node.membership.roster
    return any(
        state_without_setting(roster[id].record, name) < EligibilityState.DRAINED
        for id in node.reconciler.cluster_view.contenders(name)
    )


def _exclude(node: NodeParts, names: list[str]) -> None:
    eligibility = node.reconciler.eligibility
    if added := [name for name in names if not eligibility.has(ExclusionCause.STOPPING, name)]:
        eligibility.add(ExclusionCause.STOPPING, added, seconds=EXPIRY)


def _progress(node: NodeParts, names: list[str], waited: float) -> EarlyHandover:
    steps = {name: _remaining_steps(node, name) for name in names}
    if moving := [name for name in names if steps[name]]:
        delay = max(node.config.systems[name].delay for name in moving)
        text = f"a peer to take over {few(moving, NAMED)}"
        return EarlyHandover("moving", text, sum(steps.values()), STEP_ALLOWANCE + delay)
    if connections := awaited_connections(node, names):
        return EarlyHandover("draining", connections.text)
    text = f"other nodes serve {few(names, NAMED)}"
    resets = describe_resets(node, names, waited)
    return EarlyHandover("done", f"{text}; {resets}" if resets else text)


def _remaining_steps(node: NodeParts, name: str) -> int:
    """Return how many data points have yet to be released, acquired by peers, and routed."""
    view = node.reconciler.cluster_view
    data = node.config.systems[name].data
    vacant = sum(Phase.HELD not in view.claims(name, datum).values() for datum in data)
    switching = sum(system == name for system, _ in node.cloud.switching) if node.cloud else 0
    return len(node.reconciler.systems[name].claims()) + vacant + switching
