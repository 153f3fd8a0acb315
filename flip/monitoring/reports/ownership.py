"""The ``where`` query: a data point's owner, how it became the owner, and the next owner."""

from __future__ import annotations

from collections.abc import Iterator

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES
from flip.base.steps import Pace, Steps
from flip.cluster.wire.claims import Phase
from flip.config import Config, System
from flip.config.declarations import ONE_OWNER
from flip.monitoring.assessment.status_queries import failing_data
from flip.monitoring.assessment.status_types import ArrivalFields, OwnershipFields, WhereAnswer
from flip.monitoring.movement.move_messages import is_takeover
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import cluster_without, data_status
from flip.monitoring.reports.stepwise import in_one_configuration
from flip.monitoring.reports.system_status import why_waiting

MOST = 10_000  # data points per response
RECENT = 2000  # events to search; more would stall the event loop
_PHASE_NAMES = {phase: phase.name.lower() for phase in Phase}


def where(node: NodeParts, name: str) -> Steps[WhereAnswer]:
    """Return the ownership of the named data point, or of those of the named system or server."""
    return in_one_configuration(node, lambda: _where(node, name))


def _where(node: NodeParts, name: str) -> Steps[WhereAnswer]:
    """Read the claims in one step, and then judge them."""
    config = node.config
    cluster_view = node.reconciler.cluster_view
    own_claims = node.reconciler.claims()
    reachable = node.membership.quorum_tracker.reachable
    points: list[OwnershipFields] = []
    more = 0  # matches beyond `MOST`
    for system, datum in _named(config, name):
        claims = dict(cluster_view.present_claimants(system.name, datum))
        # The peer of a pair proves on the link that it holds these, although gossip fails (R12).
        if (system.name, datum) in cluster_view.yielded and node.membership.has_quorum:
            claims |= dict.fromkeys(node.membership.roster.others, Phase.HELD)
        if datum in own_claims.get(system.name, {}):
            claims[config.id] = own_claims[system.name][datum]
        if name in config.servers and name not in claims:
            continue
        if len(points) == MOST:
            more += 1
            continue
        points.append(
            {
                "system": system.name,
                "datum": datum,
                "disabled": system.disabled,
                "servers": {id: _PHASE_NAMES[phase] for id, phase in claims.items()},
                "unreached": [id for id in claims if reachable.get(id) is False],
                "broken": [],
            }
        )
    in_touch = node.membership.has_quorum
    yield from _mark_broken(node, points)
    if len(points) == 1:
        _add_details(node, config.systems[points[0]["system"]], points[0])
    yield from Pace().after(len(points))  # encoding the answer is a step of its own
    is_server_or_system = name in config.servers or name in config.systems
    return {
        "in_touch": in_touch,
        "points": points,
        "more": more,
        "known": is_server_or_system,
    }


def _mark_broken(node: NodeParts, points: list[OwnershipFields]) -> Steps[None]:
    """Add the reachable owners of the data points that the verdict counts as an outage."""
    data = data_status(node)
    outages = {}
    pace = Pace()
    for name in data.keys() & {point["system"] for point in points}:
        yield from pace.after(len(node.config.systems[name].data))
        outages[name] = {*data[name]["unserved"], *failing_data(data[name])}
    for point in points:
        if point["datum"] in outages.get(point["system"], ()):
            holders = (id for id, phase in point["servers"].items() if phase == "held")
            point["broken"] = [id for id in holders if id not in point["unreached"]]


def _named(config: Config, name: str) -> Iterator[tuple[System, str]]:
    """Yield the candidate data points for a name; all of them for the name of a server.

    A data point also matches by a member of its group, or by its address without a prefix length.
    """
    for system in config.systems.values():
        if name == system.name or name in config.servers:
            yield from ((system, datum) for datum in system.data)
            continue
        for datum in system.data:
            point = system.special.get(datum)
            address, _, _ = datum.partition("/")
            if name in (datum, address) or (point is not None and name in point.members):
                yield system, datum


def _add_details(node: NodeParts, system: System, point: OwnershipFields) -> None:
    """Add the fields that are reported only when a single data point matches."""
    datum = point["datum"]
    reconciler = node.reconciler.systems.get(system.name)
    holder = next((id for id, phase in point["servers"].items() if phase == "held"), None)
    reason = None
    if reconciler is not None:
        reason = reconciler.failures().get(datum) or why_waiting(node, reconciler, datum)
    point["since"] = _arrival(node, system, datum, holder) if holder else None
    next_owner = _next_owner(node, system, datum, holder)
    risk = None
    if next_owner is not None:
        risk = cluster_without(node, holder).takeover_risk(system, next_owner)
    point["next"] = next_owner if risk is None else None
    # The message is about the failure of the holder.
    point["next_obstacle"] = risk.message if risk and holder else None
    point["why"] = reason


def _arrival(node: NodeParts, system: System, datum: str, holder: str) -> ArrivalFields | None:
    """Return the event in which `holder` acquired the data point, or None if it is not recent."""
    for event in reversed(node.journal.events(RECENT)):
        about = event.about
        if is_takeover(event) and about.system == system.name and datum in about.data:
            if about.target != holder:  # its own acquisition has not been recorded here
                return None
            return {"time": event.time, "text": event.text, "reason": about.reason}
    return None


def _next_owner(node: NodeParts, system: System, datum: str, holder: str | None) -> str | None:
    """Return the node to which the placement would assign the data point without `holder`."""
    if system.type not in ONE_OWNER or system.disabled:
        return None
    candidates = node.reconciler.cluster_view.successors(system.name, holder)
    placement = TOPOLOGIES[system.type].place(
        system.data,
        node.config.servers_of(system.name),
        candidates,
        preferences_of(node.config, system.name),
    )
    return next((id for id, data in placement.items() if datum in data), None)
