"""Identifies the values that a change gives up, so that a late reload cannot bring them back.

Values are those that `flip.config.changes.merge` merges: a setting, a server, a data point, the
order of a list, or the absence of any of these.

They may be secret, so only their digests are stored. Each revision records those that it has
`given_up`, and `restored` compares a reloaded file with them.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import msgspec

from flip.config.changes.canonical import Values, by_name, canonical, identical, is_name_list
from flip.config.changes.merge import ABSENT, MergeConflict
from flip.config.locations import JsonPath


class Replacement(NamedTuple):
    """A difference between two configurations, at the outermost path where one is not an object.

    :ivar digests: identify `old` at this path: one digest for each of the values that it contains.
    """

    path: JsonPath
    old: Any
    new: Any
    digests: tuple[str, ...]


def given_up(before: Values, after: Values) -> Iterator[str]:
    """Yield the digests of the values that one valid file has and the next does not."""
    for replacement in _replacements((), canonical(before), canonical(after)):
        yield from replacement.digests


def restored(
    wanted: Values, committed: Values, withdrawn: Mapping[str, int]
) -> Iterator[MergeConflict]:
    """Yield a conflict for each value that `wanted` would bring back.

    :param withdrawn: by digest, the revision that gave up a value.
    """
    # `wanted` is the old side, because the question is whether its values were given up.
    replacements = _replacements((), old=canonical(wanted), new=canonical(committed))
    for path, edited, current, digests in replacements:
        # An object with any part that was never given up is a new edit.
        if all(digest in withdrawn for digest in digests):
            yield MergeConflict(path, edited, current, max(withdrawn[digest] for digest in digests))


def withdrawn_in(path: JsonPath, value: bool, withdrawn: Mapping[str, int]) -> int:
    """Return the revision that last gave up a flag's value, or 0."""
    return withdrawn.get(_digest(path, value), 0)


def _replacements(path: JsonPath, old: Any, new: Any) -> Iterator[Replacement]:
    """Yield the differences at or below a path. Either value may be `ABSENT`."""
    if old is new or (old is not ABSENT and new is not ABSENT and identical(old, new)):
        return
    if is_name_list(path) and isinstance(old, list) and isinstance(new, list):
        old_items = by_name(old)
        new_items = by_name(new)
        yield from _reordering(path, old_items, new_items)
        yield from _replacements_by_name(path, old_items, new_items)
    elif isinstance(old, dict) and isinstance(new, dict):
        yield from _replacements_by_name(path, old, new)
    else:
        yield Replacement(path, old, new, tuple(_digests(path, old)))


def _replacements_by_name(path: JsonPath, old: Values, new: Values) -> Iterator[Replacement]:
    for name in {**old, **new}:
        yield from _replacements((*path, name), old.get(name, ABSENT), new.get(name, ABSENT))


def _reordering(path: JsonPath, old: Values, new: Values) -> Iterator[Replacement]:
    """Yield a replacement if the names that two lists share are in a different order."""
    old_order = [name for name in old if name in new]
    new_order = [name for name in new if name in old]
    if old_order != new_order:
        yield Replacement(path, old_order, new_order, (_digest(path, old_order),))


def _digests(path: JsonPath, value: Any) -> Iterator[str]:
    """Yield the digest of a value; for an object or a list of names, also those of its parts."""
    if is_name_list(path) and isinstance(value, list):
        value = by_name(value)
    if isinstance(value, dict):
        yield _digest(path, {})  # stands for the existence of the object
        for name, item in value.items():
            yield from _digests((*path, name), item)
    elif value is ABSENT:
        yield _digest(path)  # without a value, so that it differs from that of null
    else:
        yield _digest(path, value)


def _digest(*parts: object) -> str:
    return hashlib.sha256(msgspec.json.encode(parts, order="sorted")).hexdigest()[:16]
