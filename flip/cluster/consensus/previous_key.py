"""Decides when the key before a rotation is revoked, and raises an alarm until then.

The *previous key* is a revision's `old_key`. Its revocation must lock no server out, now or at the
next start. Each node therefore gossips whether it still needs that key, and a server that has not
said so for the latest revision counts as needing it.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.abbreviation import NAMED, few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import Alarm
from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.revision import Revision
from flip.cluster.wire.files import KeyNeed
from flip.config.sections.key_file import listed

_REASONS = {
    KeyNeed.NONE: None,
    KeyNeed.IN_FILE: "its file has that key",
    KeyNeed.UNUSABLE_FILE: "its file cannot be used",
    KeyNeed.NO_LASTING_STATE: "no lasting state",
}
_UNLIST = "Remove it from that list, or run 'flip key --drop'"


def is_revocable(revision: Revision, acceptor_set: AcceptorSet) -> bool:
    """Return whether a revision has a previous key that is replaced, and that no server needs."""
    is_replaced = bool(revision.old_key) and revision.sealing and not _is_listed(revision)
    return is_replaced and not _dependents(revision, acceptor_set)


def alarms(revision: Revision | None, acceptor_set: AcceptorSet) -> Iterator[Alarm]:
    """Yield an alarm while a previous key is accepted."""
    if revision is None or not revision.old_key:
        return
    message = "a previous key is still accepted"
    dependents = _dependents(revision, acceptor_set)
    groups = [f"{few(ids, NAMED)} ({reason})" for reason, ids in dependents.items()]
    if groups:
        message += f", and these servers may need it: {'; '.join(groups)}"
    if _is_listed(revision):
        message += ". The cluster's list of keys has it"
        yield Alarm(AlarmCode.PREVIOUS_KEY_ACCEPTED, message, action=_UNLIST)
    else:
        yield Alarm(AlarmCode.PREVIOUS_KEY_ACCEPTED, message)


def _is_listed(revision: Revision) -> bool:
    """Return whether the operator has asked to keep the previous key, in a list of keys."""
    return revision.old_key in listed(revision.file["key"])


def _dependents(revision: Revision, acceptor_set: AcceptorSet) -> dict[str, list[str]]:
    """Return the servers that may need the previous key, by the reason."""
    dependents: dict[str, list[str]] = {}
    for id in revision.wanted | revision.leaving:
        if reason := _reason(id, revision, acceptor_set):
            dependents.setdefault(reason, []).append(id)
    return dependents


def _reason(id: str, revision: Revision, acceptor_set: AcceptorSet) -> str | None:
    """Return why a server may need the previous key, or None if it does not."""
    if not acceptor_set.present(id):
        return "absent" if id in revision.members or id in revision.lost else "only invited"
    if not acceptor_set.has_applied(id, revision.number):
        return "behind the cluster"
    report = acceptor_set.key_report(id)
    if report is None or report.revision != revision.number:
        return "no report yet, or flip 0.5.0"
    return _REASONS[report.need]
