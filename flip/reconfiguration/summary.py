"""The text in which commands report the moves and releases that a change causes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from flip.abbreviation import few

OUTCOMES = {
    "reacquired": "then acquired there again",
    "moved": "then served elsewhere",
    "unserved": "then served by no node",
    "removed": "no longer configured",
}


def move_lines(moves: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return a line for each system and direction in the `moves` of a review."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for one in moves:
        direction = f"from {one['source'] or '(none)'} to {one['target'] or '(none)'}"
        grouped.setdefault((one["system"], direction), []).append(one["datum"])
    return [f"{name}: {few(data, 5)} ({len(data)}): {way}" for (name, way), data in grouped.items()]


def release_lines(releases: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return lines that name every resource in the `releases` of a review."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for one in releases:
        verb = "released" if one["certain"] else "possibly released"
        what = f"{verb} on {one['node']}, {OUTCOMES.get(one['then'], one['then'])}"
        grouped.setdefault((one["system"], what), []).extend(one["members"])
    return [f"{name}: {what}: {', '.join(members)}" for (name, what), members in grouped.items()]
