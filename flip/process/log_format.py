"""Machine-readable log formats: JSON objects, and severity prefixes for journald."""

from __future__ import annotations

import json

from constantly import NamedConstant
from twisted.logger import LogEvent, LogLevel, eventAsText

from flip.escaping import escape_text

# Syslog severities, which journald reads from a line prefix such as "<3>".
SEVERITIES = {
    LogLevel.debug: 7,
    LogLevel.info: 6,
    LogLevel.warn: 4,
    LogLevel.error: 3,
    LogLevel.critical: 2,
}
# Fields that observers, including legacy ones, format in preference to `log_format`.
_TEXT_FIELDS = {"log_failure", "log_flattened", "log_text", "failure", "format", "message", "why"}


def as_message(event: LogEvent) -> str:
    """Format an event without its time, module and level."""
    return eventAsText(event, includeTimestamp=False, includeSystem=False)


def as_object(event: LogEvent) -> str:
    """Format an event as one line of JSON; return an empty string if it has no text."""
    text = as_message(event)
    if not text:
        return ""
    fields = {
        "time": event.get("log_time"),
        "level": level_of(event).name,
        "module": event.get("log_namespace"),
        "text": text,
    }
    return f"{json.dumps(fields)}\n"


def escaped(event: LogEvent) -> LogEvent:
    """Copy an event for an observer that formats it itself, escaping unprintable characters.

    Such characters can occur in any nested value or traceback, so an affected event is formatted
    here.
    """
    text = as_message(event)
    safe = escape_text(text)
    if safe == text:
        return dict(event)
    fields = {
        name: escape_text(value) if type(value) is str else value
        for name, value in event.items()
        if name not in _TEXT_FIELDS
    }
    return fields | {"log_format": safe.replace("{", "{{").replace("}", "}}")}


def with_severity(text: str, event: LogEvent) -> str:
    """Prefix each line with the event's severity, for journald."""
    prefix = f"<{SEVERITIES[level_of(event)]}>"
    return "".join(f"{prefix}{line}\n" for line in text.removesuffix("\n").split("\n"))


def level_of(event: LogEvent) -> NamedConstant:
    """Return an event's level, or info if it has none."""
    level: NamedConstant = event.get("log_level", LogLevel.info)
    return level if level in SEVERITIES else LogLevel.info
