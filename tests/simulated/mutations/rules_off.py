"""The fault tolerance rules of docs/internals/design.md, and the patches that disable them.

A rule is disabled by replacing the function that implements it; flip has no switch for this. The
rule's saved schedule must then violate an invariant, and random schedules must find a violation
too: see `tests.simulated.mutations`.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any
from unittest.mock import patch

import flip.cluster.membership.probe
import flip.cluster.membership.roster
import flip.reconciler.candidacy.damping
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Held
from flip.cluster.leases import hold_down, lease, promises
from flip.cluster.leases.claimant import Claimant
from flip.cluster.leases.hold_down import VoterHoldDown
from flip.cluster.leases.lease import LeaseTerms
from flip.cluster.leases.lease_server import LeaseServer
from flip.cluster.leases.transport import LeaseTransport
from flip.cluster.leases.voter import PendingGrant, Voter
from flip.cluster.membership.anti_entropy import AntiEntropy
from flip.cluster.membership.datagram import GossipProtocol
from flip.cluster.membership.detector import Detector
from flip.cluster.membership.dissemination import Dissemination
from flip.cluster.membership.member import Change, Member
from flip.cluster.membership.own_record import OwnRecord
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.service import Membership
from flip.cluster.membership.triggered_probes import Sweep
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.messages import ClaimNumber, GrantRequest, Record, Status, Update
from flip.config import Config
from flip.guard.core import GuardCore
from flip.guard.fallback import FallbackGuard
from flip.guard.handle import GuardHandle
from flip.guard.takeover import LockWaiter
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.candidacy.readiness import Readiness
from flip.reconciler.changes.orphaned import OrphanedResources
from flip.reconciler.cluster.cluster_view import NO_RIVALS, ClusterView
from flip.reconciler.exits.shutdown import Shutdown
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.outdated.config_ranks import ConfigRanks
from flip.reconciler.per_system.attempts import AttemptResult, Attempts
from flip.reconciler.per_system.claim_conflicts import ClaimConflictCheck
from flip.reconciler.per_system.placement import SystemPlacement
from flip.reconciler.per_system.situations import Situations
from flip.reconciler.reannouncer import Reannouncer
from flip.reconciler.reconciler import Reconciler
from tests.simulated.mutations.address_rules_off import ADDRESS_RULES
from tests.simulated.mutations.rule import Rule, Settings, false, nothing


@contextmanager
def switched_off(name: str) -> Iterator[None]:
    """Disable one rule within the context."""
    with ExitStack() as stack:
        for target, attribute, replacement in RULES[name].patches:
            stack.enter_context(patch.object(target, attribute, replacement))
        yield


def _true(*args: object, **kw: object) -> bool:
    return True


def _rank_like_ours(self: ConfigRanks, id: str) -> tuple[int, bytes]:
    return self.own


def _outdated_record_wins(new: Record, old: Record | None) -> bool:
    return new != old


def _tie_stays(new: Record, old: Record | None) -> bool:
    return old is None or new.stamp > old.stamp


_merge_votes = Roster._merge_votes


def _votes_ahead_are_lost(self: Roster, member: Member, update: Update) -> None:
    if member.record is None or update.accused <= member.record.incarnation:
        _merge_votes(self, member, update)


def _votes_of_any_incarnation(self: Member) -> frozenset[str]:
    return self.voters


def _accuse_present(self: Detector, suspect: str, incarnation: int, witnessed: bool) -> None:
    if self._roster.present(suspect):
        self._roster.accuse(suspect, self._roster[suspect].incarnation, (self._roster.me,))


def _ack_of_any_age(self: QuorumTracker, member: str, sent: float) -> None:
    _acked(self, member, self._seconds())


_acked = QuorumTracker.acked


def _no_epoch_after_stall(self: Membership, silence: float) -> None:
    self.health.worsen(f"nothing ran for {silence:.1f} s")


_judge = QuorumTracker.judge


def _ignore_silent_peers(self: QuorumTracker) -> bool:
    silent, self.silent_since = self.silent_since, {}
    changed = _judge(self)
    self.silent_since = silent
    return changed


def _ready_with_quorum(self: QuorumTracker, needed: int) -> bool:
    return self._reaches_quorum(needed)


def _all_peers(self: ClusterView, system: str) -> frozenset[str]:
    return frozenset(self._roster.others)


def _unknown_peers_claim_nothing(
    self: ClusterView, system: str, datum: str
) -> dict[str, Phase | None]:
    return {id: phase for id, phase in _claims(self, system, datum).items() if phase is not None}


_claims = ClusterView.claims


def _dead_nodes_keep_claims(self: ClusterView, system: str, datum: str) -> dict[str, Phase | None]:
    return {**self.claimants(system, datum), **_claims(self, system, datum)}


def _hooks_before_claims(self: Reconciler) -> None:
    postponed: list[dict[str, Any]] = []
    with patch.object(self._membership.own, "amend", lambda **kw: postponed.append(kw)):
        _run_pass(self)
    for changes in postponed:
        self._membership.own.amend(**changes)


_run_pass = Reconciler._run_pass


_after_down = Attempts._after_down


def _failed_down_is_done(self: Attempts, holding: Holding, error: Any) -> AttemptResult:
    end = _after_down(self, holding, error)
    return AttemptResult.GONE if end is AttemptResult.FAILED else end


_remember, _record = ResourceTable.remember, ResourceTable._record


def _journal_complete(self: ResourceTable, recorded: Iterable[Held], *, complete: bool) -> None:
    _remember(self, recorded, complete=True)


def _journal_forgotten(self: ResourceTable, recorded: Iterable[Held], *, complete: bool) -> None:
    _remember(self, (), complete=True)


def _kept_without_alive(self: ResourceTable, recorded: Iterable[Held], *, complete: bool) -> None:
    _remember(self, recorded, complete=complete)
    for datum, holding in self.holdings.items():
        if holding.phase is Phase.UNSURE and holding.evidence.recorded:
            self.hold(datum)


def _recorded_when_held(self: ResourceTable, datum: str, phase: Phase) -> None:
    self._changed[datum] = self.holdings[datum].phase
    if phase is not Phase.TAKING:
        _record(self, datum, phase)


_leave = Shutdown.leave


async def _leave_anyway(self: Shutdown, *arguments: Any) -> bool:
    clean = await _leave(self, *arguments)
    if not clean:
        self._membership.own.amend(status=Status.LEFT)
        self._membership.push_to_all()
    return clean


def _no_penalty(downs: int) -> float:
    return 0.0


def _no_rivals(self: ClusterView, system: str, datum: str) -> Any:
    return NO_RIVALS


def _ready_by_its_record(self: ClusterView, id: str, system: str, datum: str) -> bool:
    record = self._roster[id].record
    return record is not None and record.status == Status.ACTIVE


_updates = Dissemination.updates


def _suspects_are_not_notified(self: Dissemination, peer: str, **kw: Any) -> tuple[Update, ...]:
    return tuple(update for update in _updates(self, peer, **kw) if update.member != peer)


def _votes_are_not_refuted(self: OwnRecord, change: Change) -> None:
    if change.member == self._roster.me and not self._roster[self._roster.me].voters:
        _own_changed(self, change)


_own_changed = OwnRecord._changed


def _ready_though_behind(self: ClusterView, id: str, system: str, datum: str) -> bool:
    with patch.object(self.ranks, "own", (-1, b"")):
        return _ready(self, id, system, datum)


_ready = ClusterView.ready


def _sweep_again(self: Sweep, suspect: str) -> None:
    self._swept.clear()
    self._waiting.clear()
    self._width = 1000
    self._widen()


_voter_init = Voter.__init__


def _grants_are_forgotten(self: Voter, config: Config, store: Journal, **kw: Any) -> None:
    store.revoke(list(store.grants()))
    _voter_init(self, config, store, **kw)


def _grants_are_old(self: Voter, config: Config, store: Journal, **kw: Any) -> None:
    _voter_init(self, config, store, **kw)
    times = self._ledger._promises
    times._promised = dict.fromkeys(times._promised, -math.inf)


_hold_down_init = VoterHoldDown.__init__


def _no_hold_down(self: VoterHoldDown, config: Config, clock: Any, *others: Any) -> None:
    _hold_down_init(self, config, clock, *others)
    self._seconds, self.until = 0.0, clock.seconds()


_answered = Claimant.answered


def _as_old_as_received(
    self: Claimant, voter: str, nonce: int, granted: Iterable[tuple[str, ClaimNumber]], now: float
) -> list[str]:
    question = self._requests.get(nonce)
    if question is not None:
        self._requests[nonce] = replace(question, sent=now)
    return _answered(self, voter, nonce, granted, now)


def _once_granted(self: Claimant, datum: str, now: float) -> bool:
    return len(self.grants(datum)) >= self.terms.quorum


_requested = LeaseServer._requested


def _granted_before_fsync(self: LeaseServer, awards: Sequence[PendingGrant]) -> None:
    if awards:
        self._persist({award.point: award.grant for award in awards})
        self._kept(True, awards)


def _records_release(self: LeaseServer, sender: str, request: GrantRequest) -> None:
    for (system, datum), (grant, _) in self.voter.granted().items():
        claims = self._transport._protocol._roster[grant.node].claims
        if claims is not None and datum not in claims.get(system, {}):
            now = self._clock.seconds()
            self.voter.release(grant.node, system, ((datum, grant.number),), now)
    _requested(self, sender, request)


def _whole_lease_permits(self: LeaseTerms) -> float:
    return self.lease


_released = Voter.release


def _release_any_claim_number(
    self: Voter, sender: str, system: str, points: Any, now: float
) -> list[Any]:
    for datum, _ in points:
        grant = self._ledger.grants().get((system, datum))
        if grant is not None and grant.node == sender:
            self._ledger._store.revoke([(system, datum)])
    return _released(self, sender, system, points, now)


def _quarter_of_a_lease(lease: float) -> float:
    return lease / 4


def _no_drift(lease: float) -> float:
    return lease


def _by_hooks(settings: Settings) -> bool:
    return "provider" not in settings


def _ignore_deadline(self: GuardCore, point: Any, state: Any, why: str) -> None:
    state.at = None


_claimant_init = Claimant.__init__


def _forget_leftovers(self: Claimant, *args: Any, **kw: Any) -> None:
    _claimant_init(self, *args, **kw)
    self._leftovers.clear()


_expire = Claimant.expire


def _never_withdrawn(self: Claimant, now: float) -> list[tuple[str, ClaimNumber]]:
    for batch in self._batches:
        batch.split = None
    return _expire(self, now)


def _renewed_with_the_lease(self: LeaseTerms) -> float:
    return self.lease


def _one_voter_is_enough(voters: int) -> int:
    return 1


def _no_age(self: Claimant, datum: str) -> float | None:
    granted = self.grants(datum)
    if len(granted) < self.terms.quorum:
        return None
    return max(granted.values()) + self.terms.permit


RULES: Mapping[str, Rule] = {
    "R1": Rule(
        "A node acts only while it has quorum.",
        [(QuorumTracker, "_reaches_quorum", _true), (QuorumTracker, "judge", _ignore_silent_peers)],
    ),
    "R1+": Rule(
        "A node that starts or returns finishes the initial sync first.",
        [(QuorumTracker, "_is_ready", _ready_with_quorum)],
    ),
    "D5": Rule(
        "After a stall, only fresh acks count.",
        [(Membership, "_late", _no_epoch_after_stall)],
    ),
    "R2": Rule(
        "No node acquires a data point that a present peer claims.",
        [(ClusterView, "rivals", _no_rivals)],
    ),
    "R2-heard": Rule(
        "Peers that may be acquiring the same data point are asked before `alive` runs.",
        [(ClaimConflictCheck, "is_complete", _true)],
    ),
    "R2-first": Rule(
        "Of several nodes that have only claimed a data point, one goes first.",
        [(ClusterView, "_later", _all_peers)],
    ),
    "R2-unheard": Rule(
        "A peer with no known record counts as claiming everything.",
        [(ClusterView, "claims", _unknown_peers_claim_nothing)],
    ),
    "R2-gone": Rule(
        "A data point that only dead nodes claim is acquired.",
        [(ClusterView, "claims", _dead_nodes_keep_claims)],
    ),
    "R3-first": Rule(
        "The claim is journaled and published before the hook runs.",
        [(Reconciler, "_run_pass", _hooks_before_claims)],
    ),
    "R3-journal": Rule(
        "An acquisition is journaled before its hook runs.",
        [(ResourceTable, "_record", _recorded_when_held), (Journal, "hold_all", nothing)],
    ),
    "R3-down": Rule(
        "A claim ends only when `down` has succeeded.",
        [(Attempts, "_after_down", _failed_down_is_done)],
    ),
    "R4-unclean": Rule(
        "With an incomplete journal, any resource may be active.",
        [(ResourceTable, "remember", _journal_complete)],
    ),
    "R4-journal": Rule(
        "A resource that the journal records may be active.",
        [(ResourceTable, "remember", _journal_forgotten)],
    ),
    "K1": Rule(
        "`alive` runs again for a data point that is kept after a restart.",
        [(ResourceTable, "remember", _kept_without_alive)],
    ),
    "R5": Rule(
        "A node that still has a claim never announces that it has left.",
        [(Shutdown, "leave", _leave_anyway)],
    ),
    "R6": Rule(
        "After two nodes held a data point, the remaining owner re-announces it.",
        [(Reannouncer, "member_changed", nothing), (Reannouncer, "repeat", nothing)],
    ),
    "R7": Rule(
        "The highest-ranking configuration determines the placement.",
        [(ConfigRanks, "planning", _true), (ConfigRanks, "of", _rank_like_ours)],
    ),
    "R7-heir": Rule(
        "Nothing is handed over to a node with an outdated configuration.",
        [(ClusterView, "ready", _ready_though_behind)],
    ),
    "R7-deputies": Rule(
        "Up-to-date nodes serve the unowned data points of an outdated node.",
        [(SystemPlacement, "_place_provisionally", nothing)],
    ),
    "R4-newcomer": Rule(
        "A claim based only on a missing journal yields to any other node.",
        [(Situations, "_yields", nothing)],
    ),
    "K5": Rule(
        "Resources of an earlier configuration are released.",
        [(OrphanedResources, "remember", nothing)],
    ),
    "M5": Rule(
        "The younger of two processes with the same ID exits.",
        [(OwnRecord, "_note_duplicate", nothing)],
    ),
    "R8": Rule(
        "A flapping node waits for failback for an increasing time.",
        [(flip.reconciler.candidacy.damping, "wait_after_votes", _no_penalty)],
    ),
    "isolation": Rule(
        "An isolated node releases the systems that are configured for that.",
        [(Readiness, "isolated", False)],
    ),
    "merge": Rule(
        "The record with the higher incarnation and version wins.",
        [(flip.cluster.membership.roster, "supersedes", _outdated_record_wins)],
    ),
    "M1": Rule(
        "Failure votes that arrive before the record count.",
        [(Roster, "_merge_votes", _votes_ahead_are_lost)],
    ),
    "M2": Rule(
        "Of two records with equal stamps, the one with the greater bytes wins.",
        [(flip.cluster.membership.roster, "supersedes", _tie_stays)],
    ),
    "M3": Rule(
        "A packet's incarnation counts before the record arrives.",
        [(Roster, "witness", nothing)],
    ),
    "M4": Rule(
        "A node that is behind its own incarnation is sent its record.",
        [(GossipProtocol, "_show_its_own_record", nothing)],
    ),
    "refutation": Rule(
        "A node refutes failure votes by raising its incarnation.",
        [(OwnRecord, "_changed", _votes_are_not_refuted)],
    ),
    "votes": Rule(
        "A vote counts against the incarnation that it names.",
        [(Member, "votes", property(_votes_of_any_incarnation))],
    ),
    "vote": Rule("A node whose probe fails casts a failure vote.", [(Detector, "_vote", nothing)]),
    "D10": Rule(
        "A node's own failed probe outweighs gossip.", [(Detector, "_vote_early", nothing)]
    ),
    "D4": Rule(
        "A vote accuses the incarnation known when the probe began.",
        [(Detector, "_vote", _accuse_present)],
    ),
    "D3": Rule(
        "Only a node that reaches its peers casts failure votes.",
        [(Detector, "_others_replied", _true)],
    ),
    "M6": Rule(
        "The next owner must have answered this node directly.",
        [(ClusterView, "ready", _ready_by_its_record)],
    ),
    "K7": Rule(
        "Nothing is handed over to a silent peer, and a starting node syncs first.",
        [(QuorumTracker, "_is_ready", _ready_with_quorum), (ClusterView, "ready", _true)],
    ),
    "K8": Rule(
        "An operator can force the release of a data point whose `down` never succeeds.",
        [(Reconciler, "force_release", nothing)],
    ),
    "nonce": Rule("An ack is dated by its ping.", [(QuorumTracker, "acked", _ack_of_any_age)]),
    "S1": Rule("A sweep's own failures only widen it.", [(Sweep, "start", _sweep_again)]),
    "S2": Rule(
        "A probe tries six times, and once more when the ack is overdue.",
        [
            (flip.cluster.membership.probe, "TRIES", 3),
            (flip.cluster.membership.probe, "ENOUGH", 3),
            (Detector, "_ack_overdue_after", lambda *_: math.inf),
        ],
    ),
    "suspect": Rule(
        "A suspect is notified first.", [(Dissemination, "updates", _suspects_are_not_notified)]
    ),
    "anti-entropy": Rule(
        "Nodes whose digests keep differing exchange their full state.",
        [(AntiEntropy, "start_due", nothing)],
    ),
    "E1": Rule("A voter's grants are on its disk.", [(Voter, "__init__", _grants_are_forgotten)]),
    "E1-wait": Rule(
        "A grant is sent only once it would survive a power failure.",
        [(LeaseServer, "_award", _granted_before_fsync)],
    ),
    "E2": Rule(
        "A response is dated by the sending of its request.",
        [(Claimant, "answered", _as_old_as_received)],
    ),
    "E2-quorum": Rule(
        "A claim is dated by the oldest response of its newest quorum.",
        [(Claimant, "deadline", _no_age)],
    ),
    "E3-number": Rule(
        "A release frees the claim that it names, and older ones.",
        [(Voter, "release", _release_any_claim_number)],
    ),
    "E3-record": Rule(
        "No record, whatever it claims, frees a grant.",
        [(LeaseServer, "_requested", _records_release)],
    ),
    "E3-lease": Rule(
        "A grant that is not released is kept for a whole lease.",
        [(promises, "kept", _quarter_of_a_lease)],
    ),
    "E3-drift": Rule(
        "A grant is kept for longer than the lease, because clocks drift.",
        [(promises, "kept", _no_drift), (hold_down, "kept", _no_drift)],
    ),
    "E4-start": Rule(
        "A voter treats its stored grants as renewed when it starts.",
        [(Voter, "__init__", _grants_are_old)],
    ),
    "E4-silence": Rule(
        "A voter that lost its disk is in hold-down for a lease.",
        [(VoterHoldDown, "__init__", _no_hold_down)],
    ),
    "E5": Rule(
        "`down` starts early enough to end within the lease.",
        [(LeaseTerms, "permit", property(_whole_lease_permits))],
    ),
    "E5-age": Rule(
        "A grant is checked against the clock when it is used.",
        [(Claimant, "permitted", _once_granted)],
    ),
    "E6": Rule(
        "A claim without its quorum is withdrawn.", [(Claimant, "expire", _never_withdrawn)]
    ),
    "E7": Rule("The node that blocks a claim is queried.", [(LeaseTransport, "query", nothing)]),
    "E8": Rule(
        "An owner renews in time, with every voter.",
        [(LeaseTerms, "renewal", property(_renewed_with_the_lease))],
    ),
    "E9": Rule("A quorum is a majority.", [(lease, "majority", _one_voter_is_enough)]),
    "E9-list": Rule(
        "A node with a different voter list is granted nothing.",
        [(Voter, "objection", nothing)],
    ),
    "E10": Rule(
        "The guard releases on its own at the deadline.",
        [(GuardCore, "_force_release", _ignore_deadline)],
    ),
    "E11": Rule(
        "If no guard releases in time, the daemon does.",
        [(FallbackGuard, "force_release", nothing)],
        _by_hooks,
    ),
    "E11-turn": Rule(
        "The daemon kills a guard that missed a deadline, to take over its lock.",
        [(GuardHandle, "dismiss", nothing)],
        _by_hooks,
    ),
    "E11-left": Rule(
        "The hooks of a dead guard are waited for.",
        [(LockWaiter, "blocked_until", nothing)],
        _by_hooks,
    ),
    "E-start": Rule(
        "A restarted owner runs `down` before it returns its grants.",
        [(Claimant, "__init__", _forget_leftovers)],
    ),
    "R3-out": Rule(
        "A node that could not hold a data point does not displace a working owner.",
        [(Quarantine, "_served", false)],
    ),
    **ADDRESS_RULES,
}
