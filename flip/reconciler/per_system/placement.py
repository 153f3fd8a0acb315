"""The placement of one system's data points, recomputed as nodes come and go.

The placement names the intended owner of each data point; `SystemReconciler` updates it once per
pass, and acquires and releases to match it. While an intended owner is outdated and acquires
nothing, a different node stands in, and serves its data points provisionally (R7).
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from itertools import compress
from operator import ne

from twisted.internet.interfaces import IReactorTime

from flip.allocation.preferences import preferences_of
from flip.allocation.topology import TOPOLOGIES
from flip.base.abbreviation import LISTED
from flip.base.log import Logger
from flip.base.plurals import portion
from flip.base.timers import Timers
from flip.cluster.candidates import (
    Candidates,
    PlacementMode,
    compute_owners,
    fills_gap,
    keeps_replica,
    replicates,
    stay,
)
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import SETTING_PENALTY, SILENCE_PENALTY, EligibilityState
from flip.config import Config, System
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.local.hook_queue import PassScheduler
from flip.reconciler.local.resource_table import ResourceTable

NOBODY = "no node"
GOSSIP_MARGIN = 0.5  # seconds for a check's result to reach the peers
LONGEST_SKEW = 3.0  # seconds for which a demoted owner may wait for its peers' checks

_log = Logger()


class SystemPlacement:
    """The intended owner of each data point of one system, in this node's view.

    :param resource_table: this node's claims in the system.
    :ivar owners: the intended owners, by data point; empty for a replicated system.
    :ivar wanted: the data points that this node should hold.
    :ivar provisional: further data points that this node serves while no other node does (R7).
    :ivar candidates: the nodes that may currently be assigned data points.
    """

    def __init__(
        self,
        config: Config,
        resource_table: ResourceTable,
        clock: IReactorTime,
        scheduler: PassScheduler,
        cluster_view: ClusterView,
    ) -> None:
        self.owners: dict[str, str] = {}
        self.wanted: frozenset[str] = frozenset()
        self.provisional: frozenset[str] = frozenset()
        self.candidates = Candidates(frozenset())
        self._me = config.id
        self._resource_table = resource_table
        self._clock = clock
        self._scheduler = scheduler
        self._cluster_view = cluster_view
        self._eligible: frozenset[str] | None = None  # what `owners` was computed for, if known
        self._stayed = False  # the last placement was made in STAY mode
        self._timers = Timers(clock)
        self._due = False  # `delay` has elapsed, so the next update places at once
        self._acquirers: frozenset[str] | None = None  # what `_stand_ins` was computed for
        self._stand_ins: dict[str, str] = {}  # by data point whose intended owner is no acquirer
        self._own_share: frozenset[str] = frozenset()  # those of them for which this node stands in
        self._hands_over_to_stand_ins = False  # because this node is broken
        self._penalties: dict[str, int] = {}  # as of the last update, without zeros
        self._penalties_changed = -math.inf
        self._configure(config)

    def _configure(self, config: Config) -> None:
        self._system = self._resource_table.system
        self._servers = config.servers_of(self._system.name)
        self._topology = TOPOLOGIES[self._system.type]
        self._preferences = preferences_of(config, self._system.name)

    def switch(self, config: Config) -> None:
        """Apply the resource table's new configuration.

        If an input of the placement has changed, the next `update` places without `delay`.
        """
        before = self._system.type, self._system.data, self._servers, self._preferences
        delay = self._system.delay
        self._configure(config)
        due = self._timers.deadline(self._delayed)
        if due is not None and self._system.delay != delay:
            waiting_since = due - delay
            moved = waiting_since + self._system.delay
            self._timers.start(moved - self._clock.seconds(), self._delayed)
        if (self._system.type, self._system.data, self._servers, self._preferences) != before:
            self.stop()
            self._eligible = None
            self._acquirers = None
            if not self._topology.single_owner:
                self.owners = {}

    @property
    def waiting(self) -> bool:
        """True while a new placement is waiting for `delay`."""
        return self._timers.pending(self._delayed)

    @property
    def is_due(self) -> bool:
        """True if the next `update` places anew, whichever nodes are eligible."""
        return self._due or (self._eligible is None and self._topology.single_owner)

    @property
    def without_me(self) -> bool:
        """True if this node is a candidate but the current placement does not include it yet."""
        before = self._eligible
        return before is not None and self._me in self.candidates.servers - before

    def update(self) -> list[str]:
        """Recompute the placement if necessary; return the affected data points."""
        old_owners = self.owners
        old_wanted = self.wanted
        old_provisional = self.provisional
        handed_over = self._hands_over_to_stand_ins
        old_stand_ins = self._stand_ins
        self.candidates = self._cluster_view.candidates(self._system.name)
        if not self._topology.single_owner:
            self._place_replicated()
        elif self._cluster_view.keeps_unconfirmed(self._system.name):
            self._keep()
        elif self.candidates.way is PlacementMode.STAY:
            self._stay()
        else:
            self._follow(self.candidates.servers)
        self._place_provisionally(replaced=self.owners is not old_owners)
        # Each of these attributes is replaced when it changes, so comparing identities is enough.
        same_handover = handed_over and self._stand_ins is old_stand_ins
        if self._hands_over_to_stand_ins and not same_handover:
            return [*self._system.data]  # the next owner of any data point may have changed
        if (
            self.owners is old_owners
            and self.wanted is old_wanted
            and self.provisional is old_provisional
        ):
            return []
        gained_or_lost = (self.wanted ^ old_wanted) | (self.provisional ^ old_provisional)
        new_owner = self.owners.get
        old_owner = old_owners.get
        return [
            datum
            for datum in self._system.data
            if datum in gained_or_lost or new_owner(datum) != old_owner(datum)
        ]

    def next_owner(self, datum: str) -> str | None:
        """Return the node for which this one would release a data point.

        That is its intended owner, unless that one is outdated and acquires nothing (R7). Then a
        node without a working hold gives way to the stand-in, and one of two holders gives way to
        the better one. The remaining holder waits for the intended owner.
        """
        owner = self.owners.get(datum)
        view = self._cluster_view
        if not view.ranks.differing():
            return owner
        holding = self._resource_table.holdings.get(datum)
        working = (
            holding is not None
            and holding.phase is Phase.HELD
            and not self._hands_over_to_stand_ins
        )
        passed_over = view.caretaking.passed_over(self._system.name)
        if passed_over and datum in self._stand_ins and not working:
            return self._stand_ins[datum]
        if owner is not None and (owner in passed_over or view.ranks.is_outdated(owner)):
            return view.better_holder(self._system.name, datum) or owner
        return owner

    def inherited(self, member: str) -> list[str]:
        """Return the data points that would fail over from `member` to this node."""
        if not self._topology.single_owner or member not in self.candidates.servers:
            return []
        placed = self.compute_owners(self._cluster_view.successors(self._system.name, member))
        return [
            datum
            for datum, owner in self.owners.items()
            if owner == member and placed.get(datum) == self._me
        ]

    def stop(self) -> None:
        """Cancel a delayed placement."""
        self._timers.clear()
        self._due = False

    def _follow(self, eligible: frozenset[str]) -> None:
        """Follow the eligible nodes: immediately after a loss, after `delay` on a return.

        Nodes that return within `delay` cause a single placement. A loss leaves data points without
        an owner, so it does not wait. That immediate placement omits nodes that have only just
        returned: peers may not know of them yet, and would compute different owners. A node that is
        merely displaced by a better candidate does not count as lost.
        """
        penalty_wait = self._track_penalties()
        if self._eligible is None or self._due:
            self._place(eligible)
            return
        gone = self._eligible - eligible
        if gone and not gone <= self._cluster_view.able_to_serve(self._system.name):
            remaining = self._eligible & eligible
            self._place(remaining or eligible)
        # `_eligible` now describes the placement in force, which may be the one just made.
        if eligible == self._eligible and not self._stayed:
            self.stop()
        elif penalty_wait > 0 and self._has_second_owner():  # a split brain waits for no check
            self._timers.by(self._clock.seconds() + self._system.delay, self._delayed)
        elif self._eligible and not self._stayed:  # the present owners can serve meanwhile
            self._timers.ensure(max(self._system.delay, penalty_wait), self._delayed)
        else:
            self._timers.ensure(self._system.delay, self._delayed)

    def _has_second_owner(self) -> bool:
        """Return whether a present peer holds a data point that this node claims."""
        claimants = self._cluster_view.present_claimants
        name = self._system.name
        claims = self._resource_table.claims()
        return any(Phase.HELD in claimants(name, datum).values() for datum in claims)

    def _track_penalties(self) -> float:
        """Return the seconds until every node has had time to find what changed a penalty.

        Call it in each update, because it notes when the penalties change. The result is zero or
        negative if there is nothing to wait for.
        """
        skew = check_skew(self._system)
        if not skew:
            return 0.0
        now = self._clock.seconds()
        name = self._system.name
        penalties = {
            id: penalty
            for id in self._cluster_view.eligibility_states(name)
            if (penalty := self._cluster_view.penalty(id, name))
        }
        if not any(check.timeout_penalty for check in self._system.checks):
            penalties = {  # only that for silence counts
                id: SILENCE_PENALTY
                for id, penalty in penalties.items()
                if penalty % SETTING_PENALTY >= SILENCE_PENALTY
            }
        if penalties != self._penalties:
            self._penalties = penalties
            self._penalties_changed = now
        return self._penalties_changed + skew - now

    def _delayed(self) -> None:
        self._due = True
        self._scheduler.ask()

    def _place(self, eligible: frozenset[str]) -> None:
        self.stop()
        self._eligible = eligible
        self._stayed = False
        self._assign(self.compute_owners(eligible))

    def compute_owners(self, eligible: frozenset[str]) -> dict[str, str]:
        """Return the owner of each data point if exactly these nodes were eligible."""
        return compute_owners(
            self._topology, self._system.data, self._servers, eligible, self._preferences
        )

    def _stay(self) -> None:
        """Keep each data point with its current owner, because no node is healthy."""
        self.stop()
        self._eligible = self.candidates.servers
        self._stayed = True
        name = self._system.name
        mine = self._resource_table.claims()

        def claims(datum: str) -> dict[str, Phase]:
            own = {self._me: mine[datum]} if datum in mine else {}
            return {**self._cluster_view.claimants(name, datum), **own}

        states = self._cluster_view.eligibility_states(name)
        owners = stay(self._system.data, self._servers, states, claims, self.compute_owners)
        if owners != self.owners:
            self._assign(owners)

    def _keep(self) -> None:
        """Assign this node exactly what it holds, so that it maintains that and gains nothing."""
        self.stop()
        self._eligible = None
        claims = self._resource_table.claims()
        held = [datum for datum in self._system.data if claims.get(datum) is Phase.HELD]
        owners = dict.fromkeys(held, self._me)
        if owners != self.owners:
            self._assign(owners)

    def _place_replicated(self) -> None:
        """Place a replicated system: this node wants every data point unless it is excluded."""
        name = self._system.name
        view = self._cluster_view
        state = view.eligibility_states(name).get(self._me, EligibilityState.FIT)
        if replicates(self._me, state, view.penalty(self._me, name), self.candidates):
            wanted = frozenset(self._system.data)
        else:
            wanted = self._replicas_of_non_candidate(state)
        if wanted != self.wanted:
            self.wanted = wanted

    def _replicas_of_non_candidate(self, state: EligibilityState) -> frozenset[str]:
        """Return the replicas that this node holds although it should not hold them all."""
        name = self._system.name
        data = self._system.data
        view = self._cluster_view
        claimed = self._resource_table.claims()
        chosen = self.candidates
        # Only while no node is healthy does `keeps_replica` accept an unclaimed data point.
        considered = data if chosen.way is PlacementMode.STAY else claimed
        replicas = frozenset(
            datum
            for datum in considered
            if datum in self._system.points
            and keeps_replica(state, chosen, view.claims(name, datum), claimed=datum in claimed)
        )
        if self._me in view.stand_ins(name) - chosen.servers:  # all candidates are outdated
            replicas |= {
                datum
                for datum in data
                if fills_gap(chosen, view.claims(name, datum), claimed=datum in claimed)
            }
        return replicas

    def _assign(self, owners: dict[str, str]) -> None:
        before = self.owners
        self.owners = owners
        self._report(before)
        self.wanted = frozenset(datum for datum, owner in owners.items() if owner == self._me)

    def _place_provisionally(self, *, replaced: bool) -> None:
        """Stand in for intended owners that run a lower-ranked configuration (R7).

        Such a peer acquires nothing until it runs this configuration. A data point that has a
        working holder stays there until then. The others are placed as if the peer were down, and
        handed over when it is ready.

        :param replaced: whether `owners` has changed in this update.
        """
        view = self._cluster_view
        name = self._system.name
        acquirers = view.stand_ins(name)  # the candidates among the nodes that may acquire
        if acquirers != self._acquirers or replaced:
            self._choose_stand_ins(acquirers)
        provisional = view.caretaking.without_macs_in_use(self._system, self._own_share)
        # `update` compares identities, so an equal, newly filtered set must not replace it.
        if provisional is self._own_share or provisional != self.provisional:
            self.provisional = provisional
        passes_over_peers = bool(view.caretaking.passed_over(name))
        self._hands_over_to_stand_ins = (
            passes_over_peers and self._me not in acquirers | view.able_to_serve(name)
        )

    def _choose_stand_ins(self, acquirers: frozenset[str]) -> None:
        """Place the data points whose intended owner cannot acquire on the nodes that can."""
        self._acquirers = acquirers
        waiting = [datum for datum, owner in self.owners.items() if owner not in acquirers]
        placed = self.compute_owners(acquirers) if acquirers and waiting else {}
        self._stand_ins = {datum: placed[datum] for datum in waiting if datum in placed}
        self._own_share = frozenset(
            datum for datum, id in self._stand_ins.items() if id == self._me
        )

    def _report(self, before: Mapping[str, str]) -> None:
        """Log the data points whose owner differs from `before`; summarize many."""
        new_owner = self.owners.get
        old_owner = before.get
        data = self._system.data
        differs = map(
            ne, map(new_owner, data), map(old_owner, data), strict=True
        )  # faster than a loop
        moving = list(compress(data, differs))
        if len(moving) > LISTED:
            moves = Counter(zip(map(old_owner, moving), map(new_owner, moving), strict=True))
            listed = [
                f"{count} from {source or NOBODY} to {target or NOBODY}"
                for (source, target), count in moves.most_common(LISTED)
            ]
            _log.info(
                "{system}: {points} {move}: {ways}",
                system=self._system.name,
                count=len(moving),
                all=len(self._system.data),
                points=portion(len(moving), len(self._system.data), "data point"),
                move="moves" if len(moving) == 1 else "move",
                ways=", ".join(listed) + (", ..." if len(moves) > LISTED else ""),
            )
            return
        for datum in moving:
            _log.info(
                "{system}: {datum} is assigned to {target} (previously {source})",
                system=self._system.name,
                datum=datum,
                target=new_owner(datum) or NOBODY,
                source=before.get(datum, NOBODY),
            )


def check_skew(system: System) -> float:
    """Return how far apart the nodes may notice that a shared backend is slow, or has recovered.

    Moving any sooner would hand the resources to the node that happens to check last, and back.
    """
    periods = [
        max(check.interval, check.timeout)
        for check in system.checks
        if check.timeout_penalty or check.awaits_reaction
    ]
    return min(max(periods) + GOSSIP_MARGIN, LONGEST_SKEW) if periods else 0.0
