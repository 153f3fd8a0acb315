"""Substitutes for the forecast of a host that sent none, from its gossiped state; pure.

A *forecast* says what a change would mean on one host, with an *outlook* for each of its systems.
The preview needs one for every present node, but a node may be silent, object to the change, or run
an older version. `forecast_of` then assumes the worst of a silent or objecting node, and that an
older node stays as it is, apart from the faults that it reports.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from msgspec import structs

from flip.config import Config, System
from flip.config.build import seen_by
from flip.config.resources import resources_by_system, sources
from flip.reconciler.local.acquisitions import PLACE, outdated
from flip.reconfiguration.effects import Proposal
from flip.reconfiguration.inspection import interface_of
from flip.wire.eligibility import (
    EligibilityState,
    eligibility_state,
    exclusion_cause,
    penalties,
    state_without_setting,
)
from flip.wire.forecast import Forecast, Impediment, Outlook
from flip.wire.messages import Record, Unservable, active_revision

SILENT = "did not answer"
OBJECTING = "cannot use the configuration"
_ALL_DATA: tuple[str, ...] = ()  # as the `data` of an `Impediment`: every data point of the system


def forecast_of(change: Proposal, id: str) -> Forecast:
    """Return a present node's forecast, with an outlook for at least each of its systems."""
    answer = change.answers.get(id)
    if answer is not None and answer.forecast is not None:
        return _completed(answer.forecast, change.final)
    record = change.records.get(id)
    before = _systems(change.before, id)
    after = _systems(change.settled, id)
    released = _released(before, after, has_answered=answer is not None)
    undrained = _undrained(record, before, after)
    # A node that is too old to answer, or whose gossip vouches for the change, stays as it is.
    is_silent = answer is None and can_answer(record) and id not in change.vouching
    outlooks = {}
    for name, system in after.items():
        outlook = _gossiped(record, name)
        unchanged = _differs_only_in_placement(before.get(name), system)
        if is_silent:
            outlook = _unable(outlook, SILENT, unchanged=unchanged)
        elif objects(change, id):
            outlook = _unable(outlook, OBJECTING, unchanged=unchanged)
        elif answer is not None:  # an older version
            outlook = _with_reports(outlook, system, answer.unservable)
        outlooks[name] = structs.replace(outlook, undrained=undrained.get(name, ()))
    return Forecast(outlooks, released)


def _completed(sent: Forecast, final: Config) -> Forecast:
    """Add a failing outlook for each system about which a node's forecast is silent.

    Each side derives the node's systems from the same revision, unless their versions disagree.
    """
    unknown = Outlook(EligibilityState.FAILING, reason=SILENT, obstacles=(_cannot_keep(SILENT),))
    outlooks = dict.fromkeys(final.systems, unknown) | sent.outlooks
    return structs.replace(sent, outlooks=outlooks)


def _cannot_acquire(reason: str) -> Impediment:
    """Return an impediment that makes every acquisition fail, but spares what the node holds."""
    return Impediment(reason, _ALL_DATA, fails=True)


def _cannot_keep(reason: str) -> Impediment:
    """Return an impediment under which no data point works, even if the node holds it."""
    return Impediment(reason, _ALL_DATA, fails=False)


def objects(change: Proposal, id: str) -> bool:
    """Return whether a node has sent objections instead of a forecast.

    A version that leaves `running` empty does not count: before the first revision, it objects to
    any file but its own.
    """
    answer = change.answers.get(id)
    return bool(answer and answer.forecast is None and answer.complaints and answer.running)


def _released(
    before: Mapping[str, System], after: Mapping[str, System], *, has_answered: bool
) -> dict[str, tuple[str, ...]]:
    """Return, by system, the data points that a node releases because their settings change.

    :param has_answered: the node has answered without a forecast: it is older, or it objects.
    """
    released = {}
    for name, system in before.items():
        data = outdated(system, after.get(name))
        if has_answered and name in after:
            data.update(_respelled(system, after[name]))
        released[name] = tuple(sorted(data))
    return released


def _systems(config: Config, id: str) -> dict[str, System]:
    """Return a node's systems with its own settings; none if it is not a server."""
    if id not in config.servers:
        return {}
    seen = seen_by(config, id)
    return {name: seen.systems[name] for name in seen.me.systems}


def _undrained(
    record: Record | None, before: Mapping[str, System], after: Mapping[str, System]
) -> dict[str, tuple[str, ...]]:
    """Return, for each system that is not drained, the drained ones that pass it resources.

    An older node's drain is bound to the system's name, so it does not follow those resources.
    """
    drained = [
        name for name in before if state_without_setting(record, name) is EligibilityState.DRAINED
    ]
    if not drained:
        return {}
    free = {name: system for name, system in after.items() if name not in drained}
    return sources(resources_by_system(before), resources_by_system(free), drained)


def _respelled(before: System, after: System) -> Iterator[str]:
    """Yield the VIPs that an older node releases because their place is written differently."""
    if not before.provider or before == after:
        return
    for datum in before.data:
        if datum in after.points:
            old = before.points[datum].config
            new = after.points[datum].config
            if any(old.get(name) != new.get(name) for name in PLACE):
                yield datum


def _differs_only_in_placement(before: System | None, after: System) -> bool:
    return before is not None and _without_placement(before) == _without_placement(after)


def _without_placement(system: System) -> System:
    """Return a system without the settings that concern only its placement."""
    return replace(system, homes={}, fenced=frozenset(), voters=(), order=())


def _gossiped(record: Record | None, system: str) -> Outlook:
    """Return the outlook of a node whose eligibility stays as its record shows it."""
    state = eligibility_state(record, system)
    reason = ""
    if record is not None and state is not EligibilityState.FIT:
        reason = exclusion_cause(record, system).message
    return Outlook(state, penalties(record).get(system, 0), reason)


def _unable(outlook: Outlook, reason: str, *, unchanged: bool) -> Outlook:
    """Assume that a node acquires nothing, and keeps only what the change does not concern."""
    if unchanged:
        return structs.replace(outlook, obstacles=(_cannot_acquire(reason),))
    state = max(outlook.state, EligibilityState.FAILING)
    obstacles = (_cannot_acquire(reason), _cannot_keep(reason))
    return Outlook(state, outlook.penalty, reason, obstacles=obstacles)


def _with_reports(outlook: Outlook, system: System, reports: Sequence[Unservable]) -> Outlook:
    """Add what an older node has found: interfaces that it lacks, and new checks that fail."""
    obstacles = []
    for system_name, interface, reason in reports:
        if system_name != system.name:
            continue
        # A report without an interface concerns every data point.
        points = system.points.values()
        data = tuple(point.id for point in points if interface in ("", interface_of(point.config)))
        if not data:
            continue
        is_route = "a route's" in reason  # the fixed wording of releases that send no forecast
        # A route's missing interface does not make the acquisition fail; it just does not work.
        obstacles.append(Impediment(reason, data, fails=not is_route))
        if not is_route and (system.provider is not None or not interface):
            outlook = structs.replace(outlook, state=EligibilityState.UNFIT, reason=reason)
    return structs.replace(outlook, obstacles=tuple(obstacles))


def can_answer(record: Record | None) -> bool:
    """Return whether a member's version takes part in reviews; true if it is unknown."""
    return record is None or active_revision(record) is not None
