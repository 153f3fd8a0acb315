"""Predicts the moves, releases and outages that a change causes in the cluster; pure.

Each host forecasts its own situation (`forecast.py`). `predicted_placement.py` applies the
reconciler's placement to these answers, and this module compares the result with the present
owners.

A `Proposal` has the active configuration (`before`), the one that the cluster reaches unless a new
server is started (`settled`), and the one after all servers have joined or left (`final`). The
staying nodes are those that are present and not shutting down. A node may have sent objections
instead of a forecast.

A change can move a resource to a different data point or system, so outages and outcomes are judged
by resource. `linked_resource` returns a resource's identity, and a slot pairs that with its data
point.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache, partial
from typing import NamedTuple

from flip.allocation import Move, Plan, moves
from flip.base.abbreviation import few
from flip.cluster.leases.lease import kept
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState, eligibility_state
from flip.cluster.wire.forecast import Forecast, Outlook
from flip.config import System
from flip.config.resources import linked_resource, linked_slots, sets_addresses, system_origins
from flip.node.reconfiguration.assumptions import OBJECTING, forecast_of, objects
from flip.node.reconfiguration.effects import LISTED, Proposal, missing_voters
from flip.node.reconfiguration.predicted_placement import (
    PredictedPlacement,
    SlowHooks,
    predict_placement,
    slow_hooks,
)
from flip.reconciler.local.acquisitions import outdated

Forecasts = Mapping[str, Forecast]  # by present node


class PredictedRelease(NamedTuple):
    """A data point that a node holds now and releases because of a change.

    :ivar then: what becomes of its resources: "reacquired" by the same node, "moved" to or left on
        other nodes, "unserved", or "removed" from the configuration.
    :ivar certain: false if it depends on the order in which the nodes' states change.
    """

    system: str
    datum: str
    members: tuple[str, ...]
    node: str
    then: str
    certain: bool


class Prediction(NamedTuple):
    """The effects of a change.

    :ivar moves: from the present owners to those once the cluster is at rest again.
    :ivar outages: the reasons why resources that are served now would not be, or only by nodes
        whose new check fails.
    :ivar uncertain: the systems whose `moves` depend on timing, a silent node or a failed hook.
    """

    moves: list[Move]
    releases: list[PredictedRelease]
    outages: list[str]
    warnings: list[str]
    uncertain: list[str]


def predict(change: Proposal) -> Prediction:
    """Return the effects of a change."""
    forecasts = {id: forecast_of(change, id) for id in change.present}
    placements = {name: predict_placement(change, forecasts, name) for name in change.final.systems}
    before: Plan = {name: {} for name in change.before.systems}
    for name, system in change.before.systems.items():
        for datum in system.data:
            for id in change.holders(name, datum):
                before[name].setdefault(id, []).append(datum)
    after = {name: placement.by_owner for name, placement in placements.items()}
    releases = [*_releases(change, forecasts, placements, before)]
    return Prediction(
        moves(before, after),
        releases,
        [*_outages(change, forecasts, placements), *_broken_checks(change, forecasts)],
        [*_warnings(change, forecasts), *_stuck_releases(forecasts, releases)],
        [name for name, placement in placements.items() if not placement.certain],
    )


def _releases(
    change: Proposal, forecasts: Forecasts, placements: Mapping[str, PredictedPlacement], held: Plan
) -> Iterator[PredictedRelease]:
    """Yield each data point that a present holder would release, even if only in passing."""
    # Computed only if there is a release, because it visits every resource.
    owners = cache(partial(_owners_by_resource, change, placements))
    for name, by_owner in held.items():
        placement = placements.get(name)
        points = change.before.systems[name].points
        for id, data in by_owner.items():
            replaced = {*forecasts[id].outdated.get(name, ())}
            for datum in data:
                if datum in replaced or placement is None:
                    certain = True  # its settings change, or its system is removed
                elif id not in placement.owners.get(datum, ()):
                    certain = placement.certain
                elif (datum, id) in placement.transient_moves:
                    certain = False
                else:
                    continue  # the node keeps it throughout
                members = points[datum].members
                config = points[datum].config
                resources = [linked_resource(member, config) for member in members]
                yield PredictedRelease(
                    name,
                    datum,
                    members,
                    node=id,
                    then=_outcome(id, resources, owners),
                    certain=certain,
                )


def _owners_by_resource(
    change: Proposal, placements: Mapping[str, PredictedPlacement]
) -> dict[str, set[str]]:
    """Return the nodes that would serve each configured resource, in whichever system."""
    owners: dict[str, set[str]] = {}
    for name, system in change.final.systems.items():
        for slot in linked_slots(system):
            owners.setdefault(slot.resource, set()).update(placements[name].serving(slot.datum))
    return owners


def _outcome(id: str, resources: list[str], owners: Callable[[], Mapping[str, set[str]]]) -> str:
    """Return `PredictedRelease.then` for resources that a node releases."""
    remaining = [owners()[resource] for resource in resources if resource in owners()]
    if not remaining:
        return "removed"
    if not all(remaining):
        return "unserved"
    return "reacquired" if all(id in nodes for nodes in remaining) else "moved"


def _outages(
    change: Proposal, forecasts: Forecasts, placements: Mapping[str, PredictedPlacement]
) -> Iterator[str]:
    """Yield a description of the data points that are served now, and would not be."""
    if not any(placement.unserved for placement in placements.values()):
        return
    served = {*_served(change, forecasts)}
    owners = _owners_by_resource(change, placements)
    ownerless = {resource for resource, _ in served if not owners.get(resource)}
    grouped: dict[tuple[str, str], dict[str, None]] = {}  # data points, by system and reason
    for name, system in change.final.systems.items():
        unserved = placements[name].unserved
        if not unserved:
            continue
        for slot in linked_slots(system):
            if slot.datum not in unserved:
                continue
            lost_everywhere = slot.resource in ownerless
            lost_to_this_system = (slot.resource, name) in served  # even if others still serve it
            if lost_everywhere or lost_to_this_system:
                grouped.setdefault((name, unserved[slot.datum]), {})[slot.datum] = None
    for (name, reason), data in grouped.items():
        yield f"{name}: no node could serve {few([*data], LISTED)} ({reason})"


def _broken_checks(change: Proposal, forecasts: Forecasts) -> Iterator[str]:
    """Yield each check that would fail on every host, although one passes its present checks.

    Nodes notice such a mistake at different times, so the resources would move to the last one.
    """
    for name, system in change.final.systems.items():
        if system.disabled:  # its service need not run
            continue
        outlooks = {id: forecasts[id].outlooks[name] for id in change.staying(change.settled, name)}
        for check in system.checks:
            broken = [
                f"{id}: {failure.reason}"
                for id, outlook in outlooks.items()
                for failure in outlook.failing_checks or ()
                if failure.name == check.name and failure.is_new
            ]
            if broken and all(_fails(outlook, check.name) for outlook in outlooks.values()):
                yield f"{name}: the new {check.title} fails on every host ({broken[0]})"


def _fails(outlook: Outlook, check: str) -> bool:
    """Return whether a check fails on a host; without a list, whether the host is impaired."""
    if outlook.failing_checks is None:
        return outlook.state >= EligibilityState.FAILING or outlook.penalty > 0
    return any(failure.name == check for failure in outlook.failing_checks)


def _served(change: Proposal, forecasts: Forecasts) -> Iterator[tuple[str, str]]:
    """Yield the resources that are served now or are between two owners, with their systems."""
    for name, system in change.before.systems.items():
        staying = change.staying(change.before, name)
        # By node: the data points that it claims, but does not serve now.
        dormant = {id: {*forecasts[id].dormant.get(name, ())} for id in staying}
        states = [eligibility_state(change.records.get(id), name) for id in staying]
        has_able_node = any(state < EligibilityState.FAILING for state in states)
        can_acquire = has_able_node and not (system.disabled or missing_voters(change, system))
        for slot in linked_slots(system):
            claims = change.held.get((name, slot.datum), {})
            working = {id for id in staying if slot.datum not in dormant[id]}
            held = any(claims.get(id) is Phase.HELD for id in working)
            dormant_nowhere = len(working) == len(staying)
            about_to_be_held = can_acquire and dormant_nowhere
            if held or about_to_be_held:
                yield slot.resource, name


def _stuck_releases(forecasts: Forecasts, releases: Iterable[PredictedRelease]) -> Iterator[str]:
    """Yield a warning for each node that must release data points while its `down` hook fails."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for release in releases:
        if release.system in forecasts[release.node].stuck:
            grouped.setdefault((release.system, release.node), []).append(release.datum)
    for (name, id), data in grouped.items():
        yield (
            f"{name}: the release is failing on {id}, so {few(data, LISTED)} may be unserved"
            " until it succeeds; repair it first"
        )


def _warnings(change: Proposal, forecasts: Forecasts) -> Iterator[str]:
    """Yield the effects that an operator should know of, but that do not refuse the change."""
    objecting = [id for id in change.present if objects(change, id)]
    if objecting:
        yield f"{few(objecting)} {OBJECTING}, so the preview assumes that nothing can start there"
    lose_role_check = _losing_role_check(change)
    for name, system in change.final.systems.items():
        if name in lose_role_check:
            yield f"{name}: without its role check, a standby or a stale primary can serve it"
        yield from _eligibility_warnings(change, forecasts, name, objecting)
        yield from _host_warnings(change, forecasts, name)
        yield from _fence_warning(change, system)
        slow = slow_hooks(change, forecasts, name)
        yield from _slow_hook_warnings(name, slow)
        former = change.before.systems.get(name)
        if former is not None:
            yield from _adoption_warning(former, system)
            if not slow:
                yield from _timeout_warning(former, system)


def _losing_role_check(change: Proposal) -> set[str]:
    """Return the systems without a role check that get resources from a system with one."""
    with_role_check = {
        name: system for name, system in change.before.systems.items() if system.role_check
    }
    if not with_role_check:
        return set()
    origins = system_origins(with_role_check, change.final.systems)
    return {
        name
        for name, system in change.final.systems.items()
        if origins.get(name) and not system.role_check
    }


def _eligibility_warnings(
    change: Proposal, forecasts: Forecasts, name: str, objecting: list[str]
) -> Iterator[str]:
    """Warn of each node that would become ineligible for a system, or escape from a drain."""
    for id in change.staying(change.settled, name):
        outlook = forecasts[id].outlooks[name]
        answer = change.answers.get(id)
        was_able = eligibility_state(change.records.get(id), name) < EligibilityState.FAILING
        becomes_unable = was_able and outlook.state >= EligibilityState.FAILING
        # `effects.degradations` warns of what a node has reported itself.
        reported = answer is not None and any(report.system == name for report in answer.unservable)
        if becomes_unable and not reported and id not in objecting:
            yield f"{id} would be ineligible for {name}: {outlook.reason}"
        if outlook.undrained:
            yield (
                f"{id} is drained for {few(outlook.undrained, LISTED)}, but could serve those"
                f" resources again as part of {name}; drain {name} there to prevent that"
            )


def _host_warnings(change: Proposal, forecasts: Forecasts, name: str) -> Iterator[str]:
    """Yield the hosts' own warnings about a system, each once, with the hosts that sent it."""
    hosts: dict[str, list[str]] = {}  # by warning
    for id in change.staying(change.settled, name):
        for text in forecasts[id].outlooks[name].warnings:
            hosts.setdefault(text, []).append(id)
    for text, ids in hosts.items():
        yield f"{name}: on {few(ids)}, {text}"


def _fence_warning(change: Proposal, system: System) -> Iterator[str]:
    """Warn if data points must wait out a former lease, which an absent node may still hold."""
    absent = [id for id in change.before.servers if id not in change.present]
    if system.fenced and absent:
        # A voter keeps a grant slightly longer than the lease, to allow for clock drift.
        wait = max((kept(former.lease) for former in change.before.systems.values()), default=0.0)
        yield (
            f"{system.name}: {few(sorted(system.fenced), LISTED)} is unserved until its former"
            f" lease has expired, because flip is not running on {few(absent)}. That takes up to"
            f" {wait:.0f} s if most of that lease's voters run. Otherwise it lasts until they"
            " return, or you confirm them down"
        )


def _slow_hook_warnings(name: str, slow: SlowHooks) -> Iterator[str]:
    """Yield one example for each hook of a system that would be killed."""
    examples: dict[str, str] = {}  # by event
    for (event, _), by_datum in slow.items():
        examples.setdefault(event, next(iter(by_datum.values())))
    for event in sorted(examples):
        yield f"{name}: {examples[event]}"


def _adoption_warning(before: System, after: System) -> Iterator[str]:
    if _adopts_unknown_addresses(before, after):
        yield (
            f"{after.name}: the provider adopts what is active, and the down hook will not run;"
            " check that the interface and prefix length are those that the hook uses"
        )


def _adopts_unknown_addresses(before: System, after: System) -> bool:
    """Return whether the provider takes over from a hook whose addresses flip cannot derive."""
    if after.provider is None or sets_addresses(before):
        return False
    not_released = {*before.data} - outdated(before, after)
    return bool(not_released)


def _timeout_warning(before: System, after: System) -> Iterator[str]:
    """Warn if a system's hooks get less time as it becomes exclusive."""
    has_timed_hooks = before.has_timed_hooks and after.has_timed_hooks
    becomes_exclusive = after.exclusive and not before.exclusive
    if has_timed_hooks and becomes_exclusive and after.hook_timeout < before.hook_timeout:
        old = f"{before.hook_timeout * 1000:g}"
        new = f"{after.hook_timeout * 1000:g}"
        yield f"{after.name}: hook_timeout falls from {old} to {new} ms; a slower hook is killed"
