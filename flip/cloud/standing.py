"""Whether a node that cannot use a cloud's API is eligible, as a pure function."""

from __future__ import annotations

from collections.abc import Sequence

from flip.cluster.wire.eligibility import EligibilityState, ExclusionCause


def cloud_exclusion(
    answers: Sequence[bool | None],
    best_peer: EligibilityState,
    *,
    holds: bool,
    is_ready: bool,
) -> ExclusionCause | None:
    """Return what excludes such a node from a system, if anything.

    The cloud keeps routing while its API is down. So the node to which it routes stays eligible,
    and so does one to which it may route, unless a peer could do better.

    :param answers: `CloudRoute.answer` for each of the system's addresses; None also for one that
        the node could assign.
    :param best_peer: see `CloudPeers.best_state`.
    :param is_ready: whether the node knows the state of its peers.
    """
    if all(answers):
        return None
    if all(answer is False for answer in answers) or best_peer <= EligibilityState.DRAINED:
        return ExclusionCause.CLOUD
    is_undecided = best_peer is EligibilityState.UNKNOWN or not is_ready
    return ExclusionCause.UNCHECKED if is_undecided and not holds else None
