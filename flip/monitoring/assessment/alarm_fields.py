"""The JSON of alarms, which the status document lists in four of its fields."""

from __future__ import annotations

from flip.base.alarms import Severity
from flip.base.raised_alarm import Alarm
from flip.monitoring.assessment.headline import headline
from flip.monitoring.assessment.problems import Health
from flip.monitoring.assessment.status_types import AlarmFields, NodeStatus, TroubleFields


def add_health(status: NodeStatus, health: Health) -> None:
    """Fill in the fields of a status document that list alarms, and its headline."""
    status["risks"] = [_alarm_fields(alarm) for alarm in health.risks]
    status["alarms"] = [str(alarm) for alarm in health.alarms]
    status["active_alarms"] = [_alarm_fields(alarm) for alarm in health.alarms]
    status["troubles"] = [_trouble_fields(alarm) for alarm in health.problems]
    status["headline"] = headline(status)


def _alarm_fields(alarm: Alarm) -> AlarmFields:
    return {
        "code": str(alarm.code),
        "severity": alarm.severity.name.lower(),
        "subject": alarm.subject,
        "system": alarm.shown_system,
        "message": alarm.message,
        "remedy": alarm.remedy,
    }


def _trouble_fields(alarm: Alarm) -> TroubleFields:
    return {
        "kind": alarm.code.traits.trouble_kind,
        "severity": "critical" if alarm.severity is Severity.CRITICAL else "warning",
        "text": alarm.message,
        "cure": alarm.remedy,
        "code": str(alarm.code),
        "subject": alarm.subject,
    }
