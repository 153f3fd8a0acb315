"""Makes a node without quorum give way if a neighbour keeps it in the cluster (R1).

Gaining quorum takes direct answers, whereas a relayed answer prevents a failure vote. A node can
therefore stay assigned to data points that it may not acquire. It counts as *relayed* once an
active peer has answered it for too long to be a healing partition or a common outage. Until it is
ready again, it then:

- is ineligible for each system in which it holds nothing, or less than it is assigned;
- releases what it claims but does not hold, once a healthy peer can take over;
- also hands over what it holds, if it is drained or unhealthy.

An owner of its whole share stays eligible, so that `failback` moves nothing after the repair.
"""

from __future__ import annotations

from collections.abc import Mapping

from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.health import WORST
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.messages import Status
from flip.config import Config
from flip.process.memories import Memory
from flip.reconciler.candidacy.eligibility import Eligibility, Exclusion
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.local.hook_queue import PassScheduler
from flip.reconciler.per_system.system import SystemReconciler
from flip.reconciler.per_system.system_gates import GivingWay

PERIOD = 0.5  # seconds between reviews
CAUSE = ExclusionCause.NOT_READY
SUBJECT = "relayed"  # distinguishes the exclusion from that for a slow initial sync
MESSAGE = "no quorum, although a peer that has quorum responds"

_log = Logger()


class RelayWatchMemory(Memory, frozen=True):
    """The attribute of `RelayWatch` that has this name."""

    lasting = True
    relayed: bool = False


class RelayWatch:
    """Applies the rules above; it has no timer while this node is ready.

    :param systems: a live view of this node's systems, by name.
    :ivar relayed: whether this node gives way.
    """

    def __init__(
        self,
        config: Config,
        clock: IReactorTime,
        membership: ClusterMembership,
        scheduler: PassScheduler,
        eligibility: Eligibility,
        systems: Mapping[str, SystemReconciler],
    ) -> None:
        self.relayed = False
        self._clock = clock
        self._membership = membership
        self._scheduler = scheduler
        self._eligibility = eligibility
        self._systems = systems
        self._timers = Timers(clock)
        self._since: float | None = None  # since when `_is_behind_peers` has been true
        self.switch(config)

    def switch(self, config: Config) -> None:
        """Apply a new configuration, also to a wait that has begun."""
        self._config = config

    def memory(self) -> RelayWatchMemory:
        """Return the state for the next run."""
        return RelayWatchMemory(self.relayed)

    def resume(self, memory: RelayWatchMemory) -> None:
        """Continue to give way, if the previous run did."""
        self.relayed = memory.relayed

    def stop(self) -> None:
        """End the reviews."""
        self._timers.stop()

    def quorum_changed(self) -> None:
        """Discard the evidence so far; call this at the start, and after a stall too."""
        self._since = None
        if not self._membership.ready:
            self._timers.ensure(PERIOD, self._review)
            self._exclude()
            return
        self._timers.clear()
        if self.relayed:
            self.relayed = False
            self._eligibility.remove(CAUSE, subject=SUBJECT)

    def giving_way(self, name: str) -> GivingWay:
        """Return what this node hands over in a system although it is not ready."""
        if not self.relayed:
            return GivingWay.NOTHING
        is_drained = self._eligibility.has(ExclusionCause.DRAINED, name)
        if is_drained or self._eligibility.unhealthy(name):
            return GivingWay.EVERYTHING
        return GivingWay.UNSERVED

    def _review(self) -> None:
        self._timers.start(PERIOD, self._review)
        self._membership.check_stall()
        now = self._clock.seconds()
        if self.relayed or not self._is_behind_peers():
            self._since = None
        elif self._since is None:
            self._since = now
        elif now - self._since >= self._patience(self._since):
            self.relayed = True
            self._scheduler.ask()
            _log.warn(
                "{condition}; this node leaves what it does not serve to its peers."
                " Check its direct links to them",
                condition=MESSAGE,
            )
        self._exclude()

    def _is_behind_peers(self) -> bool:
        """Return whether this node lacks quorum, while a peer that responds reports having it."""
        roster = self._membership.roster
        tracker = self._membership.quorum_tracker
        if self._membership.has_quorum or tracker.starting:
            return False
        responding = (roster[id] for id in roster.others if tracker.reachable.get(id))
        records = (peer.record for peer in responding if not peer.outdated)
        return any(record and record.status == Status.ACTIVE for record in records)

    def _patience(self, since: float) -> float:
        """Return the length of a wait that began at `since`."""
        config = self._config
        tracker = self._membership.quorum_tracker
        answered = sum(sent >= since for sent in tracker.last_any_ack.values())
        if 1 + answered >= tracker.needed(witnessed=False):
            # A quorum is running, so wait only as long as for the detection of a failed node.
            return rotation(config) + 2 * config.ping_timeout
        # The peer may be in the same outage, and slow to notice and report that.
        longest_probe = (1 + WORST) * config.ping_timeout
        return rotation(config) + longest_probe + config.gossip_interval

    def _exclude(self) -> None:
        """Make a relayed node ineligible wherever it could keep a peer from serving."""
        if not self.relayed:
            return
        names = [
            name
            for name, system in self._systems.items()
            if Exclusion(name, CAUSE, SUBJECT) not in self._eligibility.exclusions
            and not _holds_its_share(system)
        ]
        if names:
            self._eligibility.add(CAUSE, names, SUBJECT, message=MESSAGE)


def _holds_its_share(system: SystemReconciler) -> bool:
    held = {datum for datum, phase in system.claims().items() if phase is Phase.HELD}
    return bool(held) and system.wanted <= held
