"""The record of a round: facts that begin and end, and the states between those events.

Times are seconds of the monotonic clock, which all namespaces share.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from enum import StrEnum, auto
from itertools import groupby
from typing import NamedTuple


class Verb(StrEnum):
    """What a fact says about its host."""

    # Observed:
    HOLDS = auto()  # its kernel has the VIP, or its service runs
    ANSWERS = auto()  # it answers the client at the VIP
    ACCEPTS = auto()  # it serves the client's new TCP connections to a VIP that can drain
    DRAINS = auto()  # it has a copy of the VIP on lo, which does not count as holding it
    FORWARDS = auto()  # it has an nftables table of the netdev family
    SERVES = auto()  # the service beside a VIP runs
    BARE_START = auto()  # for a moment: that service has missed its VIP at its start
    BARE_STOP = auto()  # the same, at the end of its stop
    STOPPING = auto()  # its service is in a slow stop
    RESET = auto()  # its watchdog device has expired
    EXITED = auto()  # its daemon has ended unasked
    # Caused by the lab:
    BOOTING = auto()  # the cluster has not settled for the first time
    STARTED = auto()  # a daemon, with this process ID
    OFF = auto()
    DOWN = auto()  # its daemon is dead, frozen or starting
    WAKING = auto()  # its daemon is starting or thawing, and so may already answer
    LEAVING = auto()  # its daemon was told to stop
    UNGUARDED = auto()  # its lease watchdog is dead or frozen too
    CUT = auto()  # its datagrams do not reach the target
    NO_TCP = auto()
    LOSSY = auto()
    RUNS = auto()  # an operator's command
    CHANGED = auto()  # the operator has tried there to change the `edits.terms` of a resource
    MOVED = auto()  # the operator has tried there to change the placement of a resource
    REMOVED = auto()  # the operator has tried to remove its server
    UNWANTED = auto()  # from the start of `flip disable` until `flip enable` has succeeded
    DISABLED = auto()  # from the success of `flip disable` until `flip enable` starts
    HALTING = auto()  # all hosts are being shut down in order, without any fault
    UNHEALTHY = auto()  # its shared health check fails
    VACATING = auto()  # it has accepted a drain or a stop, in a healthy cluster
    PRIMARY = auto()
    STANDBY = auto()
    STALE = auto()  # its database claims to be the primary, but was replaced
    SILENT = auto()  # its database does not answer
    ONLY = auto()  # nothing else has happened but this one of `bounds.SINGLE_EVENTS`
    # These have several hosts, one letter each: a list that is, or may be, configured.
    SERVERS = auto()
    VOTERS = auto()


_REACTIONS = frozenset(
    {Verb.HOLDS, Verb.ANSWERS, Verb.ACCEPTS, Verb.DRAINS, Verb.FORWARDS}
    | {Verb.SERVES, Verb.BARE_START, Verb.BARE_STOP}
)


class Fact(NamedTuple):
    """A statement, such as "a holds db" or "a cut b"."""

    host: str
    verb: Verb
    target: str = ""

    @property
    def disturbs(self) -> bool:
        """True if flip gets time to react when this fact begins or ends."""
        return self.verb not in _REACTIONS


class Event(NamedTuple):
    """The beginning or the end of a fact."""

    at: float
    begins: bool
    fact: Fact


Stalls = Sequence[tuple[float, float]]


class State(NamedTuple):
    """The facts between two events.

    :ivar disturbed: the time of the last fault, repair or command.
    :ivar stalls: the beginning and end of each stall of the machine, in the whole round.
    """

    begin: float
    end: float
    facts: frozenset[Fact]
    disturbed: float
    stalls: Stalls

    def has(self, host: str, verb: Verb, target: str = "") -> bool:
        return Fact(host, verb, target) in self.facts

    def hosts(self, verb: Verb, target: str | None = None) -> set[str]:
        """Return the hosts of the facts with a verb, and with a target if one is given."""
        return {
            fact.host for fact in self.facts if fact.verb is verb and target in (None, fact.target)
        }

    def commanded(self, command: str) -> set[str]:
        """Return the hosts on which a command, such as "drain", is running."""
        runs = [fact for fact in self.facts if fact.verb is Verb.RUNS]
        return {fact.host for fact in runs if fact.target.endswith(command)}

    def stalled(self, begin: float, end: float) -> float:
        """Return the seconds for which the machine stalled between two times."""
        return sum(max(0.0, min(end, last) - max(begin, first)) for first, last in self.stalls)


Timeline = Sequence[State]


def replay(events: Iterable[Event], end: float, stalls: Stalls = ()) -> Timeline:
    """Return the states from the first event until `end`. Repeated events change nothing."""
    states: list[State] = []
    facts: frozenset[Fact] = frozenset()
    disturbed = 0.0
    for at, begins, fact in sorted(events, key=lambda event: event.at):
        if begins == (fact in facts):
            continue
        facts ^= {fact}
        if fact.disturbs:
            disturbed = at
        if states:
            states[-1] = states[-1]._replace(end=at)
        states.append(State(at, end, facts, disturbed, stalls))
    return states


def concerning(timeline: Timeline, resource: str) -> Timeline:
    """Return a timeline without the observations of other resources, which is faster to judge."""
    observed = {fact for state in timeline for fact in state.facts}
    others = {fact for fact in observed if not fact.disturbs and fact.target != resource}
    states = []
    for facts, group in groupby(timeline, lambda state: state.facts - others):
        period = list(group)
        states.append(period[0]._replace(end=period[-1].end, facts=facts))
    return states


def periods(timeline: Timeline, condition: Callable[[State], bool]) -> Iterator[Timeline]:
    """Yield each unbroken run of states that meet a condition."""
    for is_met, states in groupby(timeline, condition):
        if is_met:
            yield list(states)


def duration(period: Timeline) -> float:
    return period[-1].end - period[0].begin


def net_duration(period: Timeline) -> float:
    """Return the seconds of a period in which the machine did not stall."""
    return duration(period) - period[0].stalled(period[0].begin, period[-1].end)


def between(timeline: Timeline, begin: float, end: float) -> Timeline:
    """Return the part of a timeline between two times."""
    return [
        state._replace(begin=max(state.begin, begin), end=min(state.end, end))
        for state in timeline
        if state.end > begin and state.begin < end
    ]


def until(timeline: Timeline, last: State) -> Timeline:
    return timeline[: timeline.index(last) + 1]


def beginnings(timeline: Timeline, verb: Verb) -> Iterator[tuple[State, Fact]]:
    """Yield the facts with a verb, each with the state in which it begins."""
    before: frozenset[Fact] = frozenset()
    for state in timeline:
        for fact in state.facts - before:
            if fact.verb is verb:
                yield state, fact
        before = state.facts
