"""Builds the answer to `flip plan` from the state of the running cluster.

A plan is the preview of a change that changes nothing, during which some nodes fail. The hosts
examine the committed configuration, and `failure_preview.py` runs the placement on their forecasts.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred

from flip.base.alarms import AlarmCode
from flip.cluster.wire.messages import ConsensusResponse
from flip.errors import CannotAgree
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports import address_status
from flip.monitoring.reports.availability import server_view
from flip.node.reconfiguration import effects
from flip.node.reconfiguration.failure_preview import preview_failures
from flip.node.reconfiguration.peer_state import claims_of, records_of


def require_ready(parts: NodeParts) -> None:
    """Raise `CannotAgree` unless this node knows the state of the cluster."""
    if not parts.membership.has_quorum:
        raise CannotAgree(
            f"{parts.config.id} has no quorum, so nothing would move now, except among nodes"
            " that have a quorum without it."
        )
    if not parts.membership.ready:
        raise CannotAgree(f"{parts.config.id} is still starting.")


async def plan_report(
    parts: NodeParts,
    responses: Mapping[str, ConsensusResponse],
    scenarios: list[list[str]],
    in_thread: Callable[..., Deferred[Any]],
) -> dict[str, Any]:
    """Return the fields that `PlanCommand.plan` describes.

    :param responses: by node, the result of examining the committed configuration there.
    :param scenarios: lists of nodes that fail, one list after the other.
    """
    config = parts.config
    roster = parts.membership.roster
    present = [*filter(roster.present, config.servers)]
    records = records_of(roster, present)
    # A node without a forecast is judged by its gossiped state, which no change invalidates.
    answers = {id: answer for id, answer in responses.items() if answer.forecast is not None}
    held = claims_of(roster, present)
    cluster = effects.Proposal(
        before=config,
        after=config,
        final=config,
        held=held,
        present=present,
        answers=answers,
        records=records,
        vouching=present,
    )
    witnessed = [id for id in present if not server_view(parts, roster[id]).impairments.no_witness]
    outcomes = preview_failures(
        cluster, scenarios, witnessed=witnessed, confirmed=len(roster.confirmed)
    )
    alarm_codes = {alarm.code for alarm in address_status.alarms(parts)}
    return {
        "id": config.id,
        "revision": config.revision,
        "absent": [id for id in config.servers if id not in present],
        "differing": [id for id in records if records[id].config_digest != config.digest],
        "gossip_lost": AlarmCode.ADDRESS_YIELDED in alarm_codes,
        "yielded": address_status.yielded(parts),
        "outcomes": await in_thread(list, outcomes),
    }
