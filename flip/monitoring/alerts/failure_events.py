"""The events that are worth a report even if the failure has healed before a review finds it."""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.alarms import AlarmCode, Severity
from flip.base.raised_alarm import NO_REMEDY, Alarm, Code, UnlistedCode, parse_code
from flip.cluster.journal.store import Event
from flip.cluster.membership.member import Change
from flip.cluster.membership.roster import Roster
from flip.cluster.wire.alerts import decode_notice
from flip.cluster.wire.eligibility import ExclusionCause, has_failing_check
from flip.cluster.wire.impairments import fails_cloud
from flip.cluster.wire.messages import Record, Status
from flip.config import Config
from flip.monitoring.alerts.alert_problem import AlertProblem, Key, absence, outage, service_failure
from flip.monitoring.history.membership_log import is_unannounced_restart

# The reasons for a move whose cause has an event of its own, which may be much earlier.
_REPORTED_REASONS = ("down", "confirmed-down", "restarted", "check", "penalty", "double")
_CUT_OFF_REASONS = ("isolated", "lapsed", "not-ready")
_STOPPING = (Status.LEAVING, Status.LEFT)


def failures_of(event: Event, config: Config, roster: Roster) -> Iterator[AlertProblem]:
    """Yield the failures that an event shows, under the keys that a review would give them.

    They have no remedy, because they may be over. A review adds one if they are not.
    """
    failure = _named_failure(event, config)
    if failure is None or _is_move_for_cloud(event, config, roster):
        return
    yield failure
    system = failure.alarm.system
    if system is None or not failure.key.is_outage:
        return
    for id in roster.others:  # so that they need not report their part of the outage
        if roster.present(id) and has_failing_check(roster[id].record, system):
            message = f"{system}: a check or link failed on {id}"
            yield _service_failure(AlarmCode.NOT_ELIGIBLE, message, id, system)


def _is_move_for_cloud(event: Event, config: Config, roster: Roster) -> bool:
    """Return whether this node has passed a VIP on for lack of the API, which has an alarm."""
    system = config.systems.get(event.about.system or "")
    is_move = event.kind == "taken" and event.about.reason == ExclusionCause.CLOUD.reason
    return is_move and bool(system and system.cloud) and fails_cloud(roster[config.id].record)


def _named_failure(event: Event, config: Config) -> AlertProblem | None:
    about = event.about
    if about.routine:
        return None
    match event.kind:
        case "down" if about.source:
            return _absence(AlarmCode.NODE_DOWN, f"{about.source} was down", about.source)
        case "taken" if about.system and about.source:
            return _failover(event, about.system, about.source, config.id)
        case "unfit" | "demoted" if about.system:
            return _failed_check(event, about.system, config)
        case "failed" | "drift" if about.system:
            return _service_failure(UnlistedCode(event.kind), event.text, config.id, about.system)
        case "alarm" if about.system and about.code == AlarmCode.SERVICE_DOWN:
            message = f"{about.system}: the service worked on no node"
            alarm = Alarm(AlarmCode.SERVICE_DOWN, message, about.system, NO_REMEDY)
            return AlertProblem(alarm, outage(about.system))
        case "alarm" if about.system and about.code == AlarmCode.UNIT_STRAY:
            # flip may stop the unit at once, but it has run twice.
            alarm = Alarm(AlarmCode.UNIT_STRAY, event.text, about.system, NO_REMEDY)
            return AlertProblem(alarm, Key.of(alarm))
    return None


def peer_failures(change: Change) -> Iterator[AlertProblem]:
    """Yield the past failures that a change of a peer's record shows."""
    id = change.member
    if is_unannounced_restart(change):  # the event `restarted` also follows `flip restart`
        yield crash_of(id)
    if change.record_before is None or change.record is None:
        return
    for code in map(parse_code, sorted(_healed(change.record) - _healed(change.record_before))):
        message = f"{id} had the problem '{code}', and could not report it itself"
        alarm = Alarm(code, message, action=NO_REMEDY, nodes=(id,))
        yield AlertProblem(alarm, Key(code, id, is_critical=True), node=id, is_hearsay=True)


def critical_departure(change: Change) -> AlertProblem | None:
    """Return the stop of a peer that has reported a critical problem, and cannot report its end."""
    before, after = change.record_before, change.record
    if before is None or after is None or before.status in _STOPPING:
        return None
    notice = decode_notice(before.alerts)
    if after.status in _STOPPING and notice is not None and notice.severity is Severity.CRITICAL:
        message = f"{change.member} was stopped while it had a critical problem"
        return _absence(AlarmCode.NODE_STOPPED, message, change.member)
    return None


def _healed(record: Record) -> set[str]:
    notice = decode_notice(record.alerts)
    return set() if notice is None else set(notice.healed)


def crash_of(node: str) -> AlertProblem:
    """Return the failure of a node whose previous run did not end in order."""
    return _absence(AlarmCode.NODE_DOWN, f"flip on {node} crashed, or its host did", node)


def _failover(event: Event, system: str, former_owner: str, me: str) -> AlertProblem | None:
    reason = event.about.reason
    if reason in _CUT_OFF_REASONS:
        return _absence(UnlistedCode(event.kind), event.text, former_owner)
    if reason in _REPORTED_REASONS or former_owner != me:  # that node knows the details
        return None
    return _service_failure(UnlistedCode(event.kind), event.text, me, system)


def _failed_check(event: Event, system: str, config: Config) -> AlertProblem | None:
    name = event.about.subject or ""
    checks = config.systems[system].checks if system in config.systems else ()
    check = next((check for check in checks if check.name == name), None)
    if check is None:
        return None
    alarm = Alarm(AlarmCode.CHECK_FAILED, event.text, system, NO_REMEDY, check=name)
    key = Key.of(alarm) if check.penalty else service_failure(config.id, system)
    return AlertProblem(alarm, key, node=config.id)


def _absence(code: Code, message: str, node: str) -> AlertProblem:
    return AlertProblem(Alarm(code, message, action=NO_REMEDY, nodes=(node,)), absence(node))


def _service_failure(code: Code, message: str, node: str, system: str) -> AlertProblem:
    alarm = Alarm(code, message, system, NO_REMEDY, nodes=(node,))
    return AlertProblem(alarm, service_failure(node, system), node=node)
