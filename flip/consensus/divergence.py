"""Detects that a committed revision was superseded by one that does not descend from it."""

from __future__ import annotations

from flip.config.changes.rules import differences
from flip.consensus.revision import REMEMBERED, decode, digest
from flip.log import few

LISTED = 10  # changes in a report


def has_diverged(replaced: bytes, document: bytes) -> bool:
    """Return whether `document` is known not to descend from the revision that it replaces."""
    if not replaced:
        return False
    ancestors = decode(document).earlier
    if digest(replaced) in ancestors:
        return False
    # A revision lists only its latest ancestors, so a much older one is not in the list either.
    return len(ancestors) < REMEMBERED or not {*ancestors}.isdisjoint(decode(replaced).earlier)


def report(replaced: bytes, document: bytes) -> str:
    """Describe what a node loses by adopting a revision that has diverged from its own."""
    old, new = decode(replaced), decode(document)
    changes = few(differences(new.file, old.file), LISTED) or "none"
    return (
        f"this node's revision {old.number} had diverged from the cluster's revision {new.number}"
        f" and was discarded. Its differences from that revision: {changes}"
    )
