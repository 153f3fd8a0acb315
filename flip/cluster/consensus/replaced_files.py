"""Recognizes the files that ``flip config --save`` has replaced.

A save makes the new file the base of a reload. If a tool then restores the former file, the lack of
the saved changes looks like an edit. A node therefore marks that file, by storing the fingerprint
of its cluster-wide settings. The mark omits the key, because a key file is not restored along with
the file, unless the key is all that the save has changed.
"""

from __future__ import annotations

from flip.cluster.consensus.revision import Values, fingerprint
from flip.config.changes.canonical import equivalent

Marks = tuple[str, ...]  # oldest first

MOST = 100  # marks that a node stores


def marks_for_save(file: Values | None, base: Values | None, saved: Values) -> Marks:
    """Return the marks of the file that a save replaces, with and without its uncommitted edits.

    :param file: None if it is invalid.
    :param base: None if it is unknown.
    """
    if base is not None and equivalent(base, saved):
        return ()  # the save only drops edits, so there is no change to undo
    marks = []
    for former in (base, file):
        if former is None or "cluster" not in former or equivalent(former, saved):
            continue
        keyless = _keyless_fingerprint(former)
        differs_only_in_key = keyless == _keyless_fingerprint(saved)
        marks.append(fingerprint(former) if differs_only_in_key else keyless)
    return tuple(marks)


def extended(marks: Marks, new: Marks) -> Marks:
    """Add marks, up to `MOST`. The oldest always stays, because it is likely that of a template."""
    unique = tuple(dict.fromkeys((*marks, *new)))
    return unique if len(unique) <= MOST else (unique[0], *unique[1 - MOST :])


def without_file(marks: Marks, file: Values) -> Marks:
    """Return the marks that do not match the cluster-wide settings of a valid file."""
    if not marks:
        return ()
    matching = fingerprint(file), _keyless_fingerprint(file)
    return tuple(mark for mark in marks if mark not in matching)


def was_replaced(marks: Marks, file: Values) -> bool:
    """Return whether a mark matches the cluster-wide settings of a valid file."""
    return without_file(marks, file) != marks


def _keyless_fingerprint(file: Values) -> str:
    return fingerprint({name: value for name, value in file.items() if name != "key"})
