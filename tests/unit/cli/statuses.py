"""The status of a healthy node, which tests modify."""

from typing import Any

from flip.base.alarms import Severity
from flip.base.raised_alarm import Alarm
from flip.monitoring.assessment.alarm_fields import add_health
from flip.monitoring.assessment.problems import Health


def claimed(*held: str) -> dict[str, Any]:
    """Return a healthy member's entry for a system."""
    return {
        "eligible": True,
        "standing": "fit",
        "penalty": 0,
        "check_failing": False,
        "role": None,
        "held": [*held],
        "claims": dict.fromkeys(held, "held"),
    }


def served(points: int) -> dict[str, Any]:
    """Return the entry of `data` for a system that lacks nothing."""
    return {
        "points": points,
        "unserved": [],
        "twice": [],
        "unreleased": {},
        "moving": [],
        "incomplete": {},
        "hindered": {},
        "blocked": {},
        "starting": {},
        "failing": {},
        "shortages": [],
        "behind_barrier": [],
        "disabled": False,
        "stopping": {},
        "doubtful": {},
        "doubt": "",
        "unrouted": {},
        "failed_stops": {},
        "stop_remedy": "",
    }


def failing_check(**fields: Any) -> dict[str, Any]:
    """Return an entry of a system's `checks`."""
    return {
        "fit": False,
        "for": 9.0,
        "successes": 0,
        "failures": 2,
        "reason": "refused",
        "name": "",
        "kind": "tcp",
        "penalty": 0,
        "timeout_penalty": None,
        "role": False,
        "silent": False,
        "changes_in": None,
        **fields,
    }


def assessed(status: Any, *alarms: Alarm) -> Any:
    """Return a status with the problems that a node with these facts and alarms would list."""
    status = status.copy()
    add_health(status, Health.of(status, alarms, risks=()))
    return status


def worst_severity(status: Any) -> Severity:
    """Return the highest severity among the problems of a status."""
    severities = (Severity[problem["severity"].upper()] for problem in status["troubles"])
    return max(severities, default=Severity.OK)


# The status of flip1 in the example cluster while flip2 does not respond.
MEMBER = {
    "state": "alive",
    "status": "active",
    "incarnation": 1732399999123,
    "votes": [],
    "reachable": True,
    "unreached": None,
    "last_ack": 0.31,
    "address": "127.0.0.1:2200",
    "sync": {"last": 12.0, "error": None},
    "config": "same",
    "revision": 0,
    "claims_known": True,
    "paused": False,
    "systems": {},
}


STATUS: dict[str, Any] = {
    "id": "flip1",
    "incarnation": 1732399999123,
    "boot": "9f3ab2c4d5e6f708",
    "adopted": False,
    "drained": False,
    "version": "0.5.0",
    "status": "active",
    "awaited": [],
    "in_touch": True,
    "settled": True,
    "quorum": 2,
    "needed": 2,
    "health": 0,
    "config": {
        "path": "/etc/flip/flip.json",
        "digest": "a1b2c3d4e5f60718",
        "version": 0,
        "revision": 0,
        "notes": [],
    },
    "uptime": 11520.3,
    "witness": None,
    "members": {
        "flip1": {
            **MEMBER,
            "last_ack": None,
            "systems": {"ip": claimed("192.168.0.2")},
        },
        "flip": {
            **MEMBER,
            "systems": {"ip": claimed("192.168.0.1")},
        },
        "flip2": {
            **MEMBER,
            "state": "probably_down",
            "votes": ["flip"],
            "reachable": False,
            "unreached": 7.2,
            "last_ack": 7.2,
        },
    },
    "absent": [],
    "data": {},
    "risks": [],
    "systems": {
        "ip": {
            "type": "shard",
            "disabled": False,
            "groups": {},
            "units": [],
            "stopped_units": [],
            "wanted": ["192.168.0.2", "192.168.0.3"],
            "held": ["192.168.0.2"],
            "failed": {},
            "waiting": {},
            "ineligible": None,
            "restarting": False,
            "standing": "fit",
            "penalty": 0,
            "paused": None,
            "check": None,
            "checks": [],
            "grants": None,
            "addresses": None,
        }
    },
    "muted": [],
    "voting": {"silent": 0.0, "granted": {}},
    "guard": None,
    "alarms": [],
    "active_alarms": [],
    "journal": {"path": "/var/lib/flip/flip1/journal.sqlite", "error": None},
    "traffic": {},
    "events": [],
    "time": 1_700_000_000.0,
    "troubles": [],
    "headline": "",
}
