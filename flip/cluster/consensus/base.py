"""The base of a reload: the cluster-wide settings of the file as this node last accepted it.

A reload commits only the differences between the file and its *base*: the last version of the file
whose edits the cluster is known to have. This module decides which base stays valid when a revision
arrives, and detects revisions that have diverged: neither descends from the other, as after a
forced reconfiguration on one side of a partition.

A file without a "cluster" setting is the minimal one with which an invited node joins; it has no
edits.
"""

from __future__ import annotations

import msgspec

from flip.base.abbreviation import few
from flip.cluster.consensus.acceptor_store import AcceptorState
from flip.cluster.consensus.revision import (
    REMEMBERED,
    Revision,
    Values,
    decode,
    digest,
    file_digest,
)
from flip.config.changes.canonical import equivalent
from flip.config.changes.rules import differences
from flip.config.changes.withdrawn import given_up
from flip.config.sections.key_file import listed

LISTED = 10  # changes in a report


def has_diverged(replaced: bytes, document: bytes) -> bool:
    """Return whether `document` is known not to descend from the revision that it replaces."""
    if not replaced:
        return False
    ancestors = decode(document).earlier
    if digest(replaced) in ancestors:
        return False
    # A revision lists only its latest ancestors, so a much older one is not in the list either.
    lists_all_ancestors = len(ancestors) < REMEMBERED
    if lists_all_ancestors:
        return True
    # If the list reaches back to a common ancestor, it would have included `replaced` too. For
    # example, a list of the revisions 50 to 149 that has the other's 60 but not its 70 proves it.
    return not {*ancestors}.isdisjoint(decode(replaced).earlier)


def describe_divergence(replaced: bytes, document: bytes) -> str:
    """Describe what a node loses by adopting a revision that has diverged from its own."""
    old = decode(replaced)
    new = decode(document)
    changes = few(differences(new.file, old.file), LISTED) or "none"
    return (
        f"this node's revision {old.number} had diverged from the cluster's revision {new.number}"
        f" and was discarded. Its differences from that revision: {changes}"
    )


def base_of(state: AcceptorState) -> Values | None:
    """Return the stored base, or None if it is unknown."""
    return msgspec.json.decode(state.base, type=dict) if state.base else None


def with_saved_key(earlier: Values, file: Values, state: AcceptorState) -> Values:
    """Return an earlier version of a file, with the file's key if that change is no edit.

    It is none if the file has only followed a rotation, and the cluster has rotated again since.
    The file is then behind the cluster. A return to an older key does remain an edit.
    """
    if not state.number or "key" not in earlier:
        return earlier
    revision = decode(state.document)
    former_keys = [*revision.revoked, revision.old_key]  # oldest first
    before = listed(earlier["key"])[0]
    now = listed(file["key"])[0]
    has_followed = before in former_keys and now in former_keys[former_keys.index(before) + 1 :]
    return {**earlier, "key": file["key"]} if has_followed else earlier


def base_for(file: Values, state: AcceptorState) -> Values | None:
    """Return the settings from which the edits of a file count; None if the base is unknown."""
    base = base_of(state)
    return None if base is None else with_saved_key(base, file, state)


def reflected(state: AcceptorState, file: Values) -> int:
    """Return the `AcceptorState.base_revision` for a file that replaces the base.

    That is the latest revision of which the file is known to be aware. Say that revision 5 changes
    a value from A to B, and revision 6 back to A. If the file with B reaches this node only now, it
    reflects 5 and not 6, so a reload can tell that the cluster has given up B since.
    """
    base = base_of(state)
    if not state.number or base is None or "cluster" not in base:
        return state.number
    withdrawn = decode(state.document).withdrawn  # the revision that last gave up each value
    # The revisions in which the cluster gave up the values that the file gives up as well.
    contained = [withdrawn.get(value, 0) for value in given_up(base, file)]
    return max([state.base_revision, *contained])


def withdrawn_since_base(state: AcceptorState) -> dict[str, int]:
    """Return the values that the cluster has given up since the base; see `Revision.withdrawn`."""
    withdrawn = decode(state.document).withdrawn if state.number else {}
    return {value: number for value, number in withdrawn.items() if number > state.base_revision}


def undone_by_commands(state: AcceptorState) -> dict[str, int]:
    """Return those of `withdrawn_since_base` that a reload must not bring back.

    What one file has given up, a later one may restore: it is the next deployment, or will be
    followed by its own rollback.
    """
    reloads = {*decode(state.document).reloads} if state.number else ()
    withdrawn = withdrawn_since_base(state)
    return {value: number for value, number in withdrawn.items() if number not in reloads}


def carried_over(state: AcceptorState, document: bytes) -> bytes:
    """Return the base that remains valid when `document` replaces the committed revision.

    A base implies that the cluster has committed its edits. That is not true of the file with which
    a node started after losing its state, nor of edits that a divergence has discarded.
    The result is then empty. `state` must be from before `document` is stored, which clears its
    `proposal` and `founders`.
    """
    if state.number and not has_diverged(state.document, document):
        return state.base
    base = base_of(state)
    if base is None:
        return b""
    revision = decode(document)
    if state.number:  # the revisions have diverged; the winner must have had this very file
        is_valid = file_digest(base) in revision.files
    else:
        is_valid = _survives_first_revision(state, base, revision)
    return state.base if is_valid else b""


def _survives_first_revision(state: AcceptorState, base: Values, revision: Revision) -> bool:
    """Return whether a node without a revision has voted for its base, or run it as a founder.

    Nodes may spell the same settings differently, which only `equivalent` sees through. A revision
    has only the digests of earlier files.
    """
    if "cluster" not in base:
        return False
    if state.proposal and equivalent(base, decode(state.proposal).file):
        return True
    if not state.founders:
        return False
    # A founder may have been away when a majority committed the first revision.
    return file_digest(base) in revision.files or equivalent(base, revision.file)


def legacy_base(state: AcceptorState, file: Values) -> Values | None:
    """Return the base of which an earlier flip version stored only a digest, if it is found."""
    stored = (decode(document).file for document in (state.document, state.former) if document)
    return next(
        (candidate for candidate in (file, *stored) if file_digest(candidate) == state.own_file),
        None,
    )
