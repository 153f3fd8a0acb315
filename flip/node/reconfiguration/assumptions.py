"""Substitutes for the forecast of a host that sent none, from its gossiped state; pure.

A `Forecast` says what a change would mean on one host, with an `Outlook` for each of its systems.
The preview needs one for every present node, but a node may be silent or object to the change.
`forecast_of` then assumes the worst.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from msgspec import structs

from flip.cluster.wire.eligibility import (
    EligibilityState,
    eligibility_state,
    exclusion_cause,
    penalties,
    state_without_setting,
)
from flip.cluster.wire.forecast import Forecast, Impediment, Outlook
from flip.cluster.wire.messages import Record
from flip.config import Config, System
from flip.config.build import seen_by
from flip.config.resources import resources_by_system, sources
from flip.node.reconfiguration.effects import Proposal
from flip.reconciler.local.acquisitions import outdated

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
    released = _released(before, after)
    undrained = _undrained(record, before, after)
    # A node whose gossip vouches for the change, stays as it is.
    is_silent = answer is None and id not in change.vouching
    outlooks = {}
    for name, system in after.items():
        outlook = _gossiped(record, name)
        unchanged = _differs_only_in_placement(before.get(name), system)
        if is_silent:
            outlook = _unable(outlook, SILENT, unchanged=unchanged)
        elif objects(change, id):
            outlook = _unable(outlook, OBJECTING, unchanged=unchanged)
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
    """Return whether a node has sent objections instead of a forecast."""
    answer = change.answers.get(id)
    return bool(answer and answer.forecast is None and answer.complaints)


def _released(
    before: Mapping[str, System], after: Mapping[str, System]
) -> dict[str, tuple[str, ...]]:
    """Return, by system, the data points that a node releases because their settings change."""
    return {
        name: tuple(sorted(outdated(system, after.get(name)))) for name, system in before.items()
    }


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

    Gossip shows only the names of the drained systems, so a drain may not follow those resources.
    """
    drained = [
        name for name in before if state_without_setting(record, name) is EligibilityState.DRAINED
    ]
    if not drained:
        return {}
    free = {name: system for name, system in after.items() if name not in drained}
    return sources(resources_by_system(before), resources_by_system(free), drained)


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
