"""Three-way merge of configurations, per setting, server and data point.

`base` is the configuration on which a file was based, `ours` is the edited file, and `theirs` is
what the cluster has committed since. A value that only one side has changed takes that change. If
both have changed it differently, `ours` wins and a conflict is recorded.
"""

from __future__ import annotations

from itertools import chain
from typing import Any, NamedTuple

from flip.config.changes.canonical import Values, by_name, canonical, identical, is_name_list
from flip.config.changes.disclosure import disclosed
from flip.config.locations import JsonPath, place

ABSENT: Any = object()  # the value of a setting that is not set


class MergeConflict(NamedTuple):
    """A value that the file and the cluster have changed in different ways.

    :ivar undone: the revision that gave up the file's value, if the cluster once had it; else 0.
    """

    path: JsonPath
    edited: Any
    committed: Any
    undone: int = 0

    def __str__(self) -> str:
        undone = f" (revision {self.undone} has undone this edit)" if self.undone else ""
        if self.path == ("key",):
            return f"key: the file and the cluster have different new keys{undone}"
        edited = _shown(self.path, self.edited)
        committed = _shown(self.path, self.committed)
        return f"{place(self.path)}: {edited} in the file, {committed} in the cluster{undone}"


class Merged(NamedTuple):
    """The result of a merge.

    :ivar file: the committed configuration with the edits, which also win every conflict.
    """

    file: Values
    conflicts: tuple[MergeConflict, ...]


def merge(base: Values, edited: Values, committed: Values) -> Merged:
    """Apply the difference between `base` and `edited` to `committed`; all must be valid.

    If the result is equivalent to `committed` or to `edited`, that same object is returned.
    """
    conflicts: list[MergeConflict] = []
    ours = canonical(edited)
    theirs = canonical(committed)
    result = canonical(_merge((), canonical(base), ours, theirs, conflicts))
    if identical(result, theirs):
        return Merged(committed, tuple(conflicts))
    return Merged(edited if identical(result, ours) else result, tuple(conflicts))


def _merge(
    path: JsonPath, base: Any, ours: Any, theirs: Any, conflicts: list[MergeConflict]
) -> Any:
    """Return the merged value at a path, and append to `conflicts`. Any value may be `ABSENT`."""
    if _same(ours, base) or _same(ours, theirs):
        return theirs
    if _same(theirs, base):
        return ours
    if is_name_list(path) and all(isinstance(version, list) for version in (base, ours, theirs)):
        return _merge_lists(path, by_name(base), by_name(ours), by_name(theirs), conflicts)
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return _merge_objects(path, base if isinstance(base, dict) else {}, ours, theirs, conflicts)
    conflicts.append(MergeConflict(path, ours, theirs))
    return ours


def _merge_objects(
    path: JsonPath, base: Values, ours: Values, theirs: Values, conflicts: list[MergeConflict]
) -> dict[str, Any]:
    result = {}
    for name in dict.fromkeys(chain(theirs, ours)):
        versions = base.get(name, ABSENT), ours.get(name, ABSENT), theirs.get(name, ABSENT)
        value = _merge((*path, name), *versions, conflicts)
        if value is not ABSENT:
            result[name] = value
    return result


def _merge_lists(
    path: JsonPath, base: Values, ours: Values, theirs: Values, conflicts: list[MergeConflict]
) -> list[Any]:
    """Merge by name. The committed order is kept unless the file has changed it."""
    items = _merge_objects(path, base, ours, theirs, conflicts)
    order = _reordered([name for name in theirs if name in items], base, ours, theirs)
    # Each new item follows the item that precedes it in the file; None is the start of the list.
    following: dict[str | None, list[str]] = {}
    previous = None
    for name in ours:
        if name not in items:
            continue
        if name in theirs:
            previous = name
        else:
            following.setdefault(previous, []).append(name)
    names = list(following.get(None, ()))
    for name in order:
        names += (name, *following.get(name, ()))
    return [items[name] for name in names]


def _reordered(order: list[str], base: Values, ours: Values, theirs: Values) -> list[str]:
    """Apply the file's order to the names that all three versions have, if it has changed.

    Those names are permuted among their positions in `order`; all others stay where they are.
    """
    common = [name for name in ours if name in base and name in theirs]
    in_common = set(common)
    if common == [name for name in base if name in in_common]:
        return order
    in_file_order = iter(common)
    return [next(in_file_order) if name in in_common else name for name in order]


def _same(first: Any, second: Any) -> bool:
    return first is second or identical(first, second)


def _shown(path: JsonPath, value: Any) -> str:
    return "absent" if value is ABSENT else disclosed(path, value)
