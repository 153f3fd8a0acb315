"""Recognizes a member that has lost its state, and may still serve what its file lacks (R4)."""

from __future__ import annotations

from flip.cluster.consensus.service import ConsensusService
from flip.config import Config


def may_hold_added_points(
    consensus: ConsensusService | None, before: Config, *, knows_holdings: bool
) -> bool:
    """Return whether a previous run may have held the data points that a change has just added.

    That applies when a node without its stored state changes from its file to the first revision
    that it learns, and that revision shows that the node was a member before.

    :param before: the configuration before the change.
    :param knows_holdings: whether the state database lists everything that the previous run held.
    """
    # The *base* is the last version of this node's file that the cluster is known to have.
    if consensus is None or consensus.has_base:
        return False
    revision = consensus.revision
    if before.revision or knows_holdings or revision is None:
        return False
    # Newcomers have had no share of the data points yet.
    earlier_members = revision.members.keys() - {*revision.newcomers}
    return before.id in earlier_members
