"""The problems of peers that this node's health does not show, from their records and notices."""

from __future__ import annotations

from collections.abc import Iterator, Set

from flip.base.alarms import AlarmCode
from flip.base.durations import PLANNED_WORK
from flip.base.raised_alarm import Alarm, Code, parse_code
from flip.cluster.wire.eligibility import ExclusionCause, exclusion_cause
from flip.config import Config
from flip.monitoring.alerts.alert_problem import (
    DOUBTFUL,
    PROMPT,
    AlertProblem,
    Key,
    absence,
    outage,
    service_failure,
    unwritable_state,
)
from flip.monitoring.alerts.peers import AlertPeers

# The causes for which a peer's record shows that its service, link or hook has failed.
FAILED_CAUSES = (
    ExclusionCause.CHECK,
    ExclusionCause.LINK,
    ExclusionCause.VANISHING,
    ExclusionCause.ALIVE_FAILED,
)


def failed_services(config: Config, peers: AlertPeers, own: Set[Key]) -> Iterator[AlertProblem]:
    """Yield each failure that keeps a peer from serving a system.

    :param own: the problems that this node has found by itself.
    """
    for id, record in peers.records.items():
        for system in record.ineligible:
            cause = exclusion_cause(record, system)
            is_enabled = system in config.systems and not config.is_disabled(system)
            if cause not in FAILED_CAUSES or not is_enabled:
                continue
            message = f"{system}: {cause.message} on {id}"
            action = f"See 'flip status' on {id}"
            yield AlertProblem(
                Alarm(AlarmCode.NOT_ELIGIBLE, message, system, action, nodes=(id,), origin=id),
                service_failure(id, system),
                _failure_patience(peers, id),
                is_symptom=outage(system) in own,
                node=id,
            )


def _failure_patience(peers: AlertPeers, id: str) -> float | None:
    """Return how soon a peer's failed service is news. Only that peer knows if it is planned."""
    if peers.reports_itself(id):
        return None
    notice = peers.notices.get(id)
    if notice is not None and (notice.undelivered or notice.severity):
        return PROMPT  # the peer takes it for news, but its report may not have arrived
    return PLANNED_WORK


def failed_deliveries(peers: AlertPeers) -> Iterator[AlertProblem]:
    """Yield each peer's failure to deliver."""
    for id, notice in peers.notices.items():
        if notice.failing:
            alarm = _from_notice(AlarmCode.ALERT_FAILED, f"{id} cannot deliver alerts", id)
            yield AlertProblem(alarm, Key(AlarmCode.ALERT_FAILED, id), DOUBTFUL, node=id)


def unwritable_states(peers: AlertPeers) -> Iterator[AlertProblem]:
    """Yield each peer's failure to store its reports, which it would repeat at each start."""
    for id, notice in peers.notices.items():
        if notice.is_forgetful:
            message = f"{id} cannot write its state database"
            alarm = _from_notice(AlarmCode.STATE_UNWRITABLE, message, id)
            yield AlertProblem(alarm, unwritable_state(id), DOUBTFUL, node=id)


def hearsay(peers: AlertPeers, own: Set[Key]) -> Iterator[AlertProblem]:
    """Yield the problems that peers cannot report, unless this node sees them too.

    :param own: the problems that this node has found by itself.
    """
    codes = {key.code for key in own}
    shared_codes = {code for code in codes if code.traits.is_cluster_wide or code.traits.is_cause}
    for id, notice in peers.notices.items():
        if not notice.undelivered:
            continue
        record = peers.records[id]
        causes = {exclusion_cause(record, system) for system in record.ineligible}
        for named, is_critical in notice.undelivered:
            code = parse_code(named)
            if code is AlarmCode.NOT_ELIGIBLE and not causes.isdisjoint(FAILED_CAUSES):
                continue  # `failed_services` has the details
            message = f"{id} has the problem '{code}', and cannot report it itself"
            key = Key(code, id, is_critical)
            if code not in shared_codes and key != absence(id):
                yield AlertProblem(_from_notice(code, message, id), key, node=id, is_hearsay=True)


def _from_notice(code: Code, message: str, id: str) -> Alarm:
    return Alarm(code, message, action=f"Run 'flip health' on {id}", nodes=(id,), origin=id)
