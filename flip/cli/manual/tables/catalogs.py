"""The rows for the catalogs of alarms, events and metrics."""

from __future__ import annotations

import re
from collections.abc import Iterator

from flip.base.alarms import AlarmCode
from flip.cli.manual.tables.comments import source_file
from flip.control.web.metric_catalog import Metric


def alarm_rows() -> Iterator[tuple[str, ...]]:
    """Yield the names of the columns, and a row for each alarm in the order of the codes."""
    yield "code", "severity", "event", "meaning", "action"
    comments = {
        member.name: member for member in source_file("base/alarms.py").members("AlarmCode")
    }
    for code in sorted(AlarmCode):
        comment = comments[code.name]
        event = comment.labelled.get("Event", "yes")
        action = comment.labelled.get("Action") or _action(code.remedy)
        yield f"`{code}`", code.severity.name.lower(), event, comment.text, action


def _action(remedy: str | None) -> str:
    """Return a remedy in the style of the table's cells."""
    if remedy is None:
        return "none"
    return _markdown(remedy[0].lower() + remedy[1:])


def event_rows(type_name: str, heading: str) -> Iterator[tuple[str, ...]]:
    """Yield the names of the columns, and a row for each value of `EventKind` or `MoveReason`."""
    yield heading, "meaning"
    for value in source_file("base/event_kinds.py").members(type_name):
        yield f"`{value.name}`", value.text


def metric_rows() -> Iterator[tuple[str, ...]]:
    """Yield the names of the columns, and a row for each metric."""
    yield "metric", "type", "meaning"
    for comment in source_file("control/web/metric_catalog.py").members("Metric"):
        metric = Metric[comment.name]
        labels = f"{{{','.join(metric.labels)}}}" if metric.labels else ""
        meaning = f"{_markdown(metric.help)} {comment.text}".rstrip()
        yield f"`{metric.family_name}{labels}`", metric.type, meaning


def _markdown(message: str) -> str:
    """Convert the quoted commands and settings in a message to code."""
    return re.sub(r"(?<!\w)'([^']+)'(?!\w)", r"`\1`", message)
