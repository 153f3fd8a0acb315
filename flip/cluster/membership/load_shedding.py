"""Limits the failure detector of a node that lags in a cluster with more than `SMALL` peers."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorTime

from flip.cluster.membership.dissemination import SMALL
from flip.cluster.membership.health import LocalHealth
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster

HESITATION = 6  # timeouts after a missed probe, before a node that lags casts a first vote
STARTING = 40  # timeouts in place of `HESITATION`, for a member that has never been seen
SECONDED = 3  # votes after which a node that lags probes the suspect ahead of its rotation


class LoadShedding:
    """The probes and votes that a node of a large cluster omits, so that an overload can end."""

    def __init__(
        self,
        clock: IReactorTime,
        roster: Roster,
        quorum_tracker: QuorumTracker,
        health: LocalHealth,
    ) -> None:
        self._clock = clock
        self._roster = roster
        self._quorum_tracker = quorum_tracker
        self._health = health

    @property
    def sheds(self) -> bool:
        """True if this node lags in a large cluster, or the cluster is still starting."""
        return len(self._roster.others) > SMALL and (
            not self._health.keeps_up or self._quorum_tracker.starting
        )

    def per_round(self, configured: int) -> int:
        """Return the number of members to probe in the next round."""
        if not self.sheds:
            return configured
        if self._quorum_tracker.starting:
            return 1
        return max(1, configured // self._health.multiplier)

    def is_unknown(self, id: str) -> bool:
        """Return whether a member of a large cluster has probably not started yet.

        A node that starts pings every peer, so it does not depend on being found.
        """
        return len(self._roster.others) > SMALL and self._roster[id].record is None

    def hesitates(self, id: str, timeout: float, after: float = 0.0) -> bool:
        """Return whether the first vote against a member must wait for a longer silence.

        A vote makes every node probe, gossip and reconcile, and so does its refutation.

        :param after: the seconds from now at which the vote would be cast.
        """
        if not self.sheds or self._roster[id].votes:
            return False
        if self._quorum_tracker.starting:
            return True
        wait = timeout * (STARTING if self.is_unknown(id) else HESITATION)
        now = self._clock.seconds()
        since = self._quorum_tracker.silent_since.get(id)
        return since is None or now + after - since < wait

    def pings_once(self, id: str, timeout: float) -> bool:
        """Return whether a probe should make no retries, because it cannot lead to a vote."""
        if self._quorum_tracker.has_quorum:
            return self.hesitates(id, timeout, after=timeout * self._health.multiplier)
        return self.sheds or self.is_unknown(id)

    def follows(self, id: str) -> bool:
        """Return whether to probe a suspect at once; in an overload, most refute the first vote."""
        return not self.sheds or len(self._roster[id].votes) >= SECONDED
