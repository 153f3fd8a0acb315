"""The one line that sums up a node's status."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from flip.base.abbreviation import NAMED, few
from flip.base.plurals import all_of, portion
from flip.base.raised_alarm import with_remedy
from flip.monitoring.assessment.status_queries import online_count
from flip.monitoring.assessment.status_types import (
    DataStatus,
    NodeStatus,
    TroubleFields,
)


def headline(status: NodeStatus) -> str:
    """Return the most severe of a status's `troubles` and its remedy, or else "healthy"."""
    troubles = status["troubles"]
    return trouble_line(troubles[0]) if troubles else healthy_summary(status)


def trouble_line(trouble: TroubleFields) -> str:
    """Return a problem's message, its remedy, and the code to look up."""
    return f"{with_remedy(trouble['text'], trouble['cure'])} [{trouble['code']}]"


def healthy_summary(status: NodeStatus) -> str:
    """Return how many nodes are online and how much is served, with reminders of planned work."""
    systems = status["data"]
    data = [system for system in systems.values() if not system["disabled"]]
    points = sum(system["points"] for system in data)
    served = f", {all_of(points, 'data point')} served" if points else ""
    if moving := sum(len(system["moving"]) for system in data):
        rest = ", the rest served" if moving < points else ""
        served = f", {portion(moving, points, 'data point')} in a planned move{rest}"
    nodes = portion(online_count(status), len(status["members"]), "node")
    drained = [
        id
        for id, member in status["members"].items()
        if any(system["standing"] == "drained" for system in member["systems"].values())
    ]
    reminder = f"; {describe_drained(drained)}" if drained else ""
    reminder += _disabled_reminder(systems) + check_reminder(status)
    return f"healthy: {nodes} online{served}{reminder}"


def check_reminder(status: NodeStatus) -> str:
    """Return a suffix that names the failing checks, which are a problem only on their own node."""
    failing = [
        (id, name)
        for id, member in status["members"].items()
        for name, system in member["systems"].items()
        if system["check_failing"]
    ]
    if not failing:
        return ""
    nodes = few(sorted({id for id, _ in failing}), NAMED)
    systems = few(sorted({name for _, name in failing}), NAMED)
    return f"; a check of {systems} fails on {nodes}"


def _disabled_reminder(systems: Mapping[str, DataStatus]) -> str:
    disabled = [name for name, system in systems.items() if system["disabled"]]
    if not disabled:
        return ""
    nodes = sorted({id for name in disabled for id in systems[name]["stopping"]})
    rest = f", and still stopping on {few(nodes, NAMED)}" if nodes else ""
    return f"; {describe_disabled(disabled)}{rest}"


def describe_disabled(systems: Sequence[str]) -> str:
    """Return "a is disabled", or "a, b are disabled"."""
    verb = "is" if len(systems) == 1 else "are"
    return f"{few(sorted(systems), NAMED)} {verb} disabled"


def describe_drained(ids: Sequence[str]) -> str:
    """Return "a is drained", or "a, b are drained"."""
    verb = "is" if len(ids) == 1 else "are"
    return f"{few(sorted(ids), NAMED)} {verb} drained"
