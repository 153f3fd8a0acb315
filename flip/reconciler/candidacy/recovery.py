"""The wait for evidence that the resources behind a quarantine work again.

Most quarantines end only so that the node can try again. Their alarm lasts until that has
succeeded. Nothing here affects eligibility or placement.
"""

from __future__ import annotations

import msgspec
from msgspec.structs import replace

from flip.cluster.wire.eligibility import ExclusionCause
from flip.reconciler.candidacy.quarantine_states import CALM

HANDOVER = 5.0  # seconds within which a peer begins to release what this node is to retry


class AwaitedRecovery(msgspec.Struct, frozen=True, omit_defaults=True):
    """The failure of a quarantine that has ended.

    :ivar failed: the data points; empty if the quarantine began in a previous run.
    :ivar proven_at: when they count as working, if they stay served; None while they are not.
    """

    cause: ExclusionCause
    failed: frozenset[str]
    proven_at: float | None = None

    def is_proven(self, now: float) -> bool:
        """Return whether the data points have worked."""
        return self.proven_at is not None and now >= self.proven_at

    def interrupted(self) -> AwaitedRecovery:
        """Return the state after one of the data points was found not to be served."""
        return replace(self, proven_at=None)

    def served(self, now: float, *, here: bool) -> AwaitedRecovery:
        """Return the state after all data points were found served, `here` or partly by peers."""
        if self.cause is ExclusionCause.VANISHING:
            proven_at = now + CALM  # a start says nothing about a resource that disappears later
        elif here:
            proven_at = now
        else:
            proven_at = now + HANDOVER
        if self.proven_at is not None and self.proven_at <= proven_at:
            return self
        return replace(self, proven_at=proven_at)
