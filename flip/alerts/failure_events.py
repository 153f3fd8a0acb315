"""The events that are worth a report even if the failure has healed before a survey finds it."""

from __future__ import annotations

from flip.alarms import AlarmCode
from flip.alerts.findings import Finding, Key, absence, outage, service_failure
from flip.config import Config
from flip.journal.journal import Event

# The reasons for a move whose cause has an event of its own, which may be much earlier.
_REPORTED_REASONS = ("down", "confirmed-down", "restarted", "check", "penalty", "double")
_CUT_OFF_REASONS = ("isolated", "lapsed", "not-ready")


def failure_of(event: Event, config: Config) -> Finding | None:
    """Return the failure that an event shows, under the key that a survey would give it."""
    about = event.about
    if about.routine:
        return None
    match event.kind:
        case "down" if about.source:
            return _failure(absence(about.source), f"{about.source} was down")
        case "taken" if about.system and about.source:
            return _failover(event, about.system, about.source, config.id)
        case "unfit" | "demoted" if about.system:
            return _failed_check(event, about.system, config)
        case "failed" | "drift" if about.system:
            return _failure(
                service_failure(config.id, about.system), event.text, event.kind, config.id
            )
        case "alarm" if about.system and about.code == AlarmCode.SERVICE_DOWN:
            message = f"{about.system}: the service worked on no node"
            return _failure(outage(about.system), message, about.code)
    return None


def crash_of(node: str) -> Finding:
    """Return the failure of a node whose previous run did not end in order."""
    return _failure(absence(node), f"flip on {node} crashed, or its host did")


def _failover(event: Event, system: str, former_owner: str, me: str) -> Finding | None:
    reason = event.about.reason
    if reason in _CUT_OFF_REASONS:
        return _failure(absence(former_owner), event.text, event.kind)
    if reason in _REPORTED_REASONS or former_owner != me:  # that node knows the details
        return None
    return _failure(service_failure(me, system), event.text, event.kind, me)


def _failed_check(event: Event, system: str, config: Config) -> Finding | None:
    name = event.about.subject or ""
    checks = config.systems[system].checks if system in config.systems else ()
    check = next((check for check in checks if check.name == name), None)
    if check is None:
        return None
    key = service_failure(config.id, system)
    if check.penalty:
        key = Key(AlarmCode.CHECK_FAILED, f"{system}/{name}" if name else system, is_local=True)
    return _failure(key, event.text, AlarmCode.CHECK_FAILED, config.id)


def _failure(key: Key, message: str, code: str | None = None, node: str | None = None) -> Finding:
    return Finding(key, code or key.code, message, node=node)
