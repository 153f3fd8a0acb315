"""Failure detector invariants, which compare the nodes' views with the ground truth.

`rotation` is the longest time that a node needs to probe every peer. `stretch` is the factor by
which a node lengthens its probes when it suspects that it is slow itself.

Faults, processes, partitions and configurations can change. In `GroundTruth`, `epoch` counts the
changes, `changed` is the time of the last one, and `calm` the seconds since then. By the time
`arrived`, all packets from before the last start or end of a fault have arrived. `restarts` has the
grace periods in which a node need not probe a peer that has announced a restart.
"""

from __future__ import annotations

import math

from flip.cluster.membership.detector import rotation
from flip.cluster.membership.member import State
from flip.config import Config
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

SLACK = 0.1  # seconds allowed for scheduling delays


def refutation_bound(config: Config, round_trip: float) -> float:
    """Return the seconds after which a reachable node is no longer down (invariant 1).

    The bound is `rotation + round trip`. Within a rotation the two nodes exchange a ping, which
    carries the failure votes to the suspect, and the ack carries its refutation back.
    """
    return rotation(config) + round_trip + SLACK


def detection_bound(config: Config, stretch: int = 1) -> float:
    """Return the seconds until the whole quorum side sees a dead node as down (invariant 2).

    It takes `rotation + ping_timeout * stretch` for the first probe started after the failure to
    time out, and another `ping_timeout * stretch` for the peers that then receive the vote to run
    their own probes.

    :param stretch: the factor by which the voters' local health lengthens their probes.
    """
    return rotation(config) + 2 * config.ping_timeout * stretch + SLACK


def missed_bound(config: Config, stretch: int) -> float:
    """Return `detection_bound` plus the time that partitioned nodes need to regain quorum."""
    return rotation(config) + detection_bound(config, stretch) + config.gossip_interval


class FalseDown(Invariant):
    """Invariant 1: a live, reachable node does not stay down.

    Once no fault has started or ended for `refutation_bound`, no running node sees a peer as down
    if that peer is running, the two reach each other directly, and the peer reaches a quorum
    (itself included). Random packet loss has no time bound and is excluded here;
    `make quiet` verifies statistically that it never causes a node to be declared down.

    Nor does a node newly declare such a peer down when nothing has changed for `missed_bound`,
    unless an operator has confirmed the failure.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._down: dict[tuple[str, str], float] = {}  # (observer, member): down since when
        self._due = math.inf  # the earliest deadline
        self._epoch = -1  # `GroundTruth.epoch` at the last check; -1 forces a check

    def member_changed(self, machine: Machine, member: str, before: State, after: State) -> None:
        """Track which nodes see which peers as down."""
        if after is State.DOWN and machine.id != member:
            self._check_unprovoked(machine, member)
            self._down[machine.id, member] = self.world.now
            self._epoch = -1
        elif before is State.DOWN:
            self._down.pop((machine.id, member), None)

    def process_changed(self, machine: Machine) -> None:
        """Discard the view of a process that has exited."""
        if machine.node is None:
            members = [member for observer, member in self._down if observer == machine.id]
            for member in members:
                del self._down[machine.id, member]

    def reconfigured(self, machine: Machine) -> None:
        """Discard the node's view of peers that it no longer lists."""
        for observer, member in list(self._down):
            if observer == machine.id and member not in machine.config.servers:
                del self._down[observer, member]

    def stepped(self, now: float) -> None:
        """Check again after a change, or when the earliest deadline has passed."""
        if self._down and (self._epoch != self.truth.epoch or now > self._due):
            self._epoch = self.truth.epoch
            self._check_all()

    def _check_all(self) -> None:
        world = self.world
        truth = self.truth
        bound = refutation_bound(truth.configs.slowest, truth.round_trip)
        self._due = math.inf
        for (observer, member), since in self._down.items():
            due = max(since, truth.changed) + bound
            if truth.is_unreliable(observer, member):
                self._due = min(self._due, world.now + bound)
            elif self._must_know(observer, member):
                if world.now > due:
                    raise self.violated(
                        f"{observer} sees {member} as down although it has been running and"
                        f" reachable for {bound:.3f} s"
                    )
                self._due = min(self._due, due)

    def _check_unprovoked(self, machine: Machine, member: str) -> None:
        """Check that a node does not declare a reachable peer down in a stable cluster."""
        truth = self.truth
        confirmed = machine.beliefs.confirmed_down
        disturbed_until = max(truth.changed, truth.arrived, truth.restarts.until(member))
        bound = missed_bound(truth.configs.slowest, truth.stretch)
        is_reliable = not truth.is_unreliable(machine.id, member)
        stable = self.world.now - disturbed_until > bound and is_reliable
        if stable and member not in confirmed and self._must_know(machine.id, member):
            raise self.violated(
                f"{machine.id} declares {member} down although nothing has changed for"
                f" {truth.calm:.3f} s"
            )

    def _must_know(self, observer: str, member: str) -> bool:
        """Return whether `observer` is in a position to know that `member` is alive."""
        pair = self.world[observer], self.world[member]
        return (
            all(machine.running and not machine.is_exiting for machine in pair)
            and self.truth.mutual(observer, member)
            and self._reaches_quorum(member)
        )

    def _reaches_quorum(self, id: str) -> bool:
        """Return whether a machine and the running ones that it reaches directly are a quorum."""
        reached = self.truth.neighbours(id).bit_count()  # the mask has one bit per machine
        return reached >= self.world.machines[id].config.quorum


class MissedDown(Invariant):
    """Invariant 2: every node on the quorum side sees a failed node as down.

    The quorum side is a quorum of running nodes that all reach each other and no other node. A node
    has failed if its process has exited or is frozen, or if no packets pass in either direction
    between it and that side. It must be down (or left) on all of those nodes once no fault has
    started or ended for `missed_bound`, using their largest probe stretch. Its additional
    rotation lets nodes that were partitioned themselves regain quorum. The check is suspended
    during random packet loss, and until the last delayed packet has arrived, because that packet
    may revive the node. For a node that announced a restart, it begins after the grace period.
    An outdated node cannot declare a server down that too many of its peers have removed.

    This bound always holds. `tests.simulated.campaign.bounds` measures the time within which a
    killed node is declared down in 99 of 100 runs.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._epoch = -1  # the `GroundTruth.epoch` for which `_due` was computed
        self._due = 0.0  # when to check next
        self._stretch = 1  # the probe stretch that `_due` allows for

    def stepped(self, now: float) -> None:
        """Check once after every change, when the bound has passed."""
        if self._epoch != self.truth.epoch:
            self._epoch = self.truth.epoch
            self._stretch = self.truth.stretch
            begun = max(self.truth.changed, self.truth.arrived)
            self._due = begun + missed_bound(self.truth.configs.slowest, self._stretch)
        elif now > self._due:
            self._check_all()

    def _check_all(self) -> None:
        """Check each failed member, or wait a whole bound again after loss or a longer stretch."""
        stretch = max(self._stretch, self.truth.stretch)
        if stretch > self._stretch or self.truth.lossy:
            self._stretch = stretch
            self._due = self.world.now + missed_bound(self.truth.configs.slowest, stretch)
            return
        self._due = math.inf
        side = self.truth.quorum_side()
        bound = missed_bound(self.truth.configs.slowest, stretch)
        for member in self.world.machines:
            if member not in side and all(self._gone(member, id) for id in side):
                waits = (self.truth.restarts.waits(self.world.machines[id]) for id in side)
                grace_ends = max((ends.get(member, 0.0) for ends in waits), default=0.0)
                due = grace_ends + bound
                if self.world.now > due:
                    self._check(member, side)
                else:
                    self._due = min(self._due, due)

    def _gone(self, member: str, id: str) -> bool:
        """Return whether `member` has failed from the point of view of the machine `id`."""
        truth = self.truth
        runs = self.world.machines[member].running
        return not (runs and (truth.passes(member, id) or truth.passes(id, member)))

    def _check(self, member: str, side: list[str]) -> None:
        """Check that no node of the quorum side still sees a failed member as present."""
        for id in side:
            if self.truth.is_unreliable(id, member):
                continue  # the end of the lag is a change, which starts the bound again
            state = self.world.machines[id].beliefs.state(member)
            if state.present and self.truth.can_declare_down(id, member, side):
                raise self.violated(
                    f"{id} sees {member} as {state.value} although it has been unreachable for"
                    f" {self.truth.calm:.3f} s"
                )
