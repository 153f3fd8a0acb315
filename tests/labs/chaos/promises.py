"""The checker: one function for each promise, which yields the breaches in a timeline."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import dropwhile, pairwise
from typing import NamedTuple

from tests.labs.chaos import bounds
from tests.labs.chaos.causes import (
    Cause,
    find_cause,
    is_planned_stop,
    is_single_event,
    may_overlap,
    was_shared,
)
from tests.labs.chaos.clusters import FENCED_LEASE, Kind, Resource
from tests.labs.chaos.excuses import failure_during_restart, find_excuse
from tests.labs.chaos.expectations import (
    complete,
    deadline,
    is_contested,
    is_out,
    is_served,
    may_have_quorum,
    occupied,
    reaches_voters,
    servers,
)
from tests.labs.chaos.timeline import (
    State,
    Timeline,
    Verb,
    beginnings,
    between,
    concerning,
    duration,
    net_duration,
    periods,
    until,
)


class Breach(NamedTuple):
    """A broken promise.

    :ivar excuse: the stated exception that covers it, if any.
    """

    at: float
    name: str
    resource: Resource
    detail: str
    excuse: str = ""


def judge(timeline: Timeline, resources: Sequence[Resource]) -> list[Breach]:
    """Return all breaches, in order of time."""
    breaches = list(daemons_keep_running(timeline, resources[0]))
    draining = next((resource for resource in resources if resource.drains), resources[0])
    breaches.extend(tables_end_in_time(timeline, draining))
    for resource in resources:
        states = concerning(timeline, resource.name)
        for promise in (*COMMON_PROMISES, *PROMISES[resource.kind]):
            breaches.extend(promise(states, resource))
    return sorted(breaches)


def never_two_owners(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def owners(state: State) -> list[str]:
        return sorted(occupied(state, resource))

    tolerance = bounds.KERNEL_SKEW if resource.is_vip else 0.0
    for period in periods(timeline, lambda state: len(owners(state)) > 1):
        runs_twice = any(len(state.hosts(Verb.SERVES, resource.name)) > 1 for state in period)
        if runs_twice or duration(period) > tolerance:
            detail = f"on {' and '.join(owners(period[0]))} for {duration(period):.2f} s"
            yield Breach(period[0].begin, "two owners", resource, detail)


def served_in_time(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for period in _overdue(timeline, resource, is_out):
        late = [state for state in period if state.end > deadline(state, resource)]
        excuses = [find_excuse("outage", until(timeline, state), resource) for state in late]
        excuse = excuses[0] if all(excuses) else ""
        yield Breach(period[0].begin, "outage", resource, f"for {duration(period):.1f} s", excuse)


def interrupted_only_for_a_cause(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for history, gap in _episodes(timeline, lambda state: not is_served(state, resource)):
        after = next((state for state in timeline if state.end > gap[-1].end), gap[-1])
        if name := _judge_gap(history, gap, after, resource):
            excuse = find_excuse(name, history, resource)
            yield Breach(gap[0].begin, name, resource, f"for {duration(gap):.2f} s", excuse)


def overlaps_only_for_a_cause(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def is_shared(state: State) -> bool:
        return len(state.hosts(Verb.HOLDS, resource.name)) > 1

    for history, period in _episodes(timeline, is_shared):
        if duration(period) > bounds.KERNEL_SKEW and not may_overlap(history, resource):
            excuse = find_excuse("overlap", history, resource)
            detail = f"for {duration(period):.2f} s"
            yield Breach(period[0].begin, "overlap", resource, detail, excuse)


def released_on_request(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def is_vacating(state: State, host: str) -> bool:
        return state.has(host, Verb.VACATING)

    limit = bounds.DELAY + (bounds.SERVICE_STOP if resource.has_service else 0.0)
    for period, host in _kept(timeline, resource, is_vacating, limit):
        detail = f"kept by {host} for {duration(period):.2f} s"
        yield Breach(period[0].begin, "slow handover", resource, detail)


def one_connected_owner(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for period in _overdue(timeline, resource, is_contested):
        detail = f"for {duration(period):.1f} s, although they are connected"
        yield Breach(period[0].begin, "two owners", resource, detail)


def daemons_keep_running(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for state, fact in beginnings(timeline, Verb.EXITED):
        if not state.has(fact.host, Verb.REMOVED):
            yield Breach(state.begin, "daemon exited", resource, f"on {fact.host}")


def acquired_only_with_quorum(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for at, host in _acquisitions(timeline, resource):
        noticed = bounds.isolation(len(servers(timeline[-1])))
        before = _before(timeline, at, noticed)
        if not any(may_have_quorum(state, host, resource) for state in before):
            yield Breach(at, "acquired without quorum", resource, f"on {host}")


def expires_without_daemon(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def is_down(state: State, host: str) -> bool:
        return state.has(host, Verb.DOWN)

    for period, host in _kept(timeline, resource, is_down, bounds.KERNEL_EXPIRY):
        excuse = "failure during restart" if failure_during_restart(period, host) else ""
        yield Breach(period[0].begin, "not expired", resource, f"on {host}", excuse)


def acquired_only_by_the_primary(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for at, host in _acquisitions(timeline, resource):
        before = _before(timeline, at, bounds.DEMOTION)
        if not any(state.has(host, Verb.PRIMARY) for state in before):
            yield Breach(at, "not the primary", resource, f"acquired by {host}")


def released_by_a_standby(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def is_demoted(state: State, host: str) -> bool:
        return state.has(host, Verb.STANDBY) and not state.has(host, Verb.DOWN)

    for period, host in _kept(timeline, resource, is_demoted, bounds.DEMOTION):
        yield Breach(period[0].begin, "not the primary", resource, f"kept by {host}")


def released_without_quorum(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def is_alone(state: State, host: str) -> bool:
        return not state.has(host, Verb.DOWN) and not may_have_quorum(state, host, resource)

    nodes = max((len(servers(state)) for state in timeline), default=0)
    for period, host in _kept(timeline, resource, is_alone, bounds.isolation(nodes)):
        detail = f"by {host} for {duration(period):.1f} s"
        yield Breach(period[0].begin, "kept without quorum", resource, detail)


def no_needless_reset(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for state, fact in beginnings(timeline, Verb.RESET):
        last_lease = between(timeline, state.begin - FENCED_LEASE, state.begin)
        if not _needs_reset(last_lease, fact.host, resource):
            is_stopping = state.has(fact.host, Verb.STOPPING, resource.name)
            history = until(timeline, state)
            excuse = find_excuse("needless reset", history, resource) if is_stopping else ""
            yield Breach(state.begin, "needless reset", resource, f"of {fact.host}", excuse)


def copied_only_by_an_owner(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for state, fact in beginnings(timeline, Verb.DRAINS):
        if not (resource.drains and state.has(fact.host, Verb.HOLDS, resource.name)):
            yield Breach(state.begin, "stray copy", resource, f"on {fact.host}")


def copies_end_in_time(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for host in {fact.host for _, fact in beginnings(timeline, Verb.DRAINS)}:
        has_copy = partial(State.has, host=host, verb=Verb.DRAINS, target=resource.name)
        for period in periods(timeline, has_copy):
            was_down = any(state.has(host, Verb.DOWN) for state in period)
            limit = bounds.COPY_EXPIRY if was_down else bounds.COPY_REMOVAL
            if net_duration(period) > limit + bounds.ALLOWANCE:
                detail = f"on {host} for {duration(period):.1f} s"
                yield Breach(period[0].begin, "copy remains", resource, detail)


def tables_end_in_time(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    """A host's VIPs share a table, so each acquisition prolongs it. A frozen daemon keeps it."""

    def forwards(host: str, state: State) -> bool:
        return state.has(host, Verb.FORWARDS) and not state.has(host, Verb.DOWN)

    for host in {fact.host for _, fact in beginnings(timeline, Verb.FORWARDS)}:
        for period in periods(timeline, partial(forwards, host)):
            acquired = beginnings(period, Verb.HOLDS)
            times = [state.begin for state, fact in acquired if fact.host == host]
            for begin, end in pairwise([period[0].begin, *times, period[-1].end]):
                allowance = bounds.ALLOWANCE + period[0].stalled(begin, end)
                if end - begin > bounds.COPY_LIFETIME + allowance:
                    detail = f"on {host} for {end - begin:.1f} s"
                    yield Breach(begin, "table remains", resource, detail)


def accepts_new_connections(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    """Forwarding affects only TCP, so the client's datagrams would not show its mistakes."""

    def lacks_tcp(state: State) -> bool:
        owners = state.hosts(Verb.HOLDS, resource.name)
        accepts = bool(owners & state.hosts(Verb.ACCEPTS, resource.name))
        return resource.drains and is_served(state, resource) and not accepts

    for period in periods(timeline, lacks_tcp):
        if net_duration(period) > bounds.TCP_PROBE + bounds.ALLOWANCE:
            detail = f"for {duration(period):.1f} s"
            yield Breach(period[0].begin, "no new connections", resource, detail)


def runs_nowhere_while_disabled(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def runs(state: State) -> bool:
        return bool(state.hosts(Verb.DISABLED, resource.name) and occupied(state, resource))

    for period in periods(timeline, runs):
        hosts = " and ".join(sorted(occupied(period[0], resource)))
        detail = f"on {hosts} for {duration(period):.2f} s"
        yield Breach(period[0].begin, "runs while disabled", resource, detail)


def runs_once_enabled(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for period in periods(timeline, lambda state: bool(state.hosts(Verb.UNWANTED, resource.name))):
        last = period[-1]
        if last is not timeline[-1] and not complete(last, resource):
            yield Breach(last.end, "not enabled", resource, "although the command has succeeded")


def stopped_before_power_off(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for state, fact in beginnings(timeline, Verb.OFF):
        if state.hosts(Verb.HALTING) and fact.host in occupied(state, resource):
            yield Breach(state.begin, "unclean shutdown", resource, f"of {fact.host}")


def vip_surrounds_its_service(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    for state, fact in beginnings(timeline, Verb.BARE_START):
        yield Breach(state.begin, "start without VIP", resource, f"on {fact.host}")
    for state, fact in beginnings(timeline, Verb.BARE_STOP):
        if is_planned_stop(until(timeline, state), fact.host, resource):
            yield Breach(state.begin, "stop without VIP", resource, f"on {fact.host}")


def vip_awaits_no_stop_without_quorum(timeline: Timeline, resource: Resource) -> Iterator[Breach]:
    def stops_alone(state: State, host: str) -> bool:
        is_stopping = resource.vip_first and state.has(host, Verb.STOPPING, resource.name)
        is_up = not state.has(host, Verb.DOWN)
        return is_stopping and is_up and not may_have_quorum(state, host, resource)

    nodes = max((len(servers(state)) for state in timeline), default=0)
    for period, host in _kept(timeline, resource, stops_alone, bounds.isolation(nodes)):
        detail = f"on {host} for {duration(period):.1f} s"
        yield Breach(period[0].begin, "VIP remains", resource, detail)


COMMON_PROMISES = (
    served_in_time,
    interrupted_only_for_a_cause,
    released_on_request,
    acquired_only_with_quorum,
    copied_only_by_an_owner,
    copies_end_in_time,
    accepts_new_connections,
    runs_nowhere_while_disabled,
    runs_once_enabled,
    stopped_before_power_off,
    vip_surrounds_its_service,
    vip_awaits_no_stop_without_quorum,
)
PROMISES = {
    Kind.ORDINARY: (one_connected_owner, overlaps_only_for_a_cause, expires_without_daemon),
    Kind.PAIR: (one_connected_owner, overlaps_only_for_a_cause, expires_without_daemon),
    Kind.EXCLUSIVE: (never_two_owners,),
    Kind.HOLD: (never_two_owners,),
    Kind.FENCED: (never_two_owners, no_needless_reset),
    Kind.ROLE: (
        acquired_only_by_the_primary,
        released_by_a_standby,
        released_without_quorum,
        expires_without_daemon,
    ),
}


def _episodes(
    timeline: Timeline, condition: Callable[[State], bool]
) -> Iterator[tuple[Timeline, Timeline]]:
    """Yield each period that begins in a started cluster, after the history that leads to it."""
    started = [state for state in timeline if not state.hosts(Verb.BOOTING)]
    for period in periods(started, condition):
        *earlier, first = until(started, period[0])
        if earlier := list(dropwhile(lambda state: not state.hosts(Verb.HOLDS), earlier)):
            yield [*earlier, first._replace(end=first.begin)], period


def _judge_gap(history: Timeline, gap: Timeline, after: State, resource: Resource) -> str:
    """Return the name of the breach that a gap in service is, or an empty string."""
    if was_shared(history, resource):
        return ""
    (owner,) = history[-2].hosts(Verb.HOLDS, resource.name)
    cause = find_cause(history, owner, resource)
    if cause is Cause.DISRUPTION:
        return ""
    is_kept = all(owner in complete(state, resource) for state in gap)
    is_stopping = gap[0].has(owner, Verb.STOPPING, resource.name)
    if resource.is_vip and is_kept and not is_stopping:  # only the answers were missing
        return "interrupted" if net_duration(gap) > bounds.ALLOWANCE else ""
    if cause is Cause.NONE:
        return "interrupted"
    unserved = list(periods(gap, lambda state: is_out(state, resource)))
    if not unserved or not is_single_event(history, gap, resource):
        return ""
    if sum(map(net_duration, unserved)) > bounds.DELAY + bounds.ALLOWANCE:
        return "slow handover"
    return "interrupted" if after.has(owner, Verb.HOLDS, resource.name) else ""


def _before(timeline: Timeline, at: float, seconds: float) -> Timeline:
    """Return the states of the seconds before a time, and of the allowance for them."""
    begin = at - seconds - bounds.ALLOWANCE
    return between(timeline, begin - timeline[0].stalled(begin, at), at)


def _overdue(
    timeline: Timeline, resource: Resource, is_wrong: Callable[[State, Resource], bool]
) -> Iterator[Timeline]:
    """Yield the wrong periods that pass a deadline. A brief one is judged by its cause."""
    for period in periods(timeline, lambda state: is_wrong(state, resource)):
        is_late = any(state.end > deadline(state, resource) for state in period)
        if is_late and net_duration(period) > bounds.DELAY + bounds.ALLOWANCE:
            yield period


def _acquisitions(timeline: Timeline, resource: Resource) -> Iterator[tuple[float, str]]:
    for state, fact in beginnings(timeline, Verb.HOLDS):
        if fact.target == resource.name:
            yield state.begin, fact.host


def _kept(
    timeline: Timeline, resource: Resource, must_lose: Callable[[State, str], bool], limit: float
) -> Iterator[tuple[Timeline, str]]:
    """Yield when and where a resource stayed beyond a limit on a host that must lose it."""

    def keeps(host: str, state: State) -> bool:
        return must_lose(state, host) and state.has(host, Verb.HOLDS, resource.name)

    for host in {host for _, host in _acquisitions(timeline, resource)}:
        for period in periods(timeline, partial(keeps, host)):
            if net_duration(period) > limit + bounds.ALLOWANCE:
                yield period, host


def _needs_reset(last_lease: Timeline, host: str, resource: Resource) -> bool:
    """Return whether a host could neither stop a resource nor keep its lease."""
    latest = last_lease[-1]
    if latest.hosts(Verb.HALTING):
        return False
    if latest.has(host, Verb.UNGUARDED):
        return any(host in occupied(state, resource) for state in last_lease)
    if not latest.has(host, Verb.STOPPING, resource.name):
        return False
    if any(state.has(host, Verb.DOWN) for state in last_lease):
        return True
    without_voters = periods(last_lease, lambda state: not reaches_voters(state, host))
    return sum(map(duration, without_voters)) > bounds.VOTER_OUTAGE
