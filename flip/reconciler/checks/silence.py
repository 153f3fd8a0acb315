"""Ranks a node whose service accepts the connection of a plain TCP check, but does not react.

Such silence is weak evidence: a proxy is silent on all nodes while its backend hangs, and some
services never react. It therefore never makes a node unhealthy, and moves resources only to a peer
whose service reacts. Each node gossips its `Silence`. Once the service of any node is hung, a node
whose own is silent takes a penalty in two cases:

- It holds nothing in the system. That keeps resources from moving to it.
- A peer whose service reacts can take over, and so can no peer that does not report its silence.

An owner that stays takes none; see `flip.reconciler.candidacy.stay_states`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.wire.eligibility import SILENCE_PENALTY, EligibilityState
from flip.cluster.wire.silences import Silence, encode_silences, silence_of
from flip.config import Check, Config
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.penalty_room import ranked_systems
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.cluster.membership import ClusterMembership

PERIOD = 0.25  # seconds between two looks at the peers; less than the placement's `check_skew`
SUBJECT = " silence"  # of the penalty; no health check can have this name


class _Silent(NamedTuple):
    """The silence of this node's service in one system, and the penalty that it can cost."""

    silence: Silence
    penalty: int


class SilenceRanking:
    """Gossips in which systems this node's service is silent, and imposes the penalty for that.

    :param holds: returns whether this node claims any data point of a system.
    :param may_stay: see `Stays.may_stay`.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: ClusterMembership,
        cluster_view: ClusterView,
        eligibility: Eligibility,
        holds: Callable[[str], bool],
        may_stay: Callable[[str], bool],
    ) -> None:
        self._membership = membership
        self._cluster_view = cluster_view
        self._eligibility = eligibility
        self._holds = holds
        self._may_stay = may_stay
        self._timers = Timers(clock)
        self._ranked = ranked_systems(config.systems)
        self._silent: dict[str, _Silent] = {}
        self._penalties: dict[str, int] = {}  # as imposed, by system

    def penalty(self, system: str) -> int:
        """Return the penalty that silence costs this node now."""
        return self._penalties.get(system, 0)

    def switch(self, config: Config) -> None:
        """Apply a new configuration; `update` must follow."""
        self._ranked = ranked_systems(config.systems)

    def update(self, silences: Mapping[str, Iterable[tuple[Check, Silence]]]) -> None:
        """Take the state of all checks, by system."""
        self._silent = {}
        for system, checks in silences.items():
            silent = [(check, silence) for check, silence in checks if silence]
            if silent and system in self._ranked:
                worst = max(silence for _, silence in silent)
                self._silent[system] = _Silent(worst, max(_cost(check) for check, _ in silent))
        reports = {system: silent.silence for system, silent in self._silent.items()}
        self._membership.own.amend(silences=encode_silences(reports))
        self._rank()

    def stop(self) -> None:
        """Stop following the peers."""
        self._timers.stop()

    def _rank(self) -> None:
        before = self._penalties
        self._penalties = {
            system: silent.penalty
            for system, silent in self._silent.items()
            if self._gives_way(system, silent.silence)
        }
        with self._eligibility.batch():
            for system in before | self._penalties:
                self._eligibility.penalize(system, SUBJECT, self.penalty(system))
        if self._silent:
            self._timers.ensure(PERIOD, self._rank)

    def _gives_way(self, system: str, own: Silence) -> bool:
        if self._may_stay(system):
            return False
        roster = self._membership.roster
        states = self._cluster_view.eligibility_states(system)
        peers = {id: silence_of(roster[id].record, system) for id in states if id != roster.me}
        if Silence.HUNG not in (own, *peers.values()):
            return False
        successors = [peers[id] for id in peers if states[id] <= EligibilityState.RETURNED]
        can_hand_over = Silence.NONE in successors and None not in successors
        return can_hand_over or not self._holds(system)


def _cost(check: Check) -> int:
    """Return the penalty for silence, which is the check's own if it has one for timeouts."""
    own = check.demotion(timed_out=True)
    return SILENCE_PENALTY if own is None else own
