"""The peers with which this node fails to exchange a revision that one of them lacks."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.membership.service import Membership
from flip.errors import OwnKeyRevoked, SyncFailed


class FailedTransfers:
    """Remembers a failed transfer until one succeeds, or none is needed any more.

    State exchanges prove nothing here: they can be small enough to pass an MTU black hole.
    """

    def __init__(
        self, now: Callable[[], float], membership: Membership, acceptor_set: AcceptorSet
    ) -> None:
        self._now = now
        self._membership = membership
        self._acceptor_set = acceptor_set
        self._failures: dict[str, tuple[float, str]] = {}  # time and reason of the first, by peer

    def watch(self, peer: str, transfer: Deferred[Any]) -> None:
        """Record the outcome of a transfer from or to a peer, without changing its result."""
        transfer.addBoth(self._ended, peer)

    def _ended(self, result: object, peer: str) -> object:
        if not isinstance(result, Failure) or result.check(OwnKeyRevoked):
            # A report of a revoked key has arrived intact, and has its own alarm.
            self._failures.pop(peer, None)
        elif self._is_needed(peer):
            error = result.value
            reason = error.details if isinstance(error, SyncFailed) else f"({error})"
            self._failures.setdefault(peer, (self._now(), reason))
        return result

    def prune(self) -> None:
        """Forget the failures of transfers that are no longer needed."""
        self._failures = {
            id: failure for id, failure in self._failures.items() if self._is_needed(id)
        }

    def error(self, peer: str) -> str | None:
        """Describe the failure, if the peer has responded over UDP since, and so has not died."""
        if peer not in self._failures:
            return None
        since, reason = self._failures[peer]
        if self._membership.quorum_tracker.last_any_ack.get(peer, since) <= since:
            return None
        return f"cannot transfer the committed revision {reason}"

    def _is_needed(self, peer: str) -> bool:
        """Return whether a present peer runs a different revision than the committed one."""
        acceptors = self._acceptor_set
        knows_revisions = acceptors.has_applied(peer, 0)  # true of every version that has them
        if not (acceptors.present(peer) and knows_revisions):
            return False
        return bool(acceptors.behind([peer])) or peer in acceptors.diverged()
