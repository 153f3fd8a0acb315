"""The exceptions of docs/guarantees.md that a story can run into.

Each function quotes its entry. The checker finds the breach as usual, and then asks these whether
the page states it, so that the report can show how often each exception was needed.
"""

from __future__ import annotations

from itertools import pairwise

from tests.chaos import bounds
from tests.chaos.clusters import Resource
from tests.chaos.expectations import is_alone, is_owed, reaches_voters, running
from tests.chaos.timeline import State, Timeline, Verb, beginnings, duration


def old_owner_without_voters(history: Timeline, resource: Resource) -> bool:
    """A partial partition separates an owner from most voters, and it runs an earlier version."""
    state = history[-1]
    acquired = beginnings(history, Verb.HOLDS)
    owners = [fact.host for _, fact in acquired if fact.target == resource.name]
    if not owners or not resource.is_exclusive:
        return False
    owner = owners[-1]
    is_present = owner in running(state) and not is_alone(state, owner, resource)
    return is_present and state.has(owner, Verb.OLD) and not reaches_voters(state, owner)


def change_without_tcp(history: Timeline, resource: Resource) -> bool:
    """A running node has missed a change, or no majority is connected over TCP after a rename."""
    state = history[-1]
    cuts = {fact._replace(verb=Verb.CUT) for fact in state.facts if fact.verb is Verb.NO_TCP}
    over_tcp = state._replace(facts=state.facts | cuts)
    return bool(state.hosts(Verb.CHANGED, resource.name)) and not is_owed(over_tcp, resource)


def voters_restarted(history: Timeline, resource: Resource) -> bool:
    """At least half of the voters restart while a configuration change is stopping the resource."""
    stop = [state for state in history if _change_is_stopping(state, resource)]
    if not stop:
        return False
    restarted = {fact.host for state, fact in beginnings(history, Verb.STARTED) if state in stop}
    voters = min(stop[0].hosts(Verb.VOTERS), key=len)  # those that this change leaves
    return 2 * len(restarted.intersection(voters)) >= len(voters)


def second_change_through_old_node(history: Timeline, resource: Resource) -> bool:
    """A second change overtakes a slow stop, and an earlier version has made it or the first."""
    applies = [
        (state, fact)
        for state, fact in beginnings(history, Verb.RUNS)
        if fact.target.endswith("apply")
    ]
    for (earlier, first), (state, second) in pairwise(applies):
        has_old_proposer = earlier.has(first.host, Verb.OLD) or state.has(second.host, Verb.OLD)
        if has_old_proposer and _change_is_stopping(state, resource):
            return True
    return False


def failure_during_restart(period: Timeline, host: str) -> bool:
    """A node fails during `flip restart`, and its VIPs expire up to 10 s later.

    :param period: for which the host has kept a VIP without a daemon.
    """
    commands = [fact for fact in period[0].facts if fact.verb is Verb.RUNS and fact.host == host]
    is_restarting = any(command.target.endswith("restart") for command in commands)
    return is_restarting and duration(period) <= bounds.KERNEL_EXPIRY + bounds.RESTART_GRACE


EXCUSES = {
    "outage": (old_owner_without_voters, change_without_tcp),
    "needless reset": (voters_restarted, second_change_through_old_node),
}


def find_excuse(breach: str, history: Timeline, resource: Resource) -> str:
    """Return the name of an exception that applies at the end of `history`, or an empty string."""
    for excuse in EXCUSES.get(breach, ()):
        if excuse(history, resource):
            return excuse.__name__.replace("_", " ")
    return ""


def _change_is_stopping(state: State, resource: Resource) -> bool:
    return all(state.hosts(verb, resource.name) for verb in (Verb.CHANGED, Verb.STOPPING))
