"""The Prometheus metrics that name the owner of each data point, in a bounded number of series."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any

from flip.cluster.membership.member import State
from flip.control.web.metric_catalog import MOST_OWNERS, Metric
from flip.control.web.metric_families import empty_family, single_value
from flip.monitoring.assessment.status_types import MemberStatus, NodeStatus


def owner_metrics(status: NodeStatus) -> Iterator[Any]:
    """Yield the owners up to the limit, and the number of those beyond it."""
    family = empty_family(Metric.OWNER)
    owners = _owners(status)
    for labels, serves in islice(owners, MOST_OWNERS):
        family.add_metric(labels, serves)
    yield family
    yield single_value(Metric.OWNERS_OMITTED, sum(1 for _ in owners))


def _owners(status: NodeStatus) -> Iterator[tuple[tuple[str, str, str], bool]]:
    """Yield each system, data point and owner, and whether that owner serves it.

    Small systems come first, so that one with many VIPs does not displace a database.
    """
    members = {id: member for id, member in status["members"].items() if _is_known(member, status)}
    for name, data in sorted(status["data"].items(), key=lambda item: item[1]["points"]):
        gaps = {*data["unserved"], *data["moving"]}
        for id, member in members.items():
            claimed = member["systems"].get(name)
            if claimed is None:
                continue
            defects = data["failing"], data["incomplete"], data["unrouted"]
            broken = {datum for by_owner in defects for datum in by_owner.get(id, ())}
            answers = claimed["role"] != "unknown"
            for datum in claimed["held"]:
                works = answers and datum not in gaps and datum not in broken
                yield (name, datum, id), works and claimed["claims"][datum] == "held"


def _is_known(member: MemberStatus, status: NodeStatus) -> bool:
    """Return whether a member's claims are current, rather than its last known ones."""
    state = State(member["state"])
    if member["reachable"] is False:
        return status["in_touch"] and state is State.ALIVE
    return state.present
