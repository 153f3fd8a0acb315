"""Failback and drain: the states that keep a healthy node from owning resources.

Unless `failback` is "auto", a node that was down or unhealthy does not take back resources that its
peers now serve. It declares itself returned and is used only as a last resort. It becomes eligible
again when all peers that it found serving are gone, after the configured time, or on `flip
undrain`. When a whole cluster starts, no node finds a peer serving, so none is excluded. After a
stall, a node's view is stale, so it completes the initial sync before determining which peers are
serving.

A node whose penalty falls has recovered in the same sense. It never waits for a peer with a higher
penalty than its own, because a move away from that peer is a failover.

An operator's drain persists across restarts until `flip undrain`.
"""

from __future__ import annotations

import math
from collections.abc import Iterable

from twisted.internet.defer import Deferred

from flip.config import Config
from flip.journal.journal import EventDetails, Journal
from flip.log import Logger
from flip.membership.roster import Change
from flip.membership.service import Membership
from flip.reconciler.cluster_view import SERVING, ClusterView
from flip.reconciler.eligibility import Eligibility
from flip.wire.eligibility import EligibilityState, ExclusionCause
from flip.wire.messages import Status

_log = Logger()


class Failback:
    """Applies operator drains and the failback policy to this node's systems.

    :param systems: all systems configured for this node.
    :param eligibility: receives the resulting exclusions.
    """

    def __init__(
        self,
        config: Config,
        systems: Iterable[str],
        eligibility: Eligibility,
        cluster_view: ClusterView,
        journal: Journal,
        membership: Membership,
    ) -> None:
        self._me = config.id
        self._systems = {name: config.systems[name] for name in systems}
        self._eligibility = eligibility
        self._cluster_view = cluster_view
        self._journal = journal
        self._membership = membership
        self._undecided = set(self._systems)  # no failback decision since startup
        self._resumed: set[str] = set()
        self._settled = False
        self._active_before_join: set[str] = set()  # peers that were active before this node joined
        self._incumbents: dict[str, frozenset[str]] = {}
        self._returning: set[str] = set()  # excluded until the serving peers are known
        self._standings = dict.fromkeys(self._systems, EligibilityState.FIT)  # as of the last pass
        self._penalties: dict[str, int] = {}  # likewise

    def start(self, resumed: Iterable[str] = ()) -> None:
        """Restore the drains that were persisted by a previous run.

        :param resumed: the systems for which this node was eligible before a graceful restart. It
            has not been absent from them, so the failback policy does not apply.
        """
        self._resumed = set(resumed)
        self._undecided -= self._resumed
        drained = [name for name in self._systems if name in self._journal.drained]
        if drained:
            self._eligibility.add(ExclusionCause.DRAINED, drained)

    def switch(self, config: Config, systems: Iterable[str]) -> None:
        """Apply a new configuration.

        An added system is treated as if this node had just returned: if peers already serve it, the
        failback policy applies.
        """
        before = self._systems
        self._systems = {name: config.systems[name] for name in systems}
        added = [name for name in self._systems if name not in before]
        self._standings = {
            name: self._standings.get(name, EligibilityState.FIT) for name in self._systems
        }
        self._penalties = {name: self._penalties.get(name, 0) for name in self._systems}
        self._returning &= self._systems.keys()
        for name in self._incumbents.keys() - self._systems.keys():
            del self._incumbents[name]
        drained = [name for name in added if name in self._journal.drained]
        if drained:
            self._eligibility.add(ExclusionCause.DRAINED, drained)
        for name in added:
            # Peers with unreadable claims have not switched yet, so they do not know this system.
            self._return(name, added=True)

    def heed(self, change: Change) -> None:
        """Record whether a newly seen peer was active before this node joined."""
        if change.record_before is not None or change.record is None:
            return
        # Nodes of a starting cluster have only unsure claims. A peer with firm claims was active
        # earlier, even if it has since lost quorum, perhaps until this node joined.
        claims = (change.claims or {}).values()
        serves = any(phase in SERVING for phases in claims for phase in phases.values())
        if change.record.status == Status.ACTIVE or serves:
            self._active_before_join.add(change.member)

    def away(self) -> None:
        """Apply the failback policy after this node was voted down."""
        self._resumed.clear()
        if self._settled:
            self._undecided.clear()
            for system in self._systems:
                self._return(system)

    def update(self) -> None:
        """Detect recovered systems, and end deferrals whose peers are gone; call once per pass."""
        settled = self._membership.settled
        for system in self._systems:
            before, now = self._standings[system], self._eligibility.standing(system)
            self._standings[system] = now
            penalty = self._eligibility.penalty(system)
            promoted, self._penalties[system] = penalty < self._penalties.get(system, 0), penalty
            if not self._settled:
                # Startup: the initial sync has just finished, and this node is about to act.
                recovered = settled and now < EligibilityState.FAILING
                recovered = recovered and system not in self._resumed
            else:
                recovered = before >= EligibilityState.FAILING > now
                promoted = promoted and now < EligibilityState.FAILING
                recovered = recovered or promoted
                if promoted or (recovered and before is EligibilityState.UNFIT):
                    self._undecided.discard(system)  # a real absence, regardless of start order
            if recovered:
                self._return(system)
        if not settled:
            return  # the first updates after a stall are stale
        self._settled = True
        for system in sorted(self._returning):
            if not self._awaits(system):
                self._return(system)
        for system, incumbents in list(self._incumbents.items()):
            if not self._eligibility.has(ExclusionCause.RETURNED, system):
                del self._incumbents[system]
            elif not self._as_healthy(system, fit := incumbents & self._cluster_view.fit(system)):
                del self._incumbents[system]
                gone = ", ".join(sorted(fit or incumbents))
                why = f"the penalty of {gone} is higher" if fit else f"{gone} can no longer serve"
                text = f"{system}: failback to {self._me}, because {why}"
                self._note(system, "undrained", text)
                self._eligibility.remove(ExclusionCause.RETURNED, system)

    def drain(self, systems: Iterable[str]) -> Deferred[bool]:
        """Make this node a last resort for these systems until `undrain`.

        :returns: fires with whether the drain would survive a power failure.
        """
        for system in systems:
            if system not in self._journal.drained:
                self._journal.drain(system)
                self._note(system, "drained", f"{system}: {self._me} is drained")
            self._eligibility.add(ExclusionCause.DRAINED, (system,))
        return self._journal.durable()

    def undrain(self, systems: Iterable[str]) -> Deferred[bool]:
        """End any drain or deferred failback; the result is the same as for `drain`."""
        for system in systems:
            waits = system in self._incumbents or system in self._returning
            if self._eligibility.has(ExclusionCause.DRAINED, system) or waits:
                self._note(system, "undrained", f"{system}: {self._me} is no longer drained")
            self._journal.undrain(system)
            self._incumbents.pop(system, None)
            self._returning.discard(system)
            self._eligibility.remove(ExclusionCause.DRAINED, system)
            self._eligibility.remove(ExclusionCause.RETURNED, system)
        self._eligibility.declare()
        return self._journal.durable()

    def _return(self, system: str, *, added: bool = False) -> None:
        """Defer failback if peers serve the system, or until it is known whether they do."""
        seconds = self._systems[system].failback
        if not seconds:
            return
        if not self._membership.settled or self._awaits(system):
            self._incumbents.pop(system, None)
            self._returning.add(system)
            self._keep_out(system, math.inf)
            return
        view = self._cluster_view
        incumbents = view.serving(system) if added else view.may_serve(system)
        incumbents = self._as_healthy(system, incumbents)
        if system in self._undecided:
            incumbents &= self._active_before_join
        self._undecided.discard(system)
        if incumbents:
            self._incumbents[system] = incumbents
            ends = "until 'flip undrain'" if math.isinf(seconds) else f"for {seconds:g} s"
            names = ", ".join(sorted(incumbents))
            text = f"{system}: {self._me} has returned; resources stay on {names} {ends}"
            self._note(system, "returned", text)
            self._keep_out(system, seconds)
        elif system in self._returning:
            self._eligibility.remove(ExclusionCause.RETURNED, system)
        self._returning.discard(system)

    def _awaits(self, system: str) -> bool:
        """Return whether peers may be serving, and none has sent its record since startup.

        With a witness, a node is ready once its peer answers a ping, which may precede the sync.
        """
        if system not in self._undecided or not self._cluster_view.may_serve(system):
            return False
        roster = self._membership.roster
        return all(roster[id].record is None for id in roster.others)

    def _as_healthy(self, system: str, peers: frozenset[str]) -> frozenset[str]:
        """Return the peers whose penalty is not higher than this node's."""
        own = self._eligibility.penalty(system)
        return frozenset(id for id in peers if self._cluster_view.penalty(id, system) <= own)

    def _keep_out(self, system: str, seconds: float) -> None:
        limit = None if math.isinf(seconds) else seconds
        self._eligibility.add(ExclusionCause.RETURNED, (system,), seconds=limit)

    def _note(self, system: str, kind: str, text: str) -> None:
        _log.info("{text}", text=text)
        self._journal.note_event(kind, text, EventDetails(system))
