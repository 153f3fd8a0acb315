"""Why a resource may leave its owner, which decides how long it may be unserved.

A *history* is the timeline from the end of the cluster's start until the moment in question.
"""

from __future__ import annotations

from enum import Enum, auto
from itertools import pairwise

from tests.labs.chaos import bounds
from tests.labs.chaos.clusters import CLIENT, Kind, Resource
from tests.labs.chaos.expectations import NETWORK_FAULTS, are_connected, can_keep, servers, working
from tests.labs.chaos.timeline import State, Timeline, Verb, duration, periods


class Cause(Enum):
    NONE = auto()  # nothing has happened, or only harmless faults
    HANDOVER = auto()  # a planned move or a failback
    DISRUPTION = auto()  # a fault that affects the owner, a change of terms, or `flip disable`


def find_cause(history: Timeline, owner: str, resource: Resource) -> Cause:
    """Return what can explain that an owner ceases to serve at the end of `history`."""
    is_unwanted = history[-1].hosts(Verb.UNWANTED, resource.name)
    if is_unwanted or _is_harmed(history, owner, resource) or _is_changing(history, resource):
        return Cause.DISRUPTION
    if _is_told_to_move(history, owner, resource) or _may_fail_back(history, owner, resource):
        return Cause.HANDOVER
    return Cause.NONE


def is_planned_stop(history: Timeline, owner: str, resource: Resource) -> bool:
    """Return whether no fault can have cost a stopping owner its quorum, or given it a rival."""
    *_, run = periods(history, lambda state: state.has(owner, Verb.SERVES, resource.name))
    if resource.kind is Kind.FENCED:  # the voters of an orderly shutdown stay for it
        run = [state for state in run if not state.hosts(Verb.HALTING)]
    # A stop that has lost its VIP does not get it back, however long it lasts.
    slow = [state for state in run if state.has(owner, Verb.STOPPING, resource.name)]
    began = slow[0].begin if slow else history[-1].begin
    since = began - bounds.recovery(resource.kind, len(servers(history[-1])))
    hosts = {owner}
    if not resource.is_exclusive:  # a former owner may return with its claim
        hosts = hosts.union(*(state.hosts(Verb.SERVES, resource.name) for state in history))
    states = [state for state in run if state.end > since]
    return all(can_keep(state, host, resource) for state in states for host in hosts)


def may_overlap(history: Timeline, resource: Resource) -> bool:
    """Return whether the owners at the end of `history` have a reason not to know of each other."""
    owners = history[-1].hosts(Verb.HOLDS, resource.name)
    return _is_changing(history, resource) or bool(owners & _affected(history, resource))


def was_shared(history: Timeline, resource: Resource) -> bool:
    """Return whether a resource has just had two owners, so that a client may use the wrong one."""
    states = _last(history, bounds.PING_TIMEOUT)
    return any(len(state.hosts(Verb.HOLDS, resource.name)) > 1 for state in states)


def is_single_event(history: Timeline, gap: Timeline, resource: Resource) -> bool:
    """Return whether a handover is all that a cluster must deal with, as its bound assumes."""
    recent = _recent(history, resource)
    known_down = set.intersection(*(state.hosts(Verb.DOWN) for state in recent))
    for state in gap:
        absent = servers(state) - working(state) - state.hosts(Verb.LEAVING)
        if absent - known_down or _hides_return(state) or any(map(state.hosts, NETWORK_FAULTS)):
            return False
    plans = (Verb.RUNS, Verb.LEAVING)
    requests = {fact for state in (*recent, *gap) for fact in state.facts if fact.verb in plans}
    leaving = {fact.host for fact in requests if fact.verb is Verb.LEAVING}
    return len(requests) + len(_affected(history, resource) - known_down - leaving) <= 1


def _is_harmed(history: Timeline, owner: str, resource: Resource) -> bool:
    *_, tenure = periods(history, lambda state: state.has(owner, Verb.HOLDS, resource.name))
    since = [state for state in _recent(history, resource) if state.begin >= tenure[0].begin]
    if all(can_keep(state, owner, resource) for state in since):
        return False
    return not _fits_hold(history, owner, resource)


def _fits_hold(history: Timeline, owner: str, resource: Resource) -> bool:
    """Return whether `hold` covers the owner's outage. After a second one, it may hand over."""
    if resource.kind is not Kind.HOLD:
        return False
    outage, *later = periods(history, lambda state: not can_keep(state, owner, resource))
    is_up = all(owner in working(state) and are_connected(state, owner, CLIENT) for state in outage)
    stalled = outage[0].stalled(outage[0].begin, outage[-1].end + bounds.ALLOWANCE)
    return is_up and not later and duration(outage) + stalled <= bounds.held_outage(resource)


def _is_changing(history: Timeline, resource: Resource) -> bool:
    """A node applies a change when it learns of it, which can be after any later repair."""
    latest = history[-1]
    is_edited = latest.hosts(Verb.CHANGED) or latest.hosts(Verb.MOVED)
    lacks_tcp = any(state.hosts(Verb.NO_TCP) for state in _recent(history, resource))
    is_concerned = latest.hosts(Verb.CHANGED, resource.name) or (is_edited and lacks_tcp)
    return bool(is_concerned) and _is_reacting(latest, resource)


def _is_told_to_move(history: Timeline, owner: str, resource: Resource) -> bool:
    latest = history[-1]
    is_drained = resource.kind is not Kind.ROLE and owner in _drained(history)
    is_moved = bool(latest.hosts(Verb.MOVED, resource.name))
    is_told = is_drained or is_moved or latest.has(owner, Verb.LEAVING)
    return is_told and _is_reacting(latest, resource)


def _may_fail_back(history: Timeline, owner: str, resource: Resource) -> bool:
    """Return whether a peer has returned while the resource is away from its default owner.

    A `shard` system also spreads such resources again when it loses a further node.
    """
    if not resource.fails_back or history[0].has(owner, Verb.HOLDS, resource.name):
        return False
    recent = _recent(history, resource)
    if any(map(_hides_return, recent)):
        return True
    able = [_able(state, resource) - {owner} for state in recent]
    if resource.is_sharded and (_drained(recent) or any(peers != able[0] for peers in able)):
        return True
    return any(after - before for before, after in pairwise(able))


def _hides_return(state: State) -> bool:
    """Return whether a node may become ready at a time that the lab cannot see."""
    return bool(state.hosts(Verb.WAKING) or state.commanded("restart") or state.hosts(Verb.NO_TCP))


def _drained(states: Timeline) -> set[str]:
    return {host for state in states for host in state.commanded("drain")}


def _able(state: State, resource: Resource) -> set[str]:
    return {host for host in working(state) if can_keep(state, host, resource)}


def _affected(history: Timeline, resource: Resource) -> set[str]:
    """Return the hosts that recently could not have kept a resource."""
    recent = _recent(history, resource)
    return {
        host for state in recent for host in servers(state) if not can_keep(state, host, resource)
    }


def _is_reacting(state: State, resource: Resource) -> bool:
    return state.begin <= state.disturbed + bounds.recovery(resource.kind, len(servers(state)))


def _recent(history: Timeline, resource: Resource) -> Timeline:
    """Return the states to which flip may still be reacting."""
    return _last(history, bounds.recovery(resource.kind, len(servers(history[-1]))))


def _last(history: Timeline, seconds: float) -> Timeline:
    """Return the last seconds of a history, without the states between simultaneous events."""
    *earlier, latest = history
    begin = latest.begin - seconds
    return [*(state for state in earlier if state.end > max(begin, state.begin)), latest]
