"""Merges an edit with the changes that were committed since its base, and asks about conflicts."""

from __future__ import annotations

import sys
from collections.abc import Iterator

from flip.base.escaping import escape_line
from flip.cli.changes.editing.terminal import choose
from flip.config.changes.canonical import Values, by_name
from flip.config.changes.merge import MergeConflict, merge

QUESTION = "For these settings, [k]eep the cluster's values, [o]verwrite them, or [q]uit? [k/o/Q]"


def merge_or_ask(base: Values, edited: Values, committed: Values) -> Values | None:
    """Return `committed` with the edits; None if the user leaves a conflict undecided."""
    merged = merge(base, edited, committed)
    conflicts = [*merged.conflicts, *_order_conflicts(base, edited, committed)]
    if not conflicts:
        return merged.file
    print("flip edit: your edit conflicts with that change:", file=sys.stderr)
    for conflict in conflicts:
        print(f"  {escape_line(str(conflict))}", file=sys.stderr)
    match choose(QUESTION, ("keep", "overwrite", "quit"), default="quit"):
        case "keep":
            return merge(base, committed, edited).file  # the second argument wins
        case "overwrite":
            return merged.file
    return None


def _order_conflicts(base: Values, edited: Values, committed: Values) -> Iterator[MergeConflict]:
    """Yield the data that both sides have reordered differently, where `merge` just picks one."""
    versions = [file["cluster"].get("system", {}) for file in (base, edited, committed)]
    for name in versions[0]:
        lists = [by_name(systems.get(name, {}).get("data", [])) for systems in versions]
        common = set(lists[0]).intersection(*lists)
        former, ours, theirs = ([id for id in data if id in common] for data in lists)
        if ours != theirs and former not in (ours, theirs):
            yield MergeConflict(("cluster", "system", name, "data"), ours, theirs)
