"""Builds the input of `decision.py` for each data point, and caches the steps.

`SystemReconciler` creates a `Situations` for each batch of decisions. Data points whose inputs are
all equal share one decision, which keeps a system with thousands of them cheap.

Steps are cached only in a uniform system: one without groups, and without an obstacle that could
keep an unclaimed data point from being acquired. Each input of a decision is then either the same
for the whole system, or follows from the key that `step` builds:

=========================  =====================================================================
input                      part of the key
=========================  =====================================================================
the holding                its phase and progress; whether it is recorded, failing or outdated
the placement              wanted, provisional, and the next owner
the peers' claims          each claimant and its phase
is the next owner ready?   follows from that owner, the peers' claims and `may_acquire`
the rules of R7            `may_acquire` and `hidden_rival`
lease and conflict check   `permitted` and `checked`
`yielded` (R12)            none: a system with yielded data points has an obstacle
=========================  =====================================================================
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass, field, replace
from functools import cached_property

from flip.cluster.leases.permit import Permit
from flip.cluster.leases.voter_poll import VoterPoll
from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.config.declarations import ONE_OWNER
from flip.reconciler.cluster.cluster_view import ClusterView, RivalClaims
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.outdated.precedence import HiddenRival
from flip.reconciler.outdated.whole_systems import SERVING
from flip.reconciler.per_system.claim_conflicts import ClaimConflictCheck
from flip.reconciler.per_system.decision import Situation, Step, decide
from flip.reconciler.per_system.placement import SystemPlacement
from flip.reconciler.per_system.system_gates import GivingWay


@dataclass
class Situations:
    """A decision cache that is valid until the cluster view changes, at most for one pass.

    :param acting: whether this node may acquire and release resources (R1).
    :param ending: whether this node is releasing everything.
    :param equipped: whether `alive` and `down` can be run. Otherwise the node acquires nothing,
        even if no other can: it could not drop the claim again.
    :param excluded: whether this node must not serve, even without quorum or a next owner.
    :param ready: whether it has quorum and is ready, even if its own health is still unknown.
    :param _steps: the cached decisions, by the key that the module's docstring describes.
    :param _summaries: the cached `RivalClaims`, by the peers' claims that they summarize.
    :param voter_poll: confirms that the next owner of an exclusive data point can get a lease.
    :param giving_way: what this node hands over although it is not acting.
    """

    system: System
    cluster_view: ClusterView
    placement: SystemPlacement
    conflict_check: ClaimConflictCheck
    permit: Permit
    acting: bool
    ending: bool
    _steps: dict[Hashable, Step] = field(default_factory=dict)
    _summaries: dict[Hashable, RivalClaims] = field(default_factory=dict)
    equipped: bool = field(default=True, kw_only=True)
    excluded: bool = field(default=False, kw_only=True)
    ready: bool = field(default=False, kw_only=True)
    voter_poll: VoterPoll | None = field(default=None, kw_only=True)
    giving_way: GivingWay = field(default=GivingWay.NOTHING, kw_only=True)

    def step(self, datum: str, holding: Holding) -> Step:
        """Return the next step for a data point."""
        name = self.system.name
        placement = self.placement
        permitted = self.permit.permitted(datum)
        checked = self.conflict_check.is_complete(name, datum)
        if not self._uniform:
            rival_claims = self._rivals(datum)
            decided = decide(self._situation(datum, holding, rival_claims, permitted, checked))
            must_wait = decided is Step.TAKE and self.awaits_appended_units(datum, holding)
            return Step.REST if must_wait else decided
        phase = holding.claim.phase
        if permitted and phase is Phase.UNSURE and self._awaits_readiness(datum, holding):
            return Step.REST
        claimants = self.cluster_view.claimants(name, datum)
        may_acquire = self.cluster_view.caretaking.may_acquire(name, datum)
        # In a uniform system, data points with the same claimants and phases have the same rivals.
        claims_key = may_acquire, *claimants, *claimants.values()
        key = (
            phase,
            holding.claim.progress,
            holding.evidence.recorded,
            holding.hook.failures is None,
            holding.outdated is None,
            datum in placement.wanted,
            datum in placement.provisional,
            placement.next_owner(datum),
            claims_key,
            self.cluster_view.precedence.hidden_rival(name, datum, phase),
            permitted,
            checked,
        )
        step = self._steps.get(key)
        if step is None:
            rivals = self._summaries.get(claims_key)
            if rivals is None:
                rivals = self._rivals(datum)
                self._summaries[claims_key] = rivals
            situation = self._situation(datum, holding, rivals, permitted, checked)
            step = decide(situation)
            self._steps[key] = step
        return step

    def ends_start(self, datum: str, holding: Holding) -> bool:
        """Return whether to abandon a running start: only if its result would be released too.

        The placement can briefly name a peer that is still joining. If that peer then waits for a
        failback, the data point stays here, and its start would have been abandoned in vain.
        """
        once_held = replace(holding, claim=replace(holding.claim, phase=Phase.HELD))
        return all(self.step(datum, state) is Step.RELEASE for state in (holding, once_held))

    def awaits_appended_units(self, datum: str, holding: Holding) -> bool:
        """Return whether `alive` would start units that a former data point may still run (R2)."""
        if holding.shorter_down is None:
            return False
        return self.cluster_view.obstacle(self.system.name, datum) is not None

    def cleanable(self, datum: str, holding: Holding, table: ResourceTable) -> bool:
        """Return whether a pending cleanup may run now."""
        if holding.stray:
            return self.may_stop_stray(datum, table)
        is_pending = holding.cleaning and holding.phase is None
        # In a disabled system, no `alive` takes the place of the intended owner's cleanup.
        is_unwanted = self.system.disabled or not (self.ending or datum in self.placement.wanted)
        due = is_pending and is_unwanted and self.acting
        return due and not self.left_to_cohost(datum, holding, table)

    def may_stop_stray(self, datum: str, table: ResourceTable) -> bool:
        """Return whether units that run here without a claim are certainly a second instance.

        Unless a peer on a different host holds the data point, an operator may be running the only
        one. An operator who has paused this node or that peer, or disabled the system, is at work.
        """
        view = self.cluster_view
        name = self.system.name
        claims = view.present_claimants(name, datum)
        holders = [id for id, phase in claims.items() if phase is Phase.HELD]
        is_held_elsewhere = bool(holders) and not view.cohosts.serve(name, datum)
        is_suspended = self.system.disabled or table.paused or any(map(view.has_pause, holders))
        return self.system.remove_on_start and self.ready and is_held_elsewhere and not is_suspended

    def left_to_cohost(self, datum: str, holding: Holding, table: ResourceTable) -> bool:
        """Return whether a possible leftover may be the VIP of a peer on this host (R4)."""
        view = self.cluster_view
        name = self.system.name
        if holding.phase not in (None, Phase.UNSURE) or not view.cohosts.of(name):
            return False
        claims = view.claims(name, datum)
        # A cohost may be about to serve it. A node that releases everything cannot wait to find
        # out, so it trusts its own record that the VIP is its own.
        can_wait = not (self.ending and holding.evidence.recorded)
        for id in view.cohosts.sharing(table.down(datum, holding)):
            has_unknown_claims = id in claims and claims[id] is None
            may_serve_soon = has_unknown_claims or self.placement.owners.get(datum) == id
            if claims.get(id) in SERVING or (can_wait and may_serve_soon):
                return True
        return False

    def _awaits_readiness(self, datum: str, holding: Holding) -> bool:
        """Recognize, without summarizing all rivals, an unsure claim that must wait for readiness.

        When a new cluster starts, every node has such a claim on every data point. This is only a
        shortcut: `decide` also rests on a permitted unsure claim while the node is neither acting
        nor ending, and no peer serves the data point.
        """
        if self.acting or self.ending or self.excluded or self.giving_way is not GivingWay.NOTHING:
            return False
        claims = self.cluster_view.claimants(self.system.name, datum)
        return holding.hook.error is None and set(claims.values()).isdisjoint(SERVING)

    @cached_property
    def _uniform(self) -> bool:
        """True if no obstacle or group sets data points apart, so that steps can be cached."""
        return self.cluster_view.uniform(self.system.name)

    def _rivals(self, datum: str) -> RivalClaims:
        view = self.cluster_view
        summarize = view.rivals if self.system.type in ONE_OWNER else view.obstacle_rivals
        return summarize(self.system.name, datum)

    def _situation(
        self, datum: str, holding: Holding, rivals: RivalClaims, permitted: bool, checked: bool
    ) -> Situation:
        """Collect the inputs of `decide`; `step` must have each in its cache key.

        `acting`, `ending` and `permitted` are refined here for the one data point.

        :param permitted: whether this node has the lease, or needs none.
        :param checked: whether the check for concurrent claims is complete, or unnecessary.
        """
        cluster_view = self.cluster_view
        placement = self.placement
        name = self.system.name
        # Without leases, two nodes may claim at once; that is settled before `alive` starts (R2).
        may_conflict = _is_idle(holding) and checks_conflicts(self.system)
        # If all claimants are only taking it (not `blocked`), the earliest server (`first`) wins.
        loses_tie = may_conflict and not (rivals.blocked or rivals.first)

        # A stand-in serves an outdated node's data point, unless a peer's claim will last (R7).
        stands_in = datum in placement.provisional and rivals.vacant
        assigned = datum in placement.wanted or stands_in
        can_serve = self.equipped or holding.phase is Phase.HELD

        # An outdated node cannot always see who else needs its resource. Such a hidden rival is
        # POSSIBLE if it may serve the resource, and PREVAILING if this node must give way (R7).
        hidden_rival = cluster_view.precedence.hidden_rival(name, datum, holding.phase)
        # A peer without gossip has proved that it serves this VIP (R12).
        has_given_way = (name, datum) in cluster_view.yielded
        heir_ready = self._is_heir_ready(datum, holding, assigned=assigned)
        # A node that a relay keeps in the cluster hands over without quorum (R1).
        hands_over = heir_ready and not assigned and self._gives_way(datum, holding)
        return Situation(
            phase=holding.phase,
            started=holding.claim.started,
            begun=holding.claim.begun,
            failed=holding.hook.error is not None,
            outdated=holding.outdated is not None,
            wanted=assigned and can_serve,
            acting=self.acting or (rivals.served and self._yields(holding)),
            planning=cluster_view.caretaking.may_acquire(name, datum),
            ending=self.ending or self.excluded or has_given_way or hands_over,
            contested=rivals.contested,
            blocked=rivals.blocked or (may_conflict and rivals.contested),
            served_elsewhere=rivals.served or hidden_rival is not HiddenRival.NONE,
            outranked=rivals.outranked or hidden_rival is HiddenRival.PREVAILING or loses_tie,
            outranking=rivals.outranking,
            heir_ready=heir_ready,
            permitted=permitted and (checked or not may_conflict),
        )

    def _gives_way(self, datum: str, holding: Holding) -> bool:
        """Return whether a relayed node gives a data point up; even a leftover may still work."""
        if not self.giving_way.covers(holding.phase):
            return False
        if self.system.type not in ONE_OWNER:
            return True
        return not self.cluster_view.candidates(self.system.name).nobody_fit

    def _is_heir_ready(self, datum: str, holding: Holding, *, assigned: bool) -> bool:
        """Return whether the next owner is ready, so that this node may release a data point."""
        if self.system.type not in ONE_OWNER:
            return self._leaves_no_gap(datum, holding)
        next_owner = self.placement.next_owner(datum)
        if next_owner is None or not self.cluster_view.ready(next_owner, self.system.name, datum):
            return False
        hands_over = holding.phase is Phase.HELD and not assigned
        precedence = self.cluster_view.precedence
        if hands_over and precedence.delays_handover(self.system.name, datum, next_owner):
            return False
        if hands_over and self._awaits_record(datum, next_owner):
            return False
        return not hands_over or self._voters_allow_handover

    def _awaits_record(self, datum: str, next_owner: str) -> bool:
        """Return whether an outdated record delays a handover; it prolongs no known overlap."""
        name = self.system.name
        has_two_owners = self.cluster_view.claimants(name, datum).get(next_owner) is Phase.HELD
        return not has_two_owners and self.cluster_view.awaits_record(name)

    @cached_property
    def _voters_allow_handover(self) -> bool:
        """True unless a working owner must stay, because the next one might get no lease."""
        if self.voter_poll is None or not self.cluster_view.waits_for_voters(self.system.name):
            return True
        return self.voter_poll.confirm(self.system)

    def _leaves_no_gap(self, datum: str, holding: Holding) -> bool:
        """Return False only for a surplus replica that must stay until a peer has one."""
        surplus = holding.phase is Phase.HELD and datum not in self.placement.wanted
        if self.system.type in ONE_OWNER or not surplus:
            return True
        return self.cluster_view.replaced(self.system.name, datum)

    def _yields(self, holding: Holding) -> bool:
        """Return whether a leftover yields to an owner, although this node is not acting (R4).

        It does not wait for a slow first health check. If it is claimed only because the journal
        was missing or incomplete, or this node is relayed, it does not wait for quorum either.
        """
        is_leftover = holding.phase in (Phase.UNSURE, Phase.RELEASING)
        is_relayed = self.giving_way is not GivingWay.NOTHING
        return is_leftover and (self.ready or is_relayed or not holding.evidence.recorded)


def _is_idle(holding: Holding) -> bool:
    """Return whether a data point has no claim, or only one under which nothing has started."""
    return holding.phase is None or holding.claim.is_idle


def checks_conflicts(system: System) -> bool:
    """Return whether a system needs claim conflict checks: single-owner, and without leases."""
    return system.type in ONE_OWNER and not system.exclusive
