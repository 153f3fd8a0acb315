"""Predicts the owners after some nodes fail, from the present state of the cluster; pure.

A failure is previewed as a change that keeps the configuration and has fewer nodes present.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple, TypedDict

from flip.allocation import Plan
from flip.cluster.membership.quorum import can_vote_down, has_quorum
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    EligibilityState,
    eligibility_state,
    exclusion_cause,
    penalties,
)
from flip.cluster.wire.messages import Record
from flip.config import System
from flip.node.reconfiguration.assumptions import forecast_of
from flip.node.reconfiguration.effects import Proposal, is_held_without_quorum
from flip.node.reconfiguration.predicted_placement import PredictedPlacement, predict_placement

NO_QUORUM = "there would be no quorum"
DEMOTED = "a failing check gives it a penalty"


class LastResort(NamedTuple):
    """A node that holds data points of a system only because no better node is left."""

    system: str
    id: str
    data: list[str]
    reason: str


class FailureOutcome(TypedDict):
    """The state in which the cluster comes to rest without some nodes.

    :ivar unserved: by system and data point, why no node would serve it.
    :ivar uncertain: the systems whose owners depend on timing, a silent node or a failed hook.
    """

    owners: Plan
    unserved: dict[str, dict[str, str]]
    uncertain: list[str]
    last_resorts: list[LastResort]


def preview_failures(
    cluster: Proposal,
    scenarios: Iterable[Collection[str]],
    *,
    witnessed: Collection[str],
    confirmed: int,
) -> Iterator[FailureOutcome]:
    """Yield the outcome of each scenario, which starts from the outcome of the previous one.

    :param cluster: a proposal that changes nothing.
    :param scenarios: the nodes that fail in each.
    :param witnessed: the nodes that reach their witness.
    :param confirmed: the number of members that an operator has confirmed down.
    """
    config = cluster.before
    forecasts = {id: forecast_of(cluster, id) for id in cluster.present}
    for failed in scenarios:
        survivors = [id for id in cluster.present if id not in failed]
        witness = any(id in witnessed for id in survivors)
        reached = len(survivors) + confirmed
        can_act = has_quorum(config, reached, witnessed=witness, confirmed=confirmed)
        if len(survivors) < len(cluster.present):  # a takeover needs a failure verdict too
            can_act = can_act and can_vote_down(config, len(survivors), witnessed=witness)
        cluster = cluster._replace(present=survivors)
        placements = {
            name: predict_placement(cluster, forecasts, name)
            if can_act or system.disabled
            else _without_quorum(cluster, system)
            for name, system in config.systems.items()
        }
        yield FailureOutcome(
            owners={name: placed.by_owner for name, placed in placements.items()},
            unserved={name: dict(placed.unserved) for name, placed in placements.items()},
            uncertain=[name for name, placed in placements.items() if not placed.certain],
            last_resorts=[
                last_resort
                for name, placed in placements.items()
                for last_resort in _last_resorts(cluster, name, placed)
            ],
        )
        held = {
            (name, datum): dict.fromkeys(owners, Phase.HELD)
            for name, placed in placements.items()
            for datum, owners in placed.owners.items()
        }
        cluster = cluster._replace(held=held)


def _last_resorts(cluster: Proposal, name: str, placed: PredictedPlacement) -> Iterator[LastResort]:
    """Yield the owners of the data points that have no healthy, undrained owner."""
    reasons = {id: _impairment(cluster.records.get(id), name) for id in placed.by_owner}
    data_by_owner: dict[str, list[str]] = {}
    for datum, owners in placed.owners.items():
        if all(reasons[id] for id in owners):
            for id in owners:
                data_by_owner.setdefault(id, []).append(datum)
    for id, data in data_by_owner.items():
        yield LastResort(name, id, data, reasons[id])


def _impairment(record: Record | None, system: str) -> str:
    """Return why a node ranks behind healthy, undrained ones; empty if it does not."""
    if record is not None and eligibility_state(record, system) >= EligibilityState.DRAINED:
        return exclusion_cause(record, system).message
    return DEMOTED if penalties(record).get(system) else ""


def _without_quorum(cluster: Proposal, system: System) -> PredictedPlacement:
    """Return what the surviving owners keep while no node may acquire anything (R1)."""
    owners = {}
    if is_held_without_quorum(cluster, system):
        for datum in system.data:
            holders = cluster.holders(system.name, datum)
            owners[datum] = tuple(id for id in holders if id in cluster.present)
    unserved = {datum: NO_QUORUM for datum in system.data if not owners.get(datum)}
    return PredictedPlacement(owners, transient_moves=frozenset(), certain=True, unserved=unserved)
