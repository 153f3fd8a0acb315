"""The exceptions of docs/reference/limits.md that a story can run into.

Each function quotes its entry. The checker finds the breach as usual, and then asks these whether
the page states it, so that the report can show how often each exception was needed.
"""

from __future__ import annotations

from tests.labs.chaos import bounds, stalls
from tests.labs.chaos.clusters import Resource
from tests.labs.chaos.expectations import is_owed, servers
from tests.labs.chaos.timeline import State, Timeline, Verb, beginnings, duration


def machine_stalled(history: Timeline, resource: Resource) -> bool:
    """The owner stalls for longer than `ping_timeout`, as the lab's machine did without a break."""
    state = history[-1]
    since = state.end - bounds.recovery(resource.kind, len(servers(state)))
    lengths = [end - begin for begin, end in state.stalls if since < end and begin < state.end]
    return max(lengths, default=0.0) + stalls.PERIOD > bounds.PING_TIMEOUT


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


def failure_during_restart(period: Timeline, host: str) -> bool:
    """A node fails during `flip restart`, and its VIPs expire up to 10 s later.

    :param period: for which the host has kept a VIP without a daemon.
    """
    is_restarting = host in period[0].commanded("restart")
    return is_restarting and duration(period) <= bounds.KERNEL_EXPIRY + bounds.RESTART_GRACE


EXCUSES = {
    "outage": (change_without_tcp, machine_stalled),
    "interrupted": (machine_stalled,),
    "overlap": (machine_stalled,),
    "needless reset": (voters_restarted,),
}


def find_excuse(breach: str, history: Timeline, resource: Resource) -> str:
    """Return the name of an exception that applies at the end of `history`, or an empty string."""
    for excuse in EXCUSES.get(breach, ()):
        if excuse(history, resource):
            return excuse.__name__.replace("_", " ")
    return ""


def _change_is_stopping(state: State, resource: Resource) -> bool:
    return all(state.hosts(verb, resource.name) for verb in (Verb.CHANGED, Verb.STOPPING))
