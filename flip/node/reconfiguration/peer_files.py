"""What gossip says about the peers' files before the first revision, when TCP may not work."""

from __future__ import annotations

from flip.cluster.membership.service import Membership
from flip.cluster.wire.files import file_report
from flip.cluster.wire.messages import Record


def not_restarted(membership: Membership, running: str, pending: str) -> list[str]:
    """Return the peers that run the previous file, and have not restarted with the pending one.

    There are none if a peer already runs the pending file, or reports no file because it runs a
    revision. Waiting would then only prolong a mismatch.
    """
    roster = membership.roster
    reachable = membership.quorum_tracker.reachable
    waiting = []
    for id in roster.others:
        if not roster.present(id) or reachable.get(id) is False:
            continue
        report = file_report(roster[id].record)
        if report is None or report.running == pending:
            return []
        if report.running == running and report.pending != pending:
            waiting.append(id)
    return waiting


def vouches_for(record: Record, fingerprint: str, new_digest: bytes | None) -> bool:
    """Return whether a peer's gossiped eligibility also holds under a file.

    A peer that runs a revision gossips only the digest. That omits hooks, units, fences and
    interfaces, but shows that it already serves the file's placement, whatever this node activates.

    :param new_digest: the file's configuration digest; None if it is also the active one.
    """
    report = file_report(record)
    if report is None:
        return record.config_digest == new_digest
    return report.running == fingerprint or (report.approved and report.pending == fingerprint)
