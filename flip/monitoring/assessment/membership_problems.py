"""The problems of a node that is not ready or lacks quorum, and those of absent peers."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from flip.base.abbreviation import NAMED, few
from flip.base.advice import suspect_firewall
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.monitoring.assessment.status_queries import (
    has_lost_address,
    is_ignored,
    is_starting,
    missing_members,
    unreached,
)
from flip.monitoring.assessment.status_types import (
    MemberStatus,
    NodeStatus,
)


def readiness_problems(status: NodeStatus, alarms: Sequence[Alarm]) -> Iterator[Alarm]:
    """Yield the problem that prevents this node from acquiring resources, if any."""
    if is_ignored(status, alarms):
        return
    if status["status"] in ("leaving", "left"):
        awaited = "".join(f"; it waits for {step}" for step in status["awaited"])
        yield Alarm(AlarmCode.STOPPING, f"this node is shutting down{awaited}")
    elif is_starting(status):
        text = "this node is starting and is waiting for its peers to respond"
        yield Alarm(AlarmCode.STARTING, text)
    elif not status["in_touch"]:
        yield _no_quorum(status, alarms)
    elif not status["settled"]:
        text = "not ready: this node acquires no resources until the initial sync has finished"
        is_detoured = any(map(_is_detoured, status["members"].values()))
        action = "Repair the cluster's network" if is_detoured else None
        yield Alarm(AlarmCode.NOT_READY, text, action=action)


def _is_detoured(member: MemberStatus) -> bool:
    """Return whether TCP to a peer must fail, which the alarm about the network explains."""
    return "second_path" in member and member["second_path"]["needed"]


def _no_quorum(status: NodeStatus, alarms: Sequence[Alarm]) -> Alarm:
    missing = missing_members(status)
    total = len(status["members"])
    reached = total - len(missing)
    needed = status["needed"]
    if not missing or reached >= needed:
        text = "no quorum: this node acquires no resources until it has fresh responses from peers"
        remedy = "If this persists, repair this node's direct links to its peers"
        return Alarm(AlarmCode.NO_QUORUM, text, action=remedy)
    witness = status["witness"]
    lacking = few(missing, NAMED)
    if witness is not None and not witness["reached"]:
        lacking += " and the witness"
    text = (
        f"no quorum: {reached} of {total} nodes reachable including this one, {needed}"
        f" required; missing: {lacking}. This node acquires no resources"
    )
    if has_lost_address(status, alarms):  # the peers probably run, so do not confirm them down
        return Alarm(AlarmCode.NO_QUORUM, text, action="Restore this node's address")
    lost = "it is" if len(missing) == 1 else "they are"
    hint = _firewall_hint(status, missing)
    remedy = (
        f"Start flip on {few(missing, NAMED)}, or restore the network{hint}. Only if {lost}"
        f" permanently lost, run 'flip confirm-down {' '.join(missing)}'"
    )
    return Alarm(AlarmCode.NO_QUORUM, text, action=remedy)


def peer_problems(status: NodeStatus, risks: Sequence[Alarm]) -> Iterator[Alarm]:
    """Yield the problems about peers; without quorum, the no-quorum alarm covers them."""
    if not status["in_touch"]:
        return
    members = status["members"]
    missing = missing_members(status)
    down = [id for id in missing if members[id]["state"] == "down"]
    left = [id for id in missing if members[id]["state"] == "left" and id != status["id"]]
    warning = _quorum_warning(len(members) - len(missing), status["needed"])
    if down:
        text = f"{few(down, NAMED)} {'is' if len(down) == 1 else 'are'} down{warning}"
        remedy = f"Start flip on {few(down, NAMED)}{_firewall_hint(status, down)}"
        yield Alarm(AlarmCode.NODE_DOWN, text, action=remedy, nodes=tuple(down))
    elif left and (warning or risks):  # a planned stop matters only if it leaves a risk
        text = f"{few(left, NAMED)} {'was' if len(left) == 1 else 'were'} stopped{warning}"
        remedy = f"Start flip on {few(left, NAMED)}"
        yield Alarm(AlarmCode.NODE_STOPPED, text, action=remedy, nodes=tuple(left))
    if absent := status["absent"]:
        text = f"configured but absent: {few(absent, NAMED)}"
        remedy = f"Start flip on {few(absent, NAMED)}, or update 'servers'"
        remedy += ". If flip is running there, its 'flip health' says why it has not joined"
        yield Alarm(AlarmCode.NODE_DOWN, text, action=remedy, nodes=tuple(absent))
    yield from _contact_problems(status, missing)


def _contact_problems(status: NodeStatus, missing: list[str]) -> Iterator[Alarm]:
    """Yield the problems about peers that are not down, but fail to answer probes or syncs."""
    for id, seconds in unreached(status).items():
        text = (
            f"{id} has not responded to this node {_since(seconds)}{_firewall_hint(status, [id])}"
        )
        yield Alarm(AlarmCode.NODE_UNREACHABLE, text, nodes=(id,))
    for id, member in status["members"].items():
        if member["sync"]["error"] and id not in missing and not _is_detoured(member):
            error = member["sync"]["error"]
            text = f"{id}: state sync over TCP failed: {error} (port {_port(member)})"
            yield Alarm(AlarmCode.SYNC_FAILED, text, nodes=(id,))


def _firewall_hint(status: NodeStatus, peers: Sequence[str]) -> str:
    """Return a further sentence about those of `peers` that this run has not seen, if any."""
    members = status["members"]
    unseen = [id for id in peers if members[id]["status"] is None]
    if not unseen:
        return ""
    ports = (_port(members[id]) for id in unseen)
    return (
        f". This node has not seen {few(unseen, NAMED)} since it started; if flip runs there,"
        f" {suspect_firewall(ports)}"
    )


def _port(member: MemberStatus) -> int:
    return int(member["address"].rpartition(":")[2])


def _quorum_warning(reached: int, needed: int) -> str:
    """Return a warning if one more failure would lose quorum, unless this is the last node."""
    if 1 < reached <= needed:
        return ". If one more node fails, its resources cannot fail over"
    return ""


def _since(seconds: float | None) -> str:
    return "since this node started" if seconds is None else f"for {seconds:.0f} s"
