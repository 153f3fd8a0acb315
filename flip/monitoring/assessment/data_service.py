"""Which data points are served, and by how many nodes: the first two questions of the verdict.

A *gap* is a data point that no host serves, from the start of its release: the verdict calls it
"moving" during a planned handover that is on schedule, and otherwise "unserved". It calls a data
point "failing" if its owner's health check fails. The defects of a host are the faults that it
reports and that its claims do not show (`flip.cluster.wire.impairments.Defects`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from flip.allocation.topology import TOPOLOGIES
from flip.base.computed import Computed
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    ExclusionCause,
    has_failing_check,
    is_excluded_by_setting,
)
from flip.config import Config, System
from flip.config.build import Layout
from flip.monitoring.assessment.cloud_routes import switching, unrouted
from flip.monitoring.assessment.cluster_model import ClusterModel, ServerView, data_in, exclusion_of
from flip.monitoring.assessment.evidence import fails_checks, is_staying
from flip.monitoring.assessment.failed_stops import failed_stops, peer_remedy
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.assessment.transitions import Transitions, has_parts

HOOK_DOUBT = "on_acquire fails"


def service(
    config: Config,
    configured: Layout,
    hosts: Mapping[str, ServerView],
    transitions: Mapping[str, Transitions],
) -> Mapping[str, DataStatus]:
    """Answer only the first two questions of `verdict`, for each system when it is read."""
    # An outdated configuration (R7) counts only as a risk, not against the present service.
    current = ClusterModel(config, configured, hosts, ignore_outdated=True)
    systems = {**configured.systems, **config.systems}
    return Computed(
        systems, lambda name: _service(current, systems[name], transitions.get(name, Transitions()))
    )


def _service(cluster: ClusterModel, system: System, transitions: Transitions) -> DataStatus:
    """Return which data points of a system lack an owner or a replica, or have two owners."""
    transitions = _unless_failed(cluster, system, transitions)
    if system.disabled:
        return _disabled(cluster, system, transitions)
    stuck = _possibly_kept(cluster, system, transitions)
    held = {id: cluster.served(id, system, stuck) for id in cluster.hosts}
    # A harmful host setting may keep a node's VIPs from answering, so they do not count as served.
    hindered = [
        id for id, host in cluster.hosts.items() if is_excluded_by_setting(host.record, system.name)
    ]
    served = held | {id: set[str]() for id in hindered}
    anywhere = set[str]().union(*served.values())
    gaps = [datum for datum in system.data if datum not in anywhere]
    twice: list[str] = []
    unreleased: dict[str, list[str]] = {}
    incomplete: dict[str, list[str]] = {}
    if TOPOLOGIES[system.type].single_owner:
        moving = _moving(cluster, system, gaps, transitions)
        twice, unreleased = _twice(cluster, system, transitions)
    else:
        replicas = cluster.replicas(system)
        # After a change, the replicas are expected to fill all gaps. Peers may have it first.
        is_changing = transitions.reconfigured or transitions.activating
        moving = set(gaps if is_changing and replicas else ())
        incomplete = _incomplete(cluster, system, transitions, replicas, served)
    moving |= _initial(cluster, system, gaps, transitions)
    if system.cloud:
        moving = switching(cluster.hosts, system, gaps, moving, is_planned=transitions.warming)
    unserved = [datum for datum in gaps if datum not in moving]
    # Without `verify`, an unconfirmed start may be a unit between two successful runs.
    failing = _failing(cluster, system, served, counts_starts=system.has_verify)
    if failing and transitions.warming:
        moving.update(*failing.values())
        failing = _failing(cluster, system, served, counts_starts=False)
        moving.difference_update(*failing.values())
    stops = _blocking_stops(cluster, system, unserved)
    # The next owner claims these too, but it only waits.
    awaited = {datum for data in stops.values() for datum in data}
    startable = [datum for datum in unserved if datum not in awaited]
    return {
        "points": len(system.data),
        "unserved": unserved,
        "twice": twice,
        "unreleased": unreleased,
        "moving": [datum for datum in system.data if datum in moving],
        "incomplete": incomplete,
        "hindered": _hindered(hindered, held, gaps),
        "blocked": _blocked(cluster, system, anywhere),
        "starting": _starting_by_node(cluster, system, startable),
        "failing": failing,
        "doubtful": _doubtful(cluster, system, served),
        "doubt": _doubt(cluster, system, served),
        "overloaded": _overloaded(cluster, system, served),
        "unannounced": _long_unannounced(cluster, system, served),
        "unrouted": unrouted(cluster.hosts, system),
        "shortages": _shortages(cluster, system, unserved, [*failing]),
        "behind_barrier": [datum for datum in unserved if datum in system.fenced],
        "disabled": False,
        "stopping": {},
        "failed_stops": stops,
        "stop_remedy": _first_remedy(cluster, system, stops),
    }


def _first_remedy(cluster: ClusterModel, system: System, stops: Mapping[str, list[str]]) -> str:
    """Return the remedy for the first of some failed stops; empty if there is none."""
    if not stops:
        return ""
    id = min(stops)
    return peer_remedy(system, id, stops[id][0], cluster.hosts[id].record)


def _blocking_stops(
    cluster: ClusterModel, system: System, unserved: list[str]
) -> dict[str, list[str]]:
    """Return, by node, the unserved data points that its failed stop keeps from all others."""
    if not unserved or not TOPOLOGIES[system.type].single_owner:
        return {}
    return failed_stops(cluster.hosts, system, unserved)


def _disabled(cluster: ClusterModel, system: System, transitions: Transitions) -> DataStatus:
    """Return the state of a disabled system, which lacks nothing."""
    has_one_owner = TOPOLOGIES[system.type].single_owner
    twice, unreleased = _twice(cluster, system, transitions) if has_one_owner else ([], {})
    claims = {id: host.claims.get(system.name) for id, host in cluster.hosts.items()}
    return {
        "points": len(system.data),
        "unserved": [],
        "twice": twice,
        "unreleased": unreleased,
        "moving": [],
        "incomplete": {},
        "hindered": {},
        "blocked": {},
        "starting": {},
        "failing": {},
        "doubtful": {},
        "doubt": "",
        "overloaded": {},
        "unannounced": {},
        "unrouted": {},
        "shortages": [],
        "behind_barrier": [],
        "disabled": True,
        "stopping": {id: list(data) for id, data in claims.items() if data},
        "failed_stops": {},
        "stop_remedy": "",
    }


def _shortages(
    cluster: ClusterModel, system: System, unserved: list[str], failing: list[str]
) -> list[str]:
    """Describe the causes of an outage, if any; the `failing` owners are reported separately."""
    if system.fenced.intersection(unserved):
        # A server that has yet to join could not pass the barrier either.
        others = cluster.shortages(system, omitted=[*failing, *cluster.non_members])
        return ["after a change, the old resource must stop or its lease must end first", *others]
    return cluster.shortages(system, omitted=failing) if unserved or failing else []


def _possibly_kept(
    cluster: ClusterModel, system: System, transitions: Transitions
) -> dict[str, str]:
    """Return the owner of each data point whose release has failed or is late, and may serve on."""
    kept = {}
    for datum, owner in transitions.releasing.items():
        defects = cluster.hosts.get(owner, ServerView()).impairments.defects
        if datum in transitions.overdue or (system.name, datum) in defects.failing:
            kept[datum] = owner
    return kept


def _failing(
    cluster: ClusterModel, system: System, served: Mapping[str, set[str]], *, counts_starts: bool
) -> dict[str, list[str]]:
    """Return, by owner, the data points that fail a check on every owner.

    :param counts_starts: whether a start that fails its verifications counts too.
    """
    broken = {}
    for id, host in cluster.hosts.items():
        overdue = host.impairments.defects.overdue
        if has_failing_check(host.record, system.name):
            broken[id] = served[id]
        elif overdue and counts_starts:
            broken[id] = served[id] & data_in(system, overdue)
    return _broken_everywhere(system, served, broken)


def _doubtful(
    cluster: ClusterModel, system: System, served: Mapping[str, set[str]]
) -> dict[str, list[str]]:
    """Return, by owner, the data points for which no owner gives evidence of service."""
    broken = {
        id: served[id] if fails_checks(host.record, system) else _unannounced(host, system)
        for id, host in cluster.hosts.items()
        if served[id]
    }
    return _broken_everywhere(system, served, {id: data for id, data in broken.items() if data})


def _doubt(cluster: ClusterModel, system: System, served: Mapping[str, set[str]]) -> str:
    """Return why data points are `_doubtful`, if any may be."""
    owners = [host for id, host in cluster.hosts.items() if served[id]]
    if any(fails_checks(host.record, system) for host in owners):
        return "no health check passes"
    return HOOK_DOUBT if any(_unannounced(host, system) for host in owners) else ""


def _overloaded(
    cluster: ClusterModel, system: System, served: Mapping[str, set[str]]
) -> dict[str, list[str]]:
    """Return, by owner, the data points that stay there although a check times out."""
    staying = (id for id, host in cluster.hosts.items() if is_staying(host.record, system))
    return _broken_everywhere(system, served, {id: served[id] for id in staying})


def _long_unannounced(
    cluster: ClusterModel, system: System, served: Mapping[str, set[str]]
) -> dict[str, list[str]]:
    """Return, by owner, the data points whose `on_acquire` has kept failing on every owner."""
    broken = {
        id: served[id] & data_in(system, points)
        for id, host in cluster.hosts.items()
        if (points := host.impairments.defects.unannounced)
    }
    return _broken_everywhere(system, served, broken)


def _unannounced(host: ServerView, system: System) -> set[str]:
    """Return the data points whose `on_acquire` fails on a host; clients may depend on it."""
    reported = host.impairments
    return data_in(system, reported.defects.unfinished) if reported.failed_program else set()


def _broken_everywhere(
    system: System, served: Mapping[str, set[str]], broken: Mapping[str, set[str]]
) -> dict[str, list[str]]:
    """Return, by owner, those of its `broken` data points that work on no other."""
    if not broken:
        return {}
    working = set[str]().union(
        *(data.difference(broken.get(id, ())) for id, data in served.items())
    )
    lost = {id: data - working for id, data in broken.items()}
    return {
        id: [datum for datum in system.data if datum in data] for id, data in lost.items() if data
    }


def _incomplete(
    cluster: ClusterModel,
    system: System,
    transitions: Transitions,
    replicas: list[str],
    served: Mapping[str, set[str]],
) -> dict[str, list[str]]:
    """Return, by replica, the data points that it lacks although a different node serves them."""
    anywhere = set[str]().union(*served.values())
    incomplete = {}
    for id in replicas:
        lacking = [datum for datum in system.data if datum in anywhere and datum not in served[id]]
        if transitions.reconfigured or id in transitions.arriving:
            # It is still acquiring them, so count only those that it has had and lost.
            lost = data_in(system, cluster.hosts[id].impairments.defects.missing)
            lacking = [datum for datum in lacking if datum in lost]
        if lacking:
            incomplete[id] = lacking
    return incomplete


def _hindered(
    nodes: list[str], held: Mapping[str, set[str]], gaps: list[str]
) -> dict[str, list[str]]:
    """Return the `gaps` that each of `nodes` holds; omit the nodes that hold nothing at all."""
    return {id: [datum for datum in gaps if datum in held[id]] for id in nodes if held[id]}


def _blocked(cluster: ClusterModel, system: System, served: set[str]) -> dict[str, list[str]]:
    """Return, by node, the unserved data points that an address conflict keeps from it."""
    return {
        id: blocked
        for id, host in cluster.hosts.items()
        if (blocked := sorted(data_in(system, host.impairments.defects.blocked) - served))
    }


def _starting_by_node(
    cluster: ClusterModel, system: System, unserved: list[str]
) -> dict[str, list[str]]:
    return {
        id: starting
        for id, host in cluster.running.items()
        if (starting := _starting(host, system, unserved))
    }


def _starting(host: ServerView, system: System, data: list[str]) -> list[str]:
    """Return those of some data points whose service a host is starting or restarting."""
    if not system.runs_programs:
        return []
    claims = host.claims.get(system.name, {})
    lost = data_in(system, host.impairments.defects.missing)
    return [datum for datum in data if claims.get(datum) is Phase.TAKING or datum in lost]


def _unless_failed(cluster: ClusterModel, system: System, transitions: Transitions) -> Transitions:
    """Return the transitions without those in which a hook has already failed."""
    failing = {
        (id, datum)
        for id, host in cluster.hosts.items()
        for datum in data_in(system, host.impairments.defects.failing)
    }
    if not failing:
        return transitions
    ids = {id for id, _ in failing}
    data = {datum for _, datum in failing}
    return transitions._replace(
        moving={datum: owner for datum, owner in transitions.moving.items() if datum not in data},
        releasing={
            datum: owner
            for datum, owner in transitions.releasing.items()
            if (owner, datum) not in failing or not has_parts(system, datum)
        },
        arriving=transitions.arriving - ids,
        reconfigured=False,
        activating=False,
        narrowed=False,
    )


def _twice(
    cluster: ClusterModel, system: System, transitions: Transitions
) -> tuple[list[str], dict[str, list[str]]]:
    """Return the data points that several hosts hold, or have failed to clean up in time.

    :returns: also, by node, those of them for which its pending `down` is the only evidence.
    """
    holders, pending = _claimed_copies(cluster, system, transitions)
    # The claims of an absent server are unknown, but its answers on the link are not. While all
    # servers are present, an answer can also come from a router that proxies ARP.
    absent = any(host.absence for host in cluster.hosts.values())
    for host in cluster.hosts.values():
        defects = host.impairments.defects
        # An address that a host has without a claim is one more copy.
        if defects.stray:
            holders.update(data_in(system, defects.stray) - host.claims.get(system.name, {}).keys())
        if absent:
            holders.update(data_in(system, defects.contested))
    twice = [
        datum
        for datum in system.data
        if holders[datum] + len(pending.get(datum, ())) > 1 and datum not in transitions.overtaken
    ]
    unreleased: dict[str, list[str]] = {}
    for datum in twice:
        if holders[datum] > 1:
            continue  # the split brain is certain
        for id in pending[datum]:
            unreleased.setdefault(id, []).append(datum)
    return twice, unreleased


def _claimed_copies(
    cluster: ClusterModel, system: System, transitions: Transitions
) -> tuple[Counter[str], dict[str, list[str]]]:
    """Return, by data point, the number of holders and the nodes that have yet to release it."""
    holders: Counter[str] = Counter()
    pending: dict[str, list[str]] = {}
    for id, host in cluster.hosts.items():
        leftover = data_in(system, host.impairments.defects.leftover)
        # A starting node also runs `down` as a precaution, for resources that it never had.
        cleaning = id in transitions.starting
        claims: Mapping[str, Phase] = host.claims.get(system.name, {})
        if leftover and exclusion_of(host, system) is ExclusionCause.PROGRAM:
            # A program is missing there, so its leftovers count even if it has given up the claims.
            claims = {**dict.fromkeys(leftover, Phase.RELEASING), **claims}
        elif cleaning and system.fence is not None:
            # A peer has taken over only after the reset of this host, which ended the resource.
            leftover &= data_in(system, host.impairments.defects.failing)
        for datum, phase in claims.items():
            unreleased = datum in leftover or (phase is Phase.RELEASING and not cleaning)
            if phase is Phase.HELD:
                holders[datum] += 1
            elif unreleased and not transitions.narrowed:  # former replicas get time to release
                pending.setdefault(datum, []).append(id)
    return holders, pending


def _initial(
    cluster: ClusterModel, system: System, gaps: list[str], transitions: Transitions
) -> set[str]:
    """Return the data points whose first acquisition can be expected to complete."""
    awaited = set(transitions.initial.intersection(gaps) - system.fenced)
    if not awaited or not cluster.can_start(system):
        return set()
    for host in cluster.hosts.values():
        defects = host.impairments.defects
        awaited -= data_in(system, defects.failing) | data_in(system, defects.blocked)
    return awaited


def _moving(
    cluster: ClusterModel, system: System, gaps: list[str], transitions: Transitions
) -> set[str]:
    """Return the data points without an owner whose handover can be expected to complete."""
    planned = transitions.moving.keys() & gaps
    if not planned:
        return set()
    for host in cluster.hosts.values():
        defects = host.impairments.defects
        planned -= data_in(system, defects.missing)  # it had arrived
        planned -= data_in(system, defects.blocked)  # it cannot arrive
    if any(host.absence for host in cluster.hosts.values()):
        # These data points wait for a lease under a former name; `fenced` does not refer to the
        # watchdog device here. An absent host cannot report its release, so its lease must expire.
        planned -= system.fenced
    if not planned or cluster.risk(system) is not None:
        return set()
    # A data point that would return to the owner that has given it up is a repair, not a move.
    return {
        datum
        for owner, data in cluster.placement(system).items()
        for datum in data
        if datum in planned and transitions.moving[datum] != owner
    }
