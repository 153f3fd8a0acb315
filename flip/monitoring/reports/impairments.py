"""Determines this node's impairments, and publishes them in its record.

Impairments are the faults that only the node itself can see, such as a silent witness or a missing
address. Peers need them for the health verdict; the placement does not depend on them.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.alarm_traits import Category
from flip.base.points import Point
from flip.base.timers import Timers
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.member import Change
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.impairments import Defects, Impairments
from flip.config import Config
from flip.monitoring.parts import NodeParts
from flip.process.part import Part
from flip.reconciler.local.holding import Holding
from flip.reconciler.per_system.starts import UnconfirmedStart

# A *rotation* is the time in which a node probes every peer once. If a peer answers only through
# others for this many, packet loss is an unlikely explanation, so the direct link counts as cut.
ROTATIONS = 4
PERIOD = 3.0  # seconds between updates
RECHECK = 0.25  # the same while impaired, or while a data point is being acquired or released


def impairments(node: NodeParts) -> Impairments:
    """Return this node's current impairments."""
    config = node.config
    membership = node.membership
    tracker = membership.quorum_tracker
    voter = node.lease_server.voter
    # A lease voter grants nothing during its hold-down, or while it cannot store its grants.
    withholding = bool(node.hold_down.alarm or node.journal.grant_store_alarm or node.journal.error)
    defects = _defects(node)
    # An orphaned resource belongs to no configured data point, so `defects` cannot name it.
    hook_failed = bool(defects.failing or node.reconciler.orphaned.errors)
    limit = ROTATIONS * rotation(config) + config.ping_timeout
    # The peers that have answered only through other peers for longer than `limit`.
    indirect = frozenset(
        id
        for id, heard in tracker.last_any_ack.items()
        if heard - tracker.last_direct_ack.get(id, tracker.epoch) > limit
        and tracker.reachable.get(id)
    )
    return Impairments(
        no_witness=_lacks_witness(node),
        no_grants=bool(voter.systems) and (withholding or voter.barred()),
        failed_program=hook_failed or node.alarms.has(Category.PROGRAM_FAILURE),
        defects=defects,
        paused=bool(node.reconciler.pauses),
        indirect=indirect,
        no_voters=node.voter_watch.lacking,
        no_cloud=node.cloud is not None and node.cloud.is_failing,
        acquire_penalty=bool(node.acquire_failures.demoted),
        detoured=membership.protocol.second_path.lost,
        stranded=node.addresses.networks.gossip.stranded_peers if node.addresses else frozenset(),
    )


def _lacks_witness(node: NodeParts) -> bool:
    """Return whether no witness responds, or none would after the loss of a peer."""
    witness = node.membership.witness
    if witness is None:
        return False
    reachable = node.membership.quorum_tracker.reachable
    has_peer = any(reachable.get(id) for id in node.config.servers if id != node.config.id)
    if witness.missing or node.witness_routes is None or not has_peer:
        return witness.missing
    dependent = node.witness_routes.dependent(node.config)
    return bool(dependent) and all(address in dependent for address in witness.answering())


def _defects(node: NodeParts) -> Defects:
    """Add what the reconciler and the units show to the defects of the address provider.

    A data point is listed as `missing` if it is held although its resource is gone, as `failing` if
    its last hook has failed, and as a leftover if it may still be active here although a peer holds
    it.
    """
    addresses = Defects() if node.addresses is None else node.addresses.defects()
    missing: set[Point] = set()
    failing: set[Point] = set()
    leftover: set[Point] = set()
    view = node.reconciler.cluster_view
    for name, system in node.reconciler.systems.items():
        claimed_by_peers = view.claimed_in(name)
        for datum, holding in system.holdings.items():
            if holding.hook.failures is not None:
                failing.add((name, datum))
            if holding.claim.phase is Phase.HELD:
                # A *relapse* is a resource that is still missing after a repair.
                gone = holding.verification.missing or holding.verification.relapse is not None
                if gone or (name, datum) in addresses.missing:
                    missing.add((name, datum))
                continue
            is_shared = datum in claimed_by_peers  # first, because it rules most of a drain out
            may_be_leftover = is_shared and _is_unreleased(holding) and system.single_owner
            if may_be_leftover and Phase.HELD in view.present_claimants(name, datum).values():
                leftover.add((name, datum))
    starts = _unconfirmed_starts(node)
    routes = Defects() if node.cloud is None else node.cloud.defects()
    return addresses._replace(
        unfinished=node.state_hooks.unfinished(),
        unannounced=node.acquire_failures.overdue(),
        unrouted=routes.unrouted,
        routing=routes.routing,
        route_unknown=routes.route_unknown,
        lingering=routes.lingering,
        diverted=routes.diverted,
        missing=frozenset(missing),
        failing=frozenset(failing),
        leftover=frozenset(leftover),
        stray_units=frozenset(node.units.stray_points()),
        blocked=frozenset(_blocked(node)),
        unconfirmed=frozenset(starts),
        overdue=frozenset(point for point, start in starts.items() if start.overdue),
    )


def _is_unreleased(holding: Holding) -> bool:
    """Return whether a resource that this node does not hold any more may still be active here."""
    if holding.superseded:  # its claim gave way to a peer's, and the cleanup is outstanding
        return True
    # `recorded` means that the state database has or had a claim that was more than unsure.
    return holding.evidence.recorded and holding.phase in (Phase.UNSURE, Phase.RELEASING)


def _unconfirmed_starts(node: NodeParts) -> dict[Point, UnconfirmedStart]:
    return {
        (name, datum): start
        for name, system in node.reconciler.systems.items()
        for datum, start in system.starts.unconfirmed().items()
    }


def _may_be_unconfirmed(node: NodeParts) -> bool:
    return node.cloud is not None or bool(
        node.state_hooks.unfinished() or _unconfirmed_starts(node)
    )


def _blocked(node: NodeParts) -> Iterator[Point]:
    """Yield the data points that only an address conflict keeps this node from acquiring."""
    systems = node.reconciler.systems
    claimants = node.reconciler.cluster_view.present_claimants
    if node.addresses is None:
        return
    for name, datum in node.addresses.blocked():
        if name in systems and systems[name].pending(datum) and not claimants(name, datum):
            yield name, datum


class ImpairmentReporter(Part):
    """Keeps the impairments in this node's record up to date."""

    def __init__(self, node: NodeParts) -> None:
        self._node = node
        self._timers = Timers(node.clock)

    def start(self) -> None:
        """Publish the impairments, and keep them up to date."""
        self._node.membership.roster.subscribe(self._changed)
        self._node.reconciler.pauses.on_change(self.soon)
        self._node.voter_watch.lacking_changed = self.update
        self._node.acquire_failures.penalty_changed = self.update
        self.run()

    def switch(self, config: Config) -> None:
        """Publish the impairments under a new configuration."""
        self.run()

    def run(self) -> None:
        """Publish the current impairments, and schedule the next update."""
        self._timers.clear()
        node = self._node
        encoded = impairments(node).encode(node.config.servers)
        node.membership.own.amend(impairments=encoded)
        claims = node.membership.own.claims.values()
        phases = (phase for by_datum in claims for phase in by_datum.values())
        steady = not encoded and all(phase is Phase.HELD for phase in phases)
        self._timers.start(PERIOD if steady else RECHECK, self.run)

    def stop(self) -> None:
        """Cancel the timer."""
        self._timers.clear()

    def soon(self) -> None:
        """Bring the next update forward."""
        if self._timers.pending(self.run):  # so it has started, and is not stopped or within `run`
            self._timers.by(self._node.clock.seconds() + RECHECK, self.run)

    def update(self) -> None:
        """Publish at once, unless this reporter is not running."""
        if self._timers.pending(self.run):
            self.run()

    def _changed(self, change: Change) -> None:
        node = self._node
        own_claims_changed = (
            change.member == node.config.id and change.claims is not change.claims_before
        )
        if own_claims_changed and _may_be_unconfirmed(node):
            self.update()  # a peer would take the claim alone for a confirmed start
        elif own_claims_changed:
            self.soon()
