"""A read-only view of what a simulated node believes, which may be wrong.

The invariants and reports look inside a node only through this module. Everything else that they
read is a fact of the simulated world: what machines serve, the hooks that ran, and the faults.

A `Point` is a pair of a system's name and a data point's ID. A claim is a node's announcement that
it acquires, holds or releases a data point; a holding is its local state for that data point. R1
and R7 are ownership rules in docs/internals/design.md.

Each method only reads a part of the node, and translates it into one question. Unless a method
handles their absence, the node must know the system and the member that it is asked about.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Set

from flip.addresses.networks import link_verdicts
from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.cloud.system import SUBJECT
from flip.cluster.journal.store import EventDetails
from flip.cluster.membership.member import State
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import (
    ROLE_CAUSES,
    EligibilityState,
    ExclusionCause,
    eligibility_state,
)
from flip.cluster.wire.messages import Record
from flip.cluster.wire.roles import RoleReport, Term, role_report
from flip.monitoring.assessment.status_queries import unknown_routes
from flip.monitoring.reports.availability import data_status
from flip.monitoring.reports.status import status
from flip.node.node import Node
from flip.reconciler.local.holding import Holding
from flip.simulation.health_sample import HealthSample


class Beliefs:
    """One node's view of itself and of its peers."""

    __slots__ = ("_node", "_parts")

    def __init__(self, node: Node) -> None:
        self._node = node
        self._parts = node.parts

    # What the node publishes.

    @property
    def record(self) -> Record:
        """The membership record that the node gossips."""
        return self._parts.membership.own.record

    @property
    def claims(self) -> Mapping[str, Mapping[str, Phase]]:
        """The claims that the node gossips, by system and data point."""
        return self._parts.membership.own.claims

    def claim(self, point: Point) -> Phase | None:
        """Return the phase of the node's claim on a data point, or None without a claim."""
        system, datum = point
        return self.claims.get(system, {}).get(datum)

    # Its view of the membership.

    @property
    def gossips(self) -> bool:
        """False once the node has stopped its membership service."""
        return bool(self._parts.membership.running)

    @property
    def has_quorum(self) -> bool:
        return self._parts.membership.has_quorum

    @property
    def ready(self) -> bool:
        return self._parts.membership.ready

    @property
    def probe_multiplier(self) -> int:
        """The factor by which the node's local health score lengthens its probes."""
        return self._parts.membership.health.multiplier

    @property
    def digest(self) -> object:
        """A value that is equal on nodes whose rosters agree."""
        return self._parts.membership.roster.digest

    @property
    def peers(self) -> Iterable[str]:
        return self._parts.membership.roster.others

    @property
    def confirmed_down(self) -> Set[str]:
        """The peers for which an operator's `flip confirm-down` still counts."""
        return self._parts.membership.roster.confirmed

    @property
    def stopped_or_confirmed_down(self) -> Set[str]:
        """`confirmed_down`, and the peers that have announced their exit."""
        return {*self.confirmed_down, *self._parts.membership.roster.left}

    @property
    def voted_down_incarnation(self) -> int:
        """The node's last incarnation that it knows a quorum to have voted down."""
        return self._parts.membership.roster.voted_down_incarnation

    def state(self, member: str) -> State:
        """Return a member's state; one that the node does not list has left."""
        roster = self._parts.membership.roster
        return roster.state(member) if member in roster else State.LEFT

    def incarnation_of(self, peer: str) -> int:
        """Return the highest incarnation of a peer that the node has heard of."""
        return self._parts.membership.roster[peer].reported_incarnation

    def reaches(self, peer: str) -> bool:
        """Return whether a peer is present, and has not missed the node's last probe."""
        membership = self._parts.membership
        missed = membership.quorum_tracker.reachable.get(peer) is False  # None: no result yet
        return membership.roster.present(peer) and not missed

    def knows_claim(self, member: str, point: Point) -> bool:
        """Return whether the node knows of a member's claim, even if that member is down."""
        roster = self._parts.membership.roster
        if member not in roster:
            return False
        system, datum = point
        claims = roster[member].claims or {}
        return datum in claims.get(system, {})

    def present_ranks(self) -> set[tuple[int, bytes]]:
        """Return the version and digest of the configuration that each present member reports."""
        roster = self._parts.membership.roster
        records = [member.record for member in roster if roster.present(member.id)]
        return {(record.config_version, record.config_digest) for record in records if record}

    # Its view of the placement.

    @property
    def may_act(self) -> bool:
        """True if R1 lets the node acquire and hand over."""
        return self._parts.reconciler.readiness.open

    def manages(self, system: str) -> bool:
        """Return whether the node runs a system, even one that it is removing."""
        return system in self._parts.reconciler.systems

    def placement_is_current(self, system: str) -> bool:
        """Return whether the node runs a system, and no newer placement waits for its `delay`."""
        reconciler = self._parts.reconciler.systems.get(system)
        return reconciler is not None and not reconciler.placement.waiting

    def must_not_serve(self, system: str) -> bool:
        """Return whether the node releases a whole system, even without a next owner."""
        reconciler = self._parts.reconciler.systems.get(system)
        if reconciler is None or reconciler.ending:  # the system was removed from this node
            return True
        if reconciler.placement.candidates.releases:
            return True
        return self._parts.reconciler.eligibility.state(system) is EligibilityState.EXCLUDED

    def eligibility_states(self, system: str) -> set[EligibilityState]:
        """Return the states that the present servers of a system advertise."""
        return set(self._parts.reconciler.cluster_view.eligibility_states(system).values())

    def knows_eligible_node(self, system: str) -> bool:
        """Return whether a server is eligible, and the node does not stand in for it (R7)."""
        view = self._parts.reconciler.cluster_view
        states = view.eligibility_states(system)
        servers = states.keys() - view.caretaking.passed_over(system)
        return any(states[id] is EligibilityState.FIT for id in servers)

    def defers_to_primary(self, system: str) -> bool:
        """Return whether the node excludes itself, because a different one is or was primary."""
        return self._parts.reconciler.eligibility.has(ExclusionCause.BARRED, system)

    def awaits_peers(self, system: str) -> bool:
        """Return whether the node waits for silent peers, which may have replaced it as primary."""
        return system in self._parts.reconciler.roles.waits.awaited

    def holds(self, system: str) -> bool:
        """Return whether the node holds a part of a system now; its published claims may lag."""
        return Phase.HELD in self._parts.reconciler.claims().get(system, {}).values()

    def is_silent(self, system: str) -> bool:
        """Return whether the node's role check gets no answer."""
        return self._parts.reconciler.eligibility.is_silent(system)

    def is_excluded_by_role(self, system: str) -> bool:
        """Return whether the node must not serve because of its role, or that of a peer."""
        exclusions = self._parts.reconciler.eligibility.exclusions
        return any(
            exclusion.system == system and exclusion.cause in ROLE_CAUSES
            for exclusion in exclusions
        )

    def term(self, system: str) -> Term:
        """Return the latest term that the node knows; its published report may lag."""
        return self._parts.reconciler.roles.states[system].term

    def role_report(self, member: str, system: str) -> RoleReport:
        """Return what a peer, or the node itself, has last reported about its role."""
        return role_report(self._parts.membership.roster[member].record, system)

    def next_owner(self, point: Point) -> str | None:
        """Return the node that the placement selects for a data point."""
        system, datum = point
        return self._parts.reconciler.systems[system].placement.next_owner(datum)

    def wants(self, point: Point) -> bool:
        """Return whether the node's placement selects it as the owner or as the stand-in."""
        system, datum = point
        placement = self._parts.reconciler.systems[system].placement
        return datum in placement.wanted or datum in placement.provisional

    def rival_claims(self, point: Point) -> Mapping[str, Phase | None]:
        """Return the claims of the peers that are neither down nor left; None if unknown."""
        return self._parts.reconciler.cluster_view.claims(*point)

    def awaited_holders(self, point: Point) -> Iterable[str]:
        """Return the peers that may still hold a data point from before it became exclusive."""
        return self._parts.reconciler.former_holders.awaited(*point)

    def points_with_state(self) -> list[Point]:
        """Return the data points for which the node has a `holding`."""
        systems = self._parts.reconciler.systems
        return [(name, datum) for name, system in systems.items() for datum in system.holdings]

    def holding(self, point: Point) -> Holding | None:
        """Return the node's local state of a data point, if it has any."""
        system, datum = point
        reconciler = self._parts.reconciler.systems.get(system)
        return None if reconciler is None else reconciler.holdings.get(datum)

    # Its own resources. `is_held`, `is_retry`, `is_adopted` and `is_restoring` require a holding,
    # which a data point has while its hook starts.

    def _holding(self, point: Point) -> Holding:
        system, datum = point
        return self._parts.reconciler.systems[system].holdings[datum]

    def is_held(self, point: Point) -> bool:
        """Return whether the node has finished acquiring a data point."""
        return self._holding(point).phase is Phase.HELD

    def is_retry(self, point: Point) -> bool:
        """Return whether the previous attempt failed, even one that started no hook."""
        return self._holding(point).hook.error is not None

    def is_adopted(self, point: Point) -> bool:
        """Return whether this run has held a data point ever since a graceful restart."""
        return self._holding(point).claim.inherited

    def is_restoring(self, point: Point) -> bool:
        """Return whether the node is bringing an expired data point back without quorum."""
        return self._holding(point).claim.restoring

    def is_outdated(self, point: Point) -> bool:
        """Return whether a change requires the release of a data point."""
        holding = self.holding(point)
        return holding is not None and holding.outdated is not None

    def is_handing_over(self, point: Point) -> bool:
        """Return whether this is the first attempt to release in a system that stays."""
        system, datum = point
        reconciler = self._parts.reconciler.systems.get(system)
        if reconciler is None or reconciler.ending or datum not in reconciler.holdings:
            return False
        holding = self._holding(point)
        return holding.phase is Phase.RELEASING and not holding.hook.failure_count

    def is_voluntary_handover(self, point: Point) -> bool:
        """Return `is_handing_over`, unless a configuration change or a lease forces the release."""
        system, datum = point
        return (
            self.is_handing_over(point)
            and self._holding(point).outdated is None
            and datum in self._parts.reconciler.systems[system].points  # still configured
            and not self.lease_expired(point)
        )

    def is_running_hook(self, point: Point, event: str | None = None) -> bool:
        """Return whether the node awaits the result of the hook for `event`, or of any hook."""
        holding = self.holding(point)
        running = None if holding is None else holding.hook.activity.value
        return running is not None and event in (None, running)

    def awaits_retry(self, datum: str) -> bool:
        """Return whether a hook of a data point, in any system, is waiting for its backoff."""
        reconcilers = self._parts.reconciler.systems.values()
        return any(
            datum in system.holdings and system.holdings[datum].hook.retry for system in reconcilers
        )

    def is_busy(self, system: str) -> bool:
        """Return whether a system's `alive` or `down` is running, or has failed."""
        holdings = self._parts.reconciler.systems[system].holdings.values()
        return any(holding.hook.is_acting or holding.hook.error for holding in holdings)

    def releases_former(self, system: str) -> bool:
        """Return whether the node has yet to release data points that a system no longer lists."""
        return any(held.system == system for held in self._parts.reconciler.orphaned.left())

    def has_failures(self, system: str) -> bool:
        """Return whether the node reports a failed hook for any data point of a system."""
        return bool(self._parts.reconciler.systems[system].failures())

    @property
    def adopted_resources(self) -> bool:
        """True if this run took over the resources of a graceful restart."""
        return bool(self._parts.adopted)

    @property
    def has_stopped_for_restart(self) -> bool:
        """True if this run has ended in ``flip restart``."""
        return self._node.next_ticket is not None

    @property
    def journal_was_complete(self) -> bool:
        """True if the state database listed everything that the previous run held."""
        return self._node.journal.clean

    # Leases.

    def lease_expired(self, point: Point) -> bool:
        """Return whether the node's lease on a data point has run out."""
        system, datum = point
        permit = self._parts.lease_client.permits.get(system)
        return permit is not None and permit.lapsed(datum)

    @property
    def stays_as_voter(self) -> bool:
        """True while the node's shutdown waits for a peer that needs its grants (E17)."""
        return any("lease voter" in awaited for awaited in self._node.parts.shutdown.awaited)

    @property
    def can_grant(self) -> bool:
        """False while the node, as a lease voter, is in hold-down or refuses all requests."""
        return not (self._parts.hold_down.alarm or self._parts.lease_server.voter.barred())

    # Its networks.

    def links_excluded_as(self, cause: ExclusionCause) -> set[tuple[str, str]]:
        """Return each system and interface for which the link watch has imposed a cause."""
        return {
            (exclusion.system, exclusion.subject.removeprefix(link_verdicts.SUBJECT))
            for exclusion in self._parts.reconciler.eligibility.exclusions
            if exclusion.cause is cause and exclusion.subject.startswith(link_verdicts.SUBJECT)
        }

    def state_without_link_watch(self, system: str) -> EligibilityState | None:
        """Return the state that the other exclusions impose; None if the link watch has none."""
        exclusions = self._parts.reconciler.eligibility.exclusions
        present = [exclusion for exclusion in exclusions if exclusion.system == system]
        others = [other for other in present if not other.subject.startswith(link_verdicts.SUBJECT)]
        if others == present:
            return None
        return max((other.cause.state for other in others), default=EligibilityState.FIT)

    @property
    def is_stranded(self) -> bool:
        """True while the node excludes itself, because it alone has lost the cluster's network."""
        return bool(self._parts.reconciler.eligibility.excluded_by(ExclusionCause.STRANDED))

    # Its cloud.

    def holds_point(self, point: Point) -> bool:
        """Return whether the node holds a data point now; its published claims may lag."""
        system, datum = point
        return self._parts.reconciler.claims().get(system, {}).get(datum) is Phase.HELD

    def is_excluded_by_cloud(self, system: str) -> bool:
        """Return whether the node is ineligible because the API fails, or has not answered yet."""
        exclusions = self._parts.reconciler.eligibility.exclusions
        return any((cause.system, cause.subject) == (system, SUBJECT) for cause in exclusions)

    def state_without_cloud(self, system: str) -> EligibilityState:
        """Return the eligibility state that the node would have if it could use the API."""
        states = (
            exclusion.cause.state
            for exclusion in self._parts.reconciler.eligibility.exclusions
            if exclusion.system == system and exclusion.subject != SUBJECT
        )
        return max(states, default=EligibilityState.FIT)

    def points_without_route(self) -> frozenset[Point]:
        """Return the claimed data points that the node does not know to be routed to it."""
        cloud = self._parts.cloud
        return frozenset() if cloud is None else cloud.defects().without_route

    def route_verdict(self, holder: str, point: Point) -> str:
        """Return how the node's health counts a holder's data point.

        That is "served", "unserved", "moving", "unknown", or "elsewhere" if it is not that holder's
        to serve.
        """
        system, datum = point
        state = data_status(self._parts)[system]
        for verdict in ("unserved", "moving"):
            if datum in state[verdict]:
                return verdict
        if datum not in state["unrouted"].get(holder, ()):
            return "served" if self.knows_claim(holder, point) else "elsewhere"
        if any(id != holder and self.knows_claim(id, point) for id in self._node.config.servers):
            return "elsewhere"
        return "unknown" if datum in unknown_routes(state) else "served"

    # Summaries.

    def has_alarm(self, code: AlarmCode, subject: str) -> bool:
        """Return whether the node itself has raised an alarm."""
        alarms = self._parts.alarms.active()
        return any((alarm.code, alarm.subject) == (code, subject) for alarm in alarms)

    def health(self) -> HealthSample:
        """Return what ``flip health`` would find now."""
        return HealthSample(status(self._parts))

    def pending_actions(self) -> Iterator[str]:
        """Describe everything that the node will still do without an operator."""
        parts = self._parts
        id = self._node.config.id
        systems = parts.reconciler.systems
        # These systems are not retried automatically.
        quarantined = {name for name, system in systems.items() if system.quarantine.indefinite}
        yield from self._pending_eligibility(quarantined)
        for name, reconciler in systems.items():
            for datum, error in reconciler.failures().items():
                given_up_for_good = name in quarantined and datum not in reconciler.holdings
                if not given_up_for_good:
                    yield f"{id}: {datum}: {error}"
            for datum, holding in reconciler.holdings.items():
                if holding.hook.is_acting:  # `verify` recurs forever
                    yield f"{id} is running {holding.hook.activity.value} for {datum}"
        if parts.reconciler.orphaned.busy:
            yield f"{id} is releasing resources of an earlier configuration"
        if not parts.state_hooks.idle:
            yield f"{id} has state hooks to run"
        if parts.hold_down.alarm:
            yield f"{id}: {parts.hold_down.alarm}"

    def _pending_eligibility(self, quarantined: Set[str]) -> Iterator[str]:
        """Describe each eligibility state that will still change or is not yet advertised."""
        config = self._node.config
        eligibility = self._parts.reconciler.eligibility
        for system in eligibility.ineligible:
            if not self._stays_ineligible(system, quarantined=system in quarantined):
                yield f"{config.id} is ineligible for {system}: {eligibility.reasons(system)}"
        for system in config.me.systems:
            if eligibility_state(self.record, system) is not eligibility.state(system):
                yield f"{config.id} has not yet advertised its eligibility state for {system}"

    def _stays_ineligible(self, system: str, *, quarantined: bool) -> bool:
        """Return whether only an operator or a change of role can make the node eligible."""
        exclusions = self._parts.reconciler.eligibility.exclusions
        state = eligibility_state(self.record, system)
        causes = {exclusion.cause for exclusion in exclusions if exclusion.system == system}
        if not causes.isdisjoint(ROLE_CAUSES):  # these last until a role changes
            other_causes = causes - ROLE_CAUSES
            if not other_causes:
                return True
            # The state that the node would have without the role's causes.
            state = max(cause.state for cause in other_causes)
        settings = self._node.config.systems.get(system)
        manual_failback = settings is not None and settings.failback == math.inf
        if manual_failback and state is EligibilityState.RETURNED:
            return True
        return quarantined and state is EligibilityState.FAILING

    def on_move(self, observer: Callable[[str, EventDetails], None]) -> None:
        """Call `observer` with the kind and the details of each move event."""
        self._parts.moves.observers.append(observer)

    def __str__(self) -> str:
        roster = self._parts.membership.roster
        systems = self._parts.reconciler.systems
        states = {member.id: roster.state(member.id).value for member in roster}
        wanted = {name: sorted(system.wanted) for name, system in systems.items()}
        claims = {
            name: {datum: phase.name for datum, phase in phases.items()}
            for name, phases in self.claims.items()
        }
        return (
            f"has quorum {self.has_quorum}, ready {self.ready}, {states},"
            f" wanted {wanted}, claims {claims}"
        )
