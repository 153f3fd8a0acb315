"""The `realtime` setting: a node's real-time scheduling priority."""

from __future__ import annotations

from typing import Any

from flip.config.validation.partial import Section

USUAL = 10  # the priority for `true`: above ordinary processes, below real-time kernel threads
REALTIME: dict[str, Any] = {
    "anyOf": [{"type": "boolean"}, {"type": "integer", "minimum": 1, "maximum": 99}],
    "description": "true, false, or a priority from 1 to 99",
}


def realtime(top: Section) -> int:
    """Return the configured real-time priority, or 0 if it is disabled."""
    given = top.get("realtime", False)
    return USUAL if given is True else int(given)
