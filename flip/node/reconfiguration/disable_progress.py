"""Judges whether a disabled system has stopped everywhere, and whether an enabled one is served.

A stop needs a new answer from every server. Even a node that has left cleanly proves nothing: its
host may have started a unit since, or the node may run again behind a network partition. Only an
operator's ``flip confirm-down`` replaces the answer.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from flip.base.abbreviation import few
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.activity import SystemActivity
from flip.config import System
from flip.config.declarations import ONE_OWNER
from flip.monitoring.assessment.failed_stops import peer_remedy, stop_remedy
from flip.monitoring.parts import NodeParts
from flip.monitoring.progress.arrivals import step_allowance
from flip.monitoring.progress.handover_progress import (
    HandoverProgress,
    HandoverStage,
    data_of,
    judge_handover,
)
from flip.monitoring.reports.availability import data_status, pause_caveat, server_view
from flip.node.reconfiguration.disabled_review import describe_strays
from flip.node.reconfiguration.move_command import FAILED, MOVING, SERVED, UNKNOWN, obstacle
from flip.reconciler.cluster.mismatch import ROLLOUT

STOPPED = "stopped"
UNVERIFIED = "unverified"  # unlike with UNKNOWN, waiting is of no use
# The state of a stop is the first of these that any node has.
PRECEDENCE = (MOVING, FAILED, UNKNOWN, UNVERIFIED, STOPPED)
START_GRACE = 15.0  # seconds in which checks and retries may yet give an enabled system an owner


class _NodeStop(NamedTuple):
    """The state of a stop on one node, and what an operator has to know about it."""

    state: str
    text: str = ""


def judge_stop(
    parts: NodeParts,
    system: System,
    answers: Mapping[str, SystemActivity],
    revision: int,
    waited: float,
) -> dict[str, Any]:
    """Return the progress of a stop that `revision` has begun `waited` seconds ago.

    Its `nodes` has the `state` and `text` of each node that has not reported a complete stop.
    """
    servers = parts.config.servers_of(system.name)
    stops = {id: _unanswered(parts.membership.roster, id) for id in servers}
    for id, activity in answers.items():
        if id in servers or activity.unreleased:  # a former server may not have released it
            stops[id] = _answered(system, id, activity, revision, waited)
    state = min((stop.state for stop in stops.values()), key=PRECEDENCE.index)
    texts = [
        f"{id}: {stop.text}" for id, stop in stops.items() if stop.text and stop.state == state
    ]
    if state == STOPPED:
        texts.insert(0, "stopped everywhere")
    nodes = {id: stop._asdict() for id, stop in stops.items() if stop.text}
    progress = {"state": state, "text": "; ".join(texts), "nodes": nodes}
    if system.units:
        return progress  # only systemd limits the stop of a unit
    steps = sum(2 * answer.unreleased + bool(answer.awaited) for answer in answers.values())
    return progress | {"steps": steps, "allowance": step_allowance(system)}


def _unanswered(roster: Roster, id: str) -> _NodeStop:
    if id in roster.confirmed:
        return _NodeStop(STOPPED, "confirmed down, and not checked")
    if roster.present(id):
        return _NodeStop(UNKNOWN, "no answer over TCP. Check that its gossip port is reachable")
    condition = "it is down or cut off, and may still serve. Start or reconnect it"
    if id in roster.left:
        condition = (
            "it released everything and left, but its host cannot be checked. Start flip, which"
            " stops a service that was started by hand"
        )
    return _NodeStop(UNVERIFIED, f"{condition}, or run 'flip confirm-down {id}' if the host is off")


def _answered(
    system: System, id: str, activity: SystemActivity, revision: int, waited: float
) -> _NodeStop:
    if activity.revision < revision:
        if waited <= ROLLOUT:
            return _NodeStop(MOVING, "activating the revision")
        effect = ", and still serves" if activity.unreleased else ""
        text = f"it runs an outdated configuration{effect}. 'flip status' there has the reason"
        return _NodeStop(FAILED if activity.unreleased else UNVERIFIED, text)
    if activity.failure:
        remedy = f"Repair it, and run 'flip retry {system.name}' there"
        if system.units and activity.unreleased:  # otherwise a state hook or script has failed
            remedy = stop_remedy(system, id, datum=None, record=None, error=activity.failure)
        return _NodeStop(FAILED, f"the stop has failed ({activity.failure}). {remedy}")
    if activity.unreleased:
        return _NodeStop(MOVING, "stopping")
    if activity.awaited:
        return _NodeStop(MOVING, f"waiting for {activity.awaited}")
    return _released(activity)


def _released(activity: SystemActivity) -> _NodeStop:
    """Judge a host on which flip itself runs nothing any more."""
    if activity.unmanaged:
        text = f"it has {few(activity.unmanaged)}, which flip did not add. See 'flip status' there"
        return _NodeStop(FAILED, text)
    if activity.strays is None:
        return _NodeStop(UNKNOWN, "systemd does not answer. See 'flip status' there")
    if activity.strays:
        return _NodeStop(FAILED, describe_strays(activity.strays))
    return _NodeStop(STOPPED)


def judge_start(parts: NodeParts, system: System, waited: float) -> dict[str, Any]:
    """Return the progress of a system that was enabled `waited` seconds ago."""
    if not parts.membership.ready:
        return {"state": UNKNOWN, "text": "this node has no quorum or is not ready"}
    name = system.name
    roster = parts.membership.roster
    present = [*filter(roster.present, parts.config.servers_of(name))]
    claimants = [id for id in present if server_view(parts, roster[id]).claims.get(name)]
    points = [(name, datum) for datum in system.data]
    since = parts.clock.seconds() - waited
    start = judge_handover(parts, points, former_owners=(), owners=present, since=since)
    is_late = bool(start.pending.vacant) and waited > START_GRACE + system.delay
    release = judge_handover(parts, points, former_owners=claimants, owners=(), since=since)
    stuck = {id: data_of(failing) for id, failing in release.failing_releases.items()}
    if is_late and stuck:
        id = min(stuck)
        remedy = peer_remedy(system, id, stuck[id][0], roster[id].record)
        return {"state": FAILED, "text": f"the stop has failed on {id}. {remedy}."}
    if is_late and (reasons := _dead_end(parts, name, start, claimants)):
        return {"state": FAILED, "text": " ".join(reasons)}
    if not start.steps and system.type not in ONE_OWNER:  # one replica is served; await the others
        replicas = parts.reconciler.cluster_view.candidates(name).servers
        starts = (judge_handover(parts, points, (), [id], since) for id in sorted(replicas))
        start = next((replica for replica in starts if replica.steps), start)
    if awaited := _awaited_start(parts, name, start, [*stuck]):
        limits = {"steps": start.steps, "allowance": step_allowance(system)}
        return {"state": MOVING, "text": f"waiting for {awaited}", **limits}
    if not points:
        return {"state": SERVED, "text": "it has no data points"}
    return {"state": SERVED, "text": f"served by {few(claimants)}{pause_caveat(parts, claimants)}"}


def _dead_end(
    parts: NodeParts, name: str, start: HandoverProgress, claimants: list[str]
) -> list[str]:
    """Return why each server cannot serve the vacant data points; nothing if one may yet."""
    reasons = []
    for id in parts.config.servers_of(name):
        if id in start.conflicts:
            blocked = few(data_of(start.conflicts[id]))
            return [f"A different host answers for {blocked}; see 'flip status' on {id}."]
        if id in start.failing_starts:
            reasons.append(f"{id} has failed to start it; see 'flip status' there.")
        elif id not in claimants and (reason := obstacle(parts, name, id)):
            reasons.append(reason)
        else:
            return []
    return reasons


def _awaited_start(
    parts: NodeParts, name: str, start: HandoverProgress, failing_to_stop: list[str]
) -> str | None:
    """Return the words that follow "waiting for", or None if the system is served."""
    if start.stage in (HandoverStage.UNROUTED, HandoverStage.UNFINISHED):
        return start.awaited_announcement
    if start.pending.vacant:
        text = f"the start of {few(data_of(start.pending.vacant))}"
        if failing_to_stop:
            text += f", after a failed stop on {few(failing_to_stop)}"
        elif start.failing_starts:
            text += f", which has failed on {few([*start.failing_starts])}"
        return text
    if start.pending.unconfirmed:
        return start.pending.awaited_confirmation
    verdict = data_status(parts).get(name)
    if verdict is not None and verdict.get("failing"):
        return "its health check to pass"
    return None
