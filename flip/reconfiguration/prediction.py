"""Predicts the moves, releases and outages that a change causes in the cluster; pure.

Each host forecasts its own situation (`forecast.py`). `predicted_placement.py` applies the
reconciler's placement to these answers, and this module compares the result with the present
owners.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache, partial
from typing import NamedTuple

from flip.allocation import Move, Plan, moves
from flip.config import System
from flip.config.resources import linked_resource, linked_slots, system_origins
from flip.exclusive.lease import kept
from flip.log import few
from flip.reconciler.acquisitions import outdated
from flip.reconfiguration.assumptions import OBJECTING, forecast_of, objects
from flip.reconfiguration.effects import LISTED, Proposal, missing_voters, untested
from flip.reconfiguration.inspection import sets_addresses
from flip.reconfiguration.predicted_placement import (
    PredictedPlacement,
    predict_placement,
    slow_hooks,
)
from flip.wire.claims import Phase
from flip.wire.eligibility import EligibilityState, eligibility_state
from flip.wire.forecast import Forecast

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
    :ivar outages: the reasons why resources that are served now would not be.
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
        [*_outages(change, forecasts, placements)],
        [*_warnings(change, forecasts), *_stuck_releases(forecasts, releases)],
        [name for name, placement in placements.items() if not placement.certain],
    )


def _releases(
    change: Proposal, forecasts: Forecasts, placements: Mapping[str, PredictedPlacement], held: Plan
) -> Iterator[PredictedRelease]:
    owners = cache(partial(_owners_by_resource, change, placements))
    for name, by_owner in held.items():
        placement = placements.get(name)
        points = change.before.systems[name].points
        for id, data in by_owner.items():
            replaced = {*forecasts[id].outdated.get(name, ())}
            for datum in data:
                if datum in replaced or placement is None:
                    certain = True
                elif id not in placement.owners.get(datum, ()):
                    certain = placement.certain
                elif (datum, id) in placement.transient_moves:
                    certain = False
                else:
                    continue
                members = points[datum].members
                config = points[datum].config
                resources = [linked_resource(member, config) for member in members]
                yield PredictedRelease(
                    name, datum, members, id, _outcome(id, resources, owners), certain
                )


def _owners_by_resource(
    change: Proposal, placements: Mapping[str, PredictedPlacement]
) -> dict[str, set[str]]:
    found: dict[str, set[str]] = {}
    for name, system in change.final.systems.items():
        for one in linked_slots(system):
            found.setdefault(one.resource, set()).update(placements[name].serving(one.datum))
    return found


def _outcome(id: str, resources: list[str], owners: Callable[[], Mapping[str, set[str]]]) -> str:
    remaining = [owners()[one] for one in resources if one in owners()]
    if not remaining:
        return "removed"
    if not all(remaining):
        return "unserved"
    return "reacquired" if all(id in one for one in remaining) else "moved"


def _outages(
    change: Proposal, forecasts: Forecasts, placements: Mapping[str, PredictedPlacement]
) -> Iterator[str]:
    if not any(placement.unserved for placement in placements.values()):
        return
    served = {*_served(change, forecasts)}
    owners = _owners_by_resource(change, placements)
    ownerless = {resource for resource, _ in served if not owners.get(resource)}
    grouped: dict[tuple[str, str], dict[str, None]] = {}
    for name, system in change.final.systems.items():
        unserved = placements[name].unserved
        for resource, _, datum in linked_slots(system) if unserved else ():
            if datum in unserved and (resource in ownerless or (resource, name) in served):
                grouped.setdefault((name, unserved[datum]), {})[datum] = None
    for (name, why), data in grouped.items():
        yield f"{name}: no node could serve {few([*data], LISTED)} ({why})"


def _served(change: Proposal, forecasts: Forecasts) -> Iterator[tuple[str, str]]:
    """Yield the resources that are served now or are between two owners, with their systems."""
    for name, system in change.before.systems.items():
        staying = change.staying(change.before, name)
        dormant = {id: {*forecasts[id].dormant.get(name, ())} for id in staying}
        states = [eligibility_state(change.records.get(id), name) for id in staying]
        able = any(state < EligibilityState.FAILING for state in states)
        able = able and not missing_voters(change, system)
        for resource, _, datum in linked_slots(system):
            claims = change.held.get((name, datum), {})
            working = {id for id in staying if datum not in dormant[id]}
            held = any(claims.get(id) is Phase.HELD for id in working)
            if held or (able and len(working) == len(staying)):
                yield resource, name


def _stuck_releases(forecasts: Forecasts, releases: Iterable[PredictedRelease]) -> Iterator[str]:
    """Yield a warning for each node that must release data points while its `down` hook fails."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for one in releases:
        if one.system in forecasts[one.node].stuck:
            grouped.setdefault((one.system, one.node), []).append(one.datum)
    for (name, id), data in grouped.items():
        yield (
            f"{name}: the down hook is failing on {id}, so {few(data, LISTED)} may be unserved"
            " until it succeeds; repair it first"
        )


def _adopts_unknown_addresses(before: System, after: System) -> bool:
    """Return whether the provider takes over from a hook whose addresses flip cannot derive."""
    replaced = after.provider is not None and not sets_addresses(before)
    return replaced and bool({*before.data} - outdated(before, after))


def _warnings(change: Proposal, forecasts: Forecasts) -> Iterator[str]:
    if objecting := [id for id in change.present if objects(change, id)]:
        yield f"{few(objecting)} {OBJECTING}, so the preview assumes that nothing can start there"
    followers = {name: one for name, one in change.before.systems.items() if one.role_check}
    followed = system_origins(followers, change.final.systems) if followers else {}
    for name, system in change.final.systems.items():
        if followed.get(name) and not system.role_check:
            yield f"{name}: without its role check, a standby or a stale primary can serve it"
        hosts: dict[str, list[str]] = {}  # by hazard
        for id in change.staying(change.settled, name):
            outlook = forecasts[id].outlooks[name]
            answer = change.answers.get(id)
            for text in outlook.warnings:
                hosts.setdefault(text, []).append(id)
            state = eligibility_state(change.records.get(id), name)
            known = answer is not None and any(one.system == name for one in answer.unservable)
            if (
                outlook.state >= EligibilityState.FAILING > state
                and not known
                and id not in objecting
            ):
                yield f"{id} would be ineligible for {name}: {outlook.reason}"
            if outlook.undrained:
                yield (
                    f"{id} is drained for {few(outlook.undrained, LISTED)}, but could serve those"
                    f" resources again as part of {name}; drain {name} there to prevent that"
                )
        yield from (f"{name}: on {few(ids)}, {text}" for text, ids in hosts.items())
        if older := [id for id in untested(change, name) if id not in objecting]:
            yield (
                f"{name}: the flip version on {few(older)} cannot forecast its health under the new"
                " checks, so resources may move"
            )
        absent = [id for id in change.before.servers if id not in change.present]
        if system.fenced and absent:
            wait = max((kept(one.lease) for one in change.before.systems.values()), default=0.0)
            yield (
                f"{name}: {few(sorted(system.fenced), LISTED)} is unserved for up to {wait:.0f} s,"
                f" until its former lease has expired, because {few(absent)} is not running"
            )
        slow = slow_hooks(change, forecasts, name)
        for event in sorted({event for event, _ in slow}):
            reasons = (why for (of, _), one in slow.items() if of == event for why in one.values())
            yield f"{name}: {next(reasons)}"
        former = change.before.systems.get(name)
        if former is not None and _adopts_unknown_addresses(former, system):
            yield (
                f"{name}: the provider adopts what is active, and the down hook will not run;"
                " check that the interface and prefix length are those that the hook uses"
            )
        if former is None or slow or not (former.has_timed_hooks and system.has_timed_hooks):
            continue
        if system.exclusive and not former.exclusive and system.hook_timeout < former.hook_timeout:
            old, new = (f"{one.hook_timeout * 1000:g}" for one in (former, system))
            yield f"{name}: hook_timeout falls from {old} to {new} ms; a slower hook is killed"
