"""Questions about a status document that several of its readers ask.

In the document, `in_touch` means that the node has quorum, and `settled` that it is ready.
"""

from __future__ import annotations

from collections.abc import Sequence

from flip.base.alarm_traits import Category
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.config.quorum import OPERATOR
from flip.monitoring.assessment.status_types import (
    DataStatus,
    NodeStatus,
)

STARTING = 10.0  # seconds that a starting node is given to discover its peers


def failing_data(system: DataStatus) -> list[str]:
    """Return the data points that have an owner, but whose service works on no node."""
    by_owner = system["failing"]
    return list(dict.fromkeys(datum for data in by_owner.values() for datum in data))


def doubtful_data(system: DataStatus) -> list[str]:
    """Return the data points that have an owner, but no evidence that they work there."""
    by_owner = system["doubtful"]
    return list(dict.fromkeys(datum for data in by_owner.values() for datum in data))


def unknown_routes(system: DataStatus) -> list[str]:
    """Return the held data points of which nobody knows where their cloud routes them."""
    known = {*system["unserved"], *system["moving"], *system["twice"]}
    held = (datum for data in system["unrouted"].values() for datum in data)
    return [datum for datum in held if datum not in known]


def online_count(status: NodeStatus) -> int:
    """Return the number of nodes that are online, as far as this node knows."""
    return len(status["members"]) - len(absent_members(status))


def unreached(status: NodeStatus) -> dict[str, float | None]:
    """Return the members that this node cannot reach but that are not marked down.

    :returns: the seconds since the last contact with each; None if there was none in this run.
    """
    return {
        id: member["unreached"]
        for id, member in status["members"].items()
        if member["reachable"] is False and member["state"] in ("alive", "probably_down")
    }


def absent_members(status: NodeStatus) -> list[str]:
    """Return the members that are down, have left or are unreachable.

    The document's own `absent` is different: it lists the servers that are not members.
    """
    silent = unreached(status)
    return [
        id
        for id, member in status["members"].items()
        if id in silent or member["state"] in ("down", "left")
    ]


def missing_members(status: NodeStatus) -> list[str]:
    """Return the absent members, except those confirmed down, which count towards quorum."""
    return [id for id in absent_members(status) if OPERATOR not in status["members"][id]["votes"]]


def is_starting(status: NodeStatus) -> bool:
    """Return whether the node is still discovering its peers, rather than having lost them."""
    lost = any(
        member["reachable"] is False and member["last_ack"] is not None
        for member in status["members"].values()
    )
    return not status["settled"] and status["uptime"] < STARTING and not lost


def is_ignored(status: NodeStatus, alarms: Sequence[Alarm]) -> bool:
    """Return whether the peers ignore this node; a separate alarm already reports that."""
    if has_lost_address(status, alarms):
        return False  # it is isolated, and reports the consequences like any isolated node
    return any(alarm.code.traits.category is Category.IGNORED for alarm in alarms)


def has_lost_address(status: NodeStatus, alarms: Sequence[Alarm]) -> bool:
    """Return whether this node lacks its own address, after it has had contact with a peer."""
    lacks = any(alarm.code is AlarmCode.SERVER_ADDRESS_MISSING for alarm in alarms)
    peers = (member for id, member in status["members"].items() if id != status["id"])
    return lacks and any(peer["last_ack"] is not None for peer in peers)
