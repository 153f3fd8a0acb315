"""The text in which commands report the releases that a change causes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

OUTCOMES = {
    "reacquired": "then acquired there again",
    "moved": "then served elsewhere",
    "unserved": "then served by no node",
    "removed": "no longer configured",
}


def release_lines(releases: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return lines that name every resource in the `releases` of a review."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for one in releases:
        verb = "released" if one["certain"] else "possibly released"
        what = f"{verb} on {one['node']}, {OUTCOMES.get(one['then'], one['then'])}"
        grouped.setdefault((one["system"], what), []).extend(one["members"])
    return [f"{name}: {what}: {', '.join(members)}" for (name, what), members in grouped.items()]
