"""The text in which commands report the moves and releases that a change causes."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from flip.base.abbreviation import few
from flip.config import System
from flip.reconciler.local.acquisitions import appended_units

OUTCOMES = {
    "reacquired": "then acquired there again",
    "moved": "then served elsewhere",
    "unserved": "then served by no node",
    "removed": "no longer configured",
}


def move_lines(moves: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return a line for each system and direction in the `moves` of a review."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for move in moves:
        direction = f"from {move['source'] or '(none)'} to {move['target'] or '(none)'}"
        grouped.setdefault((move["system"], direction), []).append(move["datum"])
    return [f"{name}: {few(data, 5)} ({len(data)}): {way}" for (name, way), data in grouped.items()]


def release_lines(releases: Iterable[Mapping[str, Any]]) -> list[str]:
    """Return lines that name every resource in the `releases` of a review."""
    grouped: dict[tuple[str, str], list[str]] = {}
    for release in releases:
        verb = "released" if release["certain"] else "possibly released"
        effect = f"{verb} on {release['node']}, {OUTCOMES.get(release['then'], release['then'])}"
        grouped.setdefault((release["system"], effect), []).extend(release["members"])
    return [
        f"{name}: {effect}: {', '.join(members)}" for (name, effect), members in grouped.items()
    ]


def unit_change_line(before: System, after: System) -> str | None:
    """Say which units the owner starts and stops because their list changes, if it does."""
    if not before.units or before.units == after.units or before.disabled or after.disabled:
        return None
    if appended := appended_units(before.units, after.units):
        return (
            f"{after.name}: the owner starts only {few(appended)}, and restarts no unit; if it is"
            " paused, it waits for 'flip resume'"
        )
    return (
        f"{after.name}: the owner first stops {few(before.units)}, so clients are interrupted;"
        " only appending to units avoids that"
    )
