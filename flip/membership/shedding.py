"""The probes and votes that a node of a large cluster omits, so that an overload can end."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorTime

from flip.membership.dissemination import SMALL
from flip.membership.health import Health
from flip.membership.quorum import QuorumTracker
from flip.membership.roster import Roster

HESITATION = 6  # timeouts after a missed probe, before a node that lags casts a first vote
STARTING = 40  # the same for a member that has never been seen


class LoadShedding:
    """Tells the failure detector which work to omit; none in a small cluster."""

    def __init__(
        self, clock: IReactorTime, roster: Roster, quorum_tracker: QuorumTracker, health: Health
    ) -> None:
        self._clock = clock
        self._roster = roster
        self._quorum_tracker = quorum_tracker
        self._health = health

    @property
    def sheds(self) -> bool:
        """True if this node lags in a large cluster, whose other nodes can do the probing."""
        return len(self._roster.others) > SMALL and not self._health.keeps_up

    def is_unknown(self, id: str) -> bool:
        """Return whether a member of a large cluster has probably not started yet.

        A node that starts pings every peer, so it does not depend on being found.
        """
        return len(self._roster.others) > SMALL and self._roster[id].record is None

    def hesitates(self, id: str, timeout: float) -> bool:
        """Return whether this node lags too much to cast the first vote against a member yet.

        A vote makes every node probe, gossip and reconcile, and so does its refutation.
        """
        if not self.sheds or self._roster[id].votes:
            return False
        patience = timeout * (STARTING if self.is_unknown(id) else HESITATION)
        now = self._clock.seconds()
        return now - self._quorum_tracker.silent_since.get(id, now) < patience
