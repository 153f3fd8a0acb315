"""Translates between the entries of a ledger and the marks that nodes advertise.

Hundreds of systems can fail together, and a record has room for only a few marks. A *family*, the
problems that differ only in their subject, can therefore share one. A peer understands that mark
only if it has the same family; otherwise it sends a duplicate.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from flip.cluster.wire.alerts import Mark, pack_marks, problem_tag
from flip.monitoring.alerts.alert_problem import Key
from flip.monitoring.alerts.ledger import AlertLedger

MOST_MARKS = 16  # per destination


def own_marks(ledger: AlertLedger, node: str, now: float) -> bytes:
    """Return the encoded marks for what `node` has reported."""
    marked = defaultdict[Mark, list[Key]](list)
    for key, entry in ledger.entries.items():
        mark = entry.mark(now)
        if mark is None:
            continue
        if not key.is_local:
            marked[mark].append(key)
        elif key.is_critical:  # peers may see it too, as a problem of this node
            marked[mark].append(Key(key.code, node, is_critical=True))
    families = [(family, mark) for mark, keys in marked.items() for family in _families(keys)]
    spare = MOST_MARKS - len(families)
    marks: list[tuple[int, Mark]] = []
    for family, mark in sorted(families, key=lambda marked_family: len(marked_family[0])):
        if len(family) - 1 <= spare:
            spare -= len(family) - 1
            marks += ((_tag([key]), mark) for key in family)
        else:
            marks.append((_tag(family), mark))
    return pack_marks(sorted(marks[:MOST_MARKS]))


def peer_marks(
    ledger: AlertLedger, marks: Iterable[tuple[int, Mark]]
) -> dict[Key, frozenset[Mark]]:
    """Return those of the peers' marks that concern a ledger, by key."""
    by_tag = defaultdict[int, set[Mark]](set)
    for tag, mark in marks:
        by_tag[tag].add(mark)
    if not by_tag:
        return {}
    by_key = defaultdict[Key, frozenset[Mark]](frozenset)
    for keys in _candidates(ledger):
        if found := by_tag.get(_tag(keys)):
            for key in keys:
                by_key[key] |= found
    return by_key


def _candidates(ledger: AlertLedger) -> Iterator[list[Key]]:
    """Yield each set of keys that one mark of a peer may stand for."""
    shared = {key: entry for key, entry in ledger.entries.items() if not key.is_local}
    summaries = {entry.problem.summed_up_by for entry in ledger.entries.values()}
    yield from ([key] for key in (*shared, *summaries) if key is not None)
    unsettled = [key for key, entry in shared.items() if entry.is_open or entry.owed is not None]
    yield from _families(key for key, entry in shared.items() if entry.is_present)
    yield from _families(key for key in unsettled if not shared[key].is_present)
    yield from _families(unsettled)


def _families(keys: Iterable[Key]) -> Iterable[list[Key]]:
    families = defaultdict[tuple[str, bool], list[Key]](list)
    for key in keys:
        families[key.code, key.is_critical].append(key)
    return families.values()


def _tag(family: list[Key]) -> int:
    first = family[0]
    return problem_tag(first.code, (key.subject for key in family), is_critical=first.is_critical)
