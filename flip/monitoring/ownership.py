"""Who has a data point, since when and why, and who would be next."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from flip.allocation.preferences import wishes
from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.config.declarations import ONE_OWNER
from flip.monitoring.move_messages import is_takeover
from flip.monitoring.parts import NodeParts
from flip.monitoring.status import why_waiting

MOST = 10_000  # data points in one answer
RECENT = 2000  # events that are looked through: more would hold up the node


def where(node: NodeParts, name: str) -> dict[str, Any]:
    """What is known of a data point; or of all that a system has, or a server.

    `points` has of each its `system`, its `servers` with the phase of their claims, and which of
    these are `unreached`. Of a single one also `since`, the event by which its server got it (None
    if that is not known any more), `next`: who would get it if that server failed, and `why` this
    node does not do what it should. `more` is how many are left out.
    """
    config, cluster_view = node.config, node.reconciler.cluster_view
    own = node.reconciler.claims()
    points: list[dict[str, Any]] = []
    more = 0
    for system, datum in _named(config, name):
        claims = {
            id: phase
            for id, phase in cluster_view.claimants(system.name, datum).items()
            if node.membership.roster.present(id)
        }
        if datum in own.get(system.name, {}):
            claims[config.id] = own[system.name][datum]
        if name in config.servers and name not in claims:
            continue
        if len(points) == MOST:
            more += 1
            continue
        points.append(
            {
                "system": system.name,
                "datum": datum,
                "servers": {id: phase.name.lower() for id, phase in claims.items()},
                "unreached": [
                    id for id in claims if node.membership.quorum_tracker.reachable.get(id) is False
                ],
            }
        )
    if len(points) == 1:
        points[0] |= _details(node, config.systems[points[0]["system"]], points[0])
    return {"in_touch": node.membership.in_touch, "points": points, "more": more}


def _named(config: Config, name: str) -> Iterator[tuple[System, str]]:
    """The data points that a name may mean: also by a member of a group, or without a length."""
    for system in config.systems.values():
        if name == system.name or name in config.servers:
            yield from ((system, datum) for datum in system.data)
            continue
        for datum in system.data:
            point = system.special.get(datum)
            if (
                datum == name
                or datum.partition("/")[0] == name
                or (point is not None and name in point.members)
            ):
                yield system, datum


def _details(node: NodeParts, system: System, point: dict[str, Any]) -> dict[str, Any]:
    datum, reconciler = point["datum"], node.reconciler.systems.get(system.name)
    holder = next((id for id, phase in point["servers"].items() if phase == "held"), None)
    why = None
    if reconciler is not None:
        why = reconciler.failures().get(datum) or why_waiting(node, reconciler, datum)
    return {
        "since": _arrival(node, system, datum, holder) if holder else None,
        "next": _heir(node, system, datum, holder),
        "why": why,
    }


def _arrival(node: NodeParts, system: System, datum: str, holder: str) -> dict[str, Any] | None:
    """The event by which a server got it."""
    for event in reversed(node.journal.events(RECENT)):
        about = event.about
        if is_takeover(event) and about.system == system.name and datum in about.data:
            if about.target != holder:
                return None
            return {"time": event.time, "text": event.text, "reason": about.reason}
    return None


def _heir(node: NodeParts, system: System, datum: str, holder: str | None) -> str | None:
    """Who gets it by the plan, when its server is not there."""
    if system.type not in ONE_OWNER:
        return None
    candidates = node.reconciler.cluster_view.candidates(system.name).servers - {holder}
    division = TOPOLOGIES[system.type].divide(
        system.data,
        node.config.servers_of(system.name),
        candidates,
        wishes(node.config, system.name),
    )
    return next((id for id, data in division.items() if datum in data), None)
