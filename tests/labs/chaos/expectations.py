"""What one state of the lab shows, and what the guarantees ask for in that state."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations, permutations

from tests.labs.chaos import bounds
from tests.labs.chaos.clusters import CLIENT, WITNESS, Kind, Resource
from tests.labs.chaos.timeline import State, Verb

NETWORK_FAULTS = (Verb.CUT, Verb.NO_TCP, Verb.LOSSY)
FAULTS = (Verb.DOWN, Verb.LEAVING, *NETWORK_FAULTS)


def servers(state: State) -> set[str]:
    """Return the hosts that any configuration so far has listed."""
    return set("".join(state.hosts(Verb.SERVERS)))


def running(state: State) -> set[str]:
    """Return the hosts whose daemons should be working."""
    return servers(state) - state.hosts(Verb.DOWN) - state.hosts(Verb.LEAVING)


def working(state: State) -> set[str]:
    """Return the running hosts that are not in `flip restart`."""
    return running(state) - state.commanded("restart")


def are_connected(state: State, *hosts: str) -> bool:
    """Return whether each of the hosts reaches all the others directly."""
    return not any(state.has(host, Verb.CUT, peer) for host, peer in permutations(hosts, 2))


def is_repaired(state: State) -> bool:
    return not any(fact.verb in FAULTS for fact in state.facts)


def may_have_quorum(state: State, host: str, resource: Resource) -> bool:
    """Return whether a host reaches its witness, or a majority directly or through one relay."""
    if resource.kind is Kind.PAIR and are_connected(state, host, WITNESS):
        return True
    awake = _awake(state) | {host}

    def has_path(source: str, target: str) -> bool:
        relays = {relay for relay in awake if not state.has(source, Verb.CUT, relay)}
        return any(not state.has(relay, Verb.CUT, target) for relay in relays)

    reached = {peer for peer in awake if has_path(host, peer) and has_path(peer, host)}
    return any(_has_most(reached, hosts) for hosts in state.hosts(Verb.SERVERS))


def can_keep(state: State, host: str, resource: Resource) -> bool:
    """Return whether all present faults are harmless to a host as the owner of a resource."""
    is_up = not state.has(host, Verb.DOWN) and host not in state.commanded("restart")
    if not is_up or not are_connected(state, host, CLIENT) or state.has(host, Verb.UNHEALTHY):
        return False
    reached = {host} | {peer for peer in working(state) if are_connected(state, host, peer)}
    if resource.kind is Kind.ROLE and state.hosts(Verb.PRIMARY) != {host}:
        return False
    if resource.kind is Kind.PAIR:
        separated = [peer for peer in _awake(state) if not are_connected(state, host, peer)]
        if any(may_have_quorum(state, peer, resource) for peer in separated):
            return False
    return _can_serve(state, reached, resource)


def reaches_voters(state: State, host: str) -> bool:
    """Return whether a host has direct contact with a majority of the voters."""
    reached = {peer for peer in running(state) if are_connected(state, host, peer)}
    return _is_majority(state, reached, Verb.VOTERS)


def occupied(state: State, resource: Resource) -> set[str]:
    """Return the hosts that have any part of a resource: its VIP or its service."""
    return state.hosts(Verb.HOLDS, resource.name) | state.hosts(Verb.SERVES, resource.name)


def complete(state: State, resource: Resource) -> set[str]:
    """Return the hosts that have all parts of a resource."""
    holders = state.hosts(Verb.HOLDS, resource.name)
    return holders & state.hosts(Verb.SERVES, resource.name) if resource.vip_first else holders


def is_served(state: State, resource: Resource) -> bool:
    """Return whether a resource works, on a host where it can stay."""
    owners = complete(state, resource) - state.hosts(Verb.DOWN)
    owners -= state.hosts(Verb.STOPPING, resource.name) | state.hosts(Verb.UNHEALTHY)
    if resource.is_vip:
        owners &= state.hosts(Verb.ANSWERS, resource.name)
    if resource.kind is Kind.ROLE:
        owners &= state.hosts(Verb.PRIMARY)
    return bool(owners)


def is_owed(state: State, resource: Resource) -> bool:
    """Return whether the guarantees ask for a resource to be served."""
    if state.hosts(Verb.STOPPING, resource.name) or state.hosts(Verb.UNWANTED, resource.name):
        return False
    return any(_can_serve(state, group, resource) for group in _connected_groups(state))


def is_out(state: State, resource: Resource) -> bool:
    """Return whether a resource should be served, but is not."""
    return not is_served(state, resource) and is_owed(state, resource)


def is_contested(state: State, resource: Resource) -> bool:
    """Return whether a resource has several owners in a connected quorum, or without any fault."""
    owners = state.hosts(Verb.HOLDS, resource.name)
    if len(owners) < 2:
        return False
    groups = [group for group in _connected_groups(state) if len(group & owners) > 1]
    return is_repaired(state) or any(_can_serve(state, group, resource) for group in groups)


def bound(state: State, resource: Resource) -> float:
    """Return the seconds that the guarantees allow after the last disturbance."""
    nodes = len(servers(state))
    for event, formula in bounds.SINGLE_EVENTS.items():
        if state.hosts(Verb.ONLY, event):
            return formula(resource.kind, nodes)
    return bounds.recovery(resource.kind, nodes)


def deadline(state: State, resource: Resource) -> float:
    """Return the time by which flip must have dealt with the last disturbance."""
    allowance = bounds.ALLOWANCE + state.stalled(state.disturbed, state.end)
    return state.disturbed + bound(state, resource) + allowance


def _awake(state: State) -> set[str]:
    """Return the hosts whose daemons may answer."""
    return servers(state) - (state.hosts(Verb.DOWN) - state.hosts(Verb.WAKING))


def _connected_groups(state: State) -> Iterator[set[str]]:
    hosts = running(state) - state.hosts(Verb.REMOVED)
    for size in range(len(hosts), 0, -1):
        for group in combinations(hosts, size):
            if are_connected(state, *group, CLIENT):
                yield set(group)


def _can_serve(state: State, group: set[str], resource: Resource) -> bool:
    has_quorum = _is_majority(state, group, Verb.SERVERS)
    if resource.kind is Kind.PAIR:
        return has_quorum or are_connected(state, *group, WITNESS)
    if resource.kind is Kind.ROLE:
        return has_quorum and bool(group & state.hosts(Verb.PRIMARY))
    if resource.is_exclusive:
        return has_quorum and _is_majority(state, group, Verb.VOTERS)
    return has_quorum


def _is_majority(state: State, group: set[str], verb: Verb) -> bool:
    """Only flip knows which list a node uses after a change, so this asks for a majority of all."""
    return all(_has_most(group, hosts) for hosts in state.hosts(verb))


def _has_most(group: set[str], hosts: str) -> bool:
    return 2 * len(group.intersection(hosts)) > len(hosts)
