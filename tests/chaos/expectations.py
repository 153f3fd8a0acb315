"""What one state of the lab shows, and what the guarantees ask for in that state."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import combinations, permutations

from tests.chaos import bounds
from tests.chaos.clusters import CLIENT, WITNESS, Kind, Resource
from tests.chaos.timeline import State, Verb

FAULTS = (Verb.DOWN, Verb.LEAVING, Verb.CUT, Verb.NO_TCP, Verb.LOSSY)


def servers(state: State) -> set[str]:
    """Return the hosts that any configuration so far has listed."""
    return set("".join(state.hosts(Verb.SERVERS)))


def running(state: State) -> set[str]:
    """Return the hosts whose daemons should be working."""
    return servers(state) - state.hosts(Verb.DOWN) - state.hosts(Verb.LEAVING)


def are_connected(state: State, *hosts: str) -> bool:
    """Return whether each of the hosts reaches all the others directly."""
    return not any(state.has(host, Verb.CUT, peer) for host, peer in permutations(hosts, 2))


def is_repaired(state: State) -> bool:
    return not any(fact.verb in FAULTS for fact in state.facts)


def is_alone(state: State, host: str, resource: Resource) -> bool:
    """Return whether a host is cut off from everything that could give it quorum."""
    silent = state.hosts(Verb.DOWN) - state.hosts(Verb.WAKING)
    peers = servers(state) - silent - {host}
    if resource.kind is Kind.PAIR:
        peers.add(WITNESS)
    sends = any(not state.has(host, Verb.CUT, peer) for peer in peers)
    receives = any(not state.has(peer, Verb.CUT, host) for peer in peers)
    return not (sends and receives)


def reaches_voters(state: State, host: str) -> bool:
    """Return whether a host has direct contact with a majority of the voters."""
    reached = {peer for peer in running(state) if are_connected(state, host, peer)}
    return _is_majority(state, reached, Verb.VOTERS)


def is_served(state: State, resource: Resource) -> bool:
    """Return whether a resource works, on a host where it can stay."""
    owners = state.hosts(Verb.HOLDS, resource.name) - state.hosts(Verb.DOWN)
    owners -= state.hosts(Verb.STOPPING, resource.name)
    if resource.is_vip:
        owners &= state.hosts(Verb.ANSWERS, resource.name)
    if resource.kind is Kind.ROLE:
        owners &= state.hosts(Verb.PRIMARY)
    return bool(owners)


def is_owed(state: State, resource: Resource) -> bool:
    """Return whether the guarantees ask for a resource to be served."""
    if state.hosts(Verb.STOPPING, resource.name):
        return False
    return any(_can_serve(state, group, resource) for group in _connected_groups(state))


def is_out(state: State, resource: Resource) -> bool:
    """Return whether a resource should be served, but is not."""
    return not is_served(state, resource) and is_owed(state, resource)


def is_contested(state: State, resource: Resource) -> bool:
    """Return whether a resource has several owners although no fault remains."""
    return len(state.hosts(Verb.HOLDS, resource.name)) > 1 and is_repaired(state)


def bound(state: State, resource: Resource) -> float:
    """Return the seconds that the guarantees allow after the last disturbance."""
    nodes = len(servers(state))
    for event, formula in bounds.SINGLE_EVENTS.items():
        if state.hosts(Verb.ONLY, event):
            return formula(resource.kind, nodes)
    return bounds.recovery(resource.kind, nodes)


def deadline(state: State, resource: Resource) -> float:
    """Return the time by which flip must have dealt with the last disturbance."""
    return state.disturbed + bound(state, resource) + bounds.ALLOWANCE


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
    return all(2 * len(group.intersection(hosts)) > len(hosts) for hosts in state.hosts(verb))
