"""The wait of a primary for the peers that may have replaced it (R11).

A majority always includes a node that knows the latest term. A smaller quorum, as in a pair, need
not, so a node cannot know whether a silent peer was promoted while it was away: before its start,
or while it had no quorum although such a peer may have been running. It then waits, and acquires
nothing until it has heard from enough peers, or an operator has decided.

An owner that was away only for a moment does not wait. It renews an exemption for that, which ends
at a time on the host's monotonic clock. The exemptions survive a crash of flip, but not a reboot.
"""

from __future__ import annotations

import math

import msgspec

from flip.base.boot_records import BootRecord
from flip.config import Config
from flip.config.quorum import smallest_quorum
from flip.reconciler.candidacy.role_states import RoleState, RoleView
from flip.reconciler.cluster.membership import ClusterMembership

RENEWAL = 1.0  # seconds between the renewals of an exemption
MOMENT = 5.0  # seconds that an exemption lasts; a peer needs about as long to replace the owner
MOMENT_ALONE = 60.0  # the same while the rivals are down, because one would first have to start
STARTUP = 30.0  # seconds for an exempt node to become ready, once its first probes have failed


class PeerWaits:
    """Tracks the systems in which this node waits for its rivals, the other servers of each.

    :param record: stores the exemptions for the next run.
    :ivar awaited: the silent rivals, by each system in which this node is ready and waits.
    """

    def __init__(
        self, config: Config, now: float, membership: ClusterMembership, record: BootRecord
    ) -> None:
        self.awaited: dict[str, tuple[str, ...]] = {}
        self._membership = membership
        self._record = record
        self._stored = _load(record)
        ready_by = now + 2 * config.ping_timeout + STARTUP
        self._exemptions = {name: ready_by for name, end in self._stored.items() if now < end}
        self._trusted: set[str] = set()  # the systems in which this node has no need to wait

    def follow(self, config: Config, name: str, state: RoleState, view: RoleView) -> None:
        """Update a system's wait and exemption; an owner must call this every `RENEWAL` seconds."""
        self.awaited.pop(name, None)
        if not can_miss_a_term(config) or name not in config.me.systems:
            return
        rivals = [id for id, peer in view.peers.items() if peer.listed]
        rival_may_run = any(view.peers[id].present for id in rivals)
        unheard = self._unheard_quorum(config)
        silent = tuple(id for id in rivals if id in unheard)
        is_exempt = view.now < self._exemptions.get(name, -math.inf)
        # The promotion of a standby is a decision, but a former owner may be promoted unasked.
        is_standby = view.passes is False and view.conclusive and not state.served
        is_informed = view.ready and (view.holds or is_exempt or not silent)
        if is_standby or is_informed:
            self._trusted.add(name)
        elif not view.ready and rival_may_run and state.served:
            self._trusted.discard(name)
        if view.ready and view.holds:
            self._renew(name, view.now, MOMENT if rival_may_run else MOMENT_ALONE)
        if view.ready and name not in self._trusted:
            self.awaited[name] = silent

    def end(self, name: str) -> None:
        """End a system's wait, because an operator has chosen this node."""
        self._trusted.add(name)

    def _unheard_quorum(self, config: Config) -> set[str]:
        """Return the peers that are not accounted for, if they can form a quorum by themselves."""
        unheard = {id for id in self._membership.roster.others if not self._is_accounted_for(id)}
        return unheard if len(unheard) >= _smallest_quorum(config) else set()

    def _is_accounted_for(self, peer: str) -> bool:
        """Return whether this node knows the peer's term, or an operator has confirmed it down."""
        roster = self._membership.roster
        tracker = self._membership.quorum_tracker
        has_spoken = tracker.reachable.get(peer) or tracker.in_sync(peer) or peer in roster.left
        return peer in roster.confirmed or bool(has_spoken and roster[peer].record)

    def _renew(self, name: str, now: float, seconds: float) -> None:
        """Extend an exemption, and store it unless the stored one ends at about the same time."""
        end = now + seconds
        self._exemptions[name] = end
        if abs(end - self._stored.get(name, -math.inf)) >= RENEWAL / 2:
            self._stored[name] = end
            self._record.save(msgspec.json.encode(self._stored))


def can_miss_a_term(config: Config) -> bool:
    """Return whether two quorums can have no node in common."""
    return 2 * _smallest_quorum(config) <= len(config.servers)


def _smallest_quorum(config: Config) -> int:
    has_witness = config.witness is not None
    return smallest_quorum(len(config.servers), config.quorum, has_witness=has_witness)


def _load(record: BootRecord) -> dict[str, float]:
    """Return the end of each system's stored exemption."""
    try:
        return msgspec.json.decode(record.load(), type=dict[str, float])
    except msgspec.DecodeError:
        return {}
