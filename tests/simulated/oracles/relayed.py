"""Availability beside a node without quorum that a neighbour keeps in the cluster."""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import EligibilityState
from flip.simulation.invariants.bounds import queueing
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import PACE, STRETCH, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World


class RelayedGivesWay(Invariant):
    """A node without quorum blocks nothing that it does not hold, if an active neighbour is fit.

    It blocks a data point by an unsure claim, or by being its intended owner in that neighbour's
    view. `Served` does not check such a partial partition. The time allowed is that of the slowest
    failure detection, plus twice `GroundTruth.settling`, plus the hooks' queueing delay. Nothing is
    checked while packets are lost, TCP is blocked, configurations differ, or a machine is slow or
    considers all its peers dead. With a role check, R11 chooses the owner.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._since: dict[tuple[str, Point, int], float] = {}  # by machine, data point and epoch
        self._next = 0.0

    def stepped(self, now: float) -> None:
        """Check the nodes without quorum periodically."""
        if now < self._next:
            return
        self._next = now + PACE
        before = self._since
        self._since = {}
        if self.world.network.whole or self.world.network.udp_only:
            return
        for machine in self.truth.running():
            for point in self._blocked_by(machine):
                if self.truth.is_disturbed(point[0]) or self._has_lagging_relay(machine):
                    continue
                key = machine.id, point, self.truth.epoch
                since = self._since[key] = before.get(key, now)
                if now - since > self._bound(machine, point[0]):
                    raise self.violated(
                        f"{machine.id} has blocked {point[1]} without quorum"
                        f" for {now - since:.3f} s"
                    )

    def _bound(self, machine: Machine, name: str) -> float:
        config = self.truth.configs.slowest
        detection = rotation(config) + STRETCH * config.ping_timeout
        hooks = queueing(machine.config.systems[name], (machine,))
        return detection + 2 * self.truth.settling + hooks

    def _has_lagging_relay(self, machine: Machine) -> bool:
        return any(self.truth.mutual(machine.id, id) for id in self.truth.slow.lagging)

    def _blocked_by(self, machine: Machine) -> Iterator[Point]:
        if machine.beliefs.has_quorum or machine.leaving:
            return
        neighbours = [self.world[id] for id in self.truth.ids(self.truth.neighbours(machine.id))]
        for name in machine.config.me.systems:
            system = machine.config.systems[name]
            peer = next((peer for peer in neighbours if _could_acquire(peer, name)), None)
            if peer is None or system.role_check:
                continue
            for datum in system.data:
                point = name, datum
                if self.truth.single(point, machine) and _blocks(machine, peer, point):
                    yield point


def _could_acquire(machine: Machine, name: str) -> bool:
    beliefs = machine.beliefs
    is_active = beliefs.may_act and beliefs.manages(name) and not machine.leaving
    return is_active and machine.eligibility_state(name) is EligibilityState.FIT


def _blocks(machine: Machine, peer: Machine, point: Point) -> bool:
    phase = machine.beliefs.claim(point)
    is_assigned = peer.beliefs.next_owner(point) == machine.id
    return phase is Phase.UNSURE or (is_assigned and phase is not Phase.HELD)
