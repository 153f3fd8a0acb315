"""The invariants of hosts with two networks; see docs/guides/two-networks.md.

A port that is dead, or has no carrier, counts as broken. A verdict here is a node's exclusion as
cut off from a VIP's link, or as stranded on the cluster's LAN.
"""

from __future__ import annotations

import math
from abc import ABC, abstractmethod
from collections.abc import Iterator
from enum import StrEnum
from itertools import combinations

from flip.addresses.networks.link_evidence import SEARCH_TURNS, SILENT_ROUND_TURNS
from flip.addresses.networks.link_test import PEERS, step_length
from flip.addresses.networks.link_watch import SILENT_STEPS
from flip.base.points import Point
from flip.cluster.membership.detector import rotation
from flip.cluster.membership.member import Change, State
from flip.cluster.membership.probe import TRIES
from flip.cluster.wire.eligibility import ExclusionCause
from flip.process.programs.call import HookCall
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.faults.lans import DeadSwitchPort
from flip.simulation.invariants.bounds import SLACK
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.lans import CLUSTER, Port
from flip.simulation.machine import Machine
from flip.simulation.placement import addresses_in, watched_links
from flip.simulation.world import World
from tests.simulated.oracles.convergence import Convergence
from tests.simulated.oracles.neighbours import Neighbours

SETTLED = 2.0  # seconds without a change before the failure of a whole LAN must be harmless


class NetworkCoverage(StrEnum):
    """What a run can have put to the test."""

    CUT = "a node that was excluded as cut off from a VIP's link"
    CUT_OWNER = "... cut off while it served a data point"
    CUT_WITHOUT_GATEWAY = "... on a link without a working gateway"
    CUT_IPV6 = "... on a link with only IPv6 VIPs"
    STRANDED = "a node that was excluded as stranded"
    STRANDED_OWNER = "... stranded while it served a data point"
    VERDICT_RESTARTED = "a verdict that `flip restart` carried over"
    VERDICT_RECONFIGURED = "a change of the configuration during a verdict"
    DEAD_VIP_LAN = "a VIP's LAN that was dead for all, and had to move nothing"
    DEAD_CLUSTER_LAN = "a cluster's LAN that was dead for all, and had to move nothing"
    DEAD_CLUSTER_LAN_LEASED = "... with an exclusive system"
    DETOURED_TAKEOVER = "an acquisition by a node whose port on the cluster's LAN was broken"


class _Verdicts(Invariant, ABC):
    """The common part of `CutsJudged` and `StrandingJudged`.

    A verdict may begin only if the node's port has been broken, or packets lost or late, within
    `_evidence_time`. The time for which the node was frozen does not count. Each of a node's
    `_obligations` must be met within its bound, which begins again after any change.
    """

    def __init__(self, world: World, truth: GroundTruth, coverage: set[NetworkCoverage]) -> None:
        super().__init__(world, truth)
        self.coverage = coverage
        self._links: dict[str, set[str]] = {}  # by machine, the interfaces with a verdict
        self._suspect_at: dict[Port, float] = {}  # when each port could last look broken
        self._since: dict[tuple[str, str], float] = {}  # by machine and unmet obligation
        self._epoch = -1
        self._next = 0.0

    @abstractmethod
    def _verdicts(self, machine: Machine) -> set[str]:
        """Return the interfaces for which a node has a verdict."""

    @abstractmethod
    def _evidence_time(self) -> float:
        """Return the age in seconds up to which a fault can justify a verdict."""

    @abstractmethod
    def _obligations(self, machine: Machine) -> Iterator[tuple[str, float]]:
        """Describe what a node has yet to do, each with the seconds that it may take."""

    @abstractmethod
    def _cover(self, machine: Machine, interface: str) -> None:
        """Record the features of a new verdict."""

    def process_changed(self, machine: Machine) -> None:
        """Record a restart during a verdict."""
        if machine.node is None or not self._links.get(machine.id):
            return
        if machine.started_at == self.world.now and machine.beliefs.adopted_resources:
            self.coverage.add(NetworkCoverage.VERDICT_RESTARTED)

    def reconfigured(self, machine: Machine) -> None:
        """Record a change during a verdict."""
        if machine.node is not None and self._links.get(machine.id):
            self.coverage.add(NetworkCoverage.VERDICT_RECONFIGURED)

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Check a verdict as soon as it is published."""
        if change.member == machine.id and machine.running:
            self._check_new(machine)

    def stepped(self, now: float) -> None:
        """Follow the ports, and check the nodes periodically."""
        if now < self._next and self._epoch == self.truth.epoch:
            return
        self._next = now + PACE
        self._epoch = self.truth.epoch
        self._note_suspects(now)
        before = self._since
        self._since = {}
        is_timely = now >= self.truth.arrived and not self.truth.is_unreliable(*self.world.machines)
        for machine in self.truth.running():
            if machine.leaving:
                continue
            self._check_new(machine)
            if not is_timely:
                continue
            for text, bound in self._obligations(machine):
                since = self._since[machine.id, text] = before.get((machine.id, text), now)
                if min(now - since, self.truth.calm) > bound:
                    raise self.violated(f"{machine.id} {text} after {bound:.3f} s")

    def _note_suspects(self, now: float) -> None:
        is_unreliable = self.truth.lossy or bool(self.truth.slow.lagging)
        for machine in self.world.machines.values():
            for name in (CLUSTER, *self.world.lans.subnets):
                port = machine.address, name
                has_evidence = now - self._suspect_at.get(port, -math.inf) <= self._evidence_time()
                is_stalled = machine.node is not None and not machine.running
                if is_unreliable:
                    self._suspect_at[port] = now + self.world.network.latency.longest
                elif self._is_broken(*port) or (has_evidence and is_stalled):
                    self._suspect_at[port] = max(now, self._suspect_at.get(port, now))

    def _is_broken(self, host: str, interface: str) -> bool:
        """Return whether a port fails, or is partitioned from all others on the cluster's LAN."""
        lans = self.world.lans
        if interface != CLUSTER or not lans.works(host, interface):
            return not lans.works(host, interface)
        others = {machine.address for machine in self.world.machines.values()} - {host}
        working = [other for other in others if lans.works(other, CLUSTER)]
        return bool(working) and not any(self.world.network.mutual(host, peer) for peer in working)

    def _check_new(self, machine: Machine) -> None:
        if machine.leaving:
            return
        verdicts = self._verdicts(machine)
        before = self._links.get(machine.id, set())
        for interface in sorted(verdicts - before):
            suspect_at = self._suspect_at.get((machine.address, interface), -math.inf)
            if self.world.now - suspect_at > self._evidence_time():
                raise self.violated(f"{machine.id} excludes itself, but its {interface} works")
            self._cover(machine, interface)
        is_starting = self.world.now - machine.started_at < SLACK  # it may yet recall a verdict
        self._links[machine.id] = verdicts | before if is_starting else verdicts

    def _partners(self, machine: Machine) -> list[Machine]:
        """Return the connected peers with the same configuration, if each sees the other alive."""
        return [
            peer
            for peer in self.truth.running()
            if peer is not machine
            and not peer.leaving
            and peer.config.digest == machine.config.digest
            and self.truth.mutual(machine.id, peer.id)
            and machine.state(peer.id) is peer.state(machine.id) is State.ALIVE
        ]


class CutsJudged(_Verdicts):
    """A node is excluded as cut off from a VIP's link exactly when it is, and a peer can tell.

    - If its port is dead, and a connected peer in the same system reaches a neighbour on that link,
      it must become ineligible: after a search, two rounds of a silent link and `fall_after`.
    - If it reaches a neighbour, the exclusion must end within the same time.
    - It awaits a link for no longer than a search, and `TRIES` further steps.

    A neighbour is the gateway or, with IPv4, a further server of the link's systems. Unless the
    gateway works, the node tries the neighbours in turn, which multiplies the time by `PEERS`.
    """

    def _verdicts(self, machine: Machine) -> set[str]:
        return {name for _, name in machine.beliefs.links_excluded_as(ExclusionCause.LINK)}

    def _evidence_time(self) -> float:
        return TRIES * step_length(self.truth.configs.slowest) + PACE

    def _obligations(self, machine: Machine) -> Iterator[tuple[str, float]]:
        step = step_length(self.truth.configs.slowest)
        cut = machine.beliefs.links_excluded_as(ExclusionCause.LINK)
        if machine.beliefs.links_excluded_as(ExclusionCause.UNCHECKED):
            yield "still awaits a link", (SEARCH_TURNS + TRIES) * step + SLACK
        for name, systems in watched_links(machine.config).items():
            port = machine.address, name
            turns = 1 if self._has_gateway(name) else PEERS
            bound = (TRIES + turns * 2 * SILENT_ROUND_TURNS * SILENT_STEPS) * step + SLACK
            is_dead = port in self.world.lans.dead - self.world.lans.without_carrier
            for system in systems:
                if (system, name) in cut:
                    if self._reaches_neighbour(machine, machine, name):
                        yield f"is still excluded although its {name} works", bound
                elif is_dead and self._has_observer(machine, system, name):
                    delay = machine.config.systems[system].fall_after(name)
                    yield f"is still eligible for {system} without {name}", bound + delay

    def _has_gateway(self, interface: str) -> bool:
        lans = self.world.lans
        return interface in lans.gateways and lans.works(lans.gateways[interface][0], interface)

    def _has_observer(self, machine: Machine, system: str, interface: str) -> bool:
        return any(
            system in peer.config.me.systems and self._reaches_neighbour(peer, machine, interface)
            for peer in self._partners(machine)
        )

    def _reaches_neighbour(self, asker: Machine, machine: Machine, interface: str) -> bool:
        """Return whether a host gets a reply from a neighbour that `machine` must have listed."""

        def replies(ip: str) -> bool:
            ways = (asker.address, ip), (ip, asker.address)
            passes = all(self.world.network.passes_frames(interface, *way) for way in ways)
            return passes and ip != asker.address

        if any(map(replies, self.world.lans.gateways.get(interface, ())[:1])):
            return True
        config = machine.config
        systems = watched_links(config)[interface]
        ids = {id for name in systems for id in config.servers_of(name)} - {machine.id}
        unlisted = max(0, len(ids) - PEERS)
        replying = sum(replies(config.servers[id].ip) for id in ids)
        return 4 in _versions(machine, interface) and replying > unlisted

    def _cover(self, machine: Machine, interface: str) -> None:
        features = {
            NetworkCoverage.CUT: True,
            NetworkCoverage.CUT_OWNER: bool(machine.resources.served),
            NetworkCoverage.CUT_WITHOUT_GATEWAY: not self._has_gateway(interface),
            NetworkCoverage.CUT_IPV6: _versions(machine, interface) == {6},
        }
        self.coverage.update(filter(features.get, features))


def _versions(machine: Machine, interface: str) -> set[int]:
    """Return the IP versions of the VIPs for which a node tests a link."""
    systems = watched_links(machine.config).get(interface, ())
    return {
        address.version
        for (system, _), address in addresses_in(machine.config, machine.id)
        if system in systems and address.interface == interface
    }


class StrandingJudged(_Verdicts):
    """A node is excluded as stranded exactly when it alone has lost the cluster's LAN.

    - If its port there is broken, it must become ineligible, provided that it has the second path
      to a peer that reaches a third node or a witness on that LAN.
    - If it reaches a running peer or a witness there, the exclusion must end.

    Either may take a rotation and a `ping_timeout` for each step: to find the second path, to find
    the first one lost, and to hear the third host for long enough.
    """

    def _verdicts(self, machine: Machine) -> set[str]:
        return {CLUSTER} if machine.beliefs.is_stranded else set()

    def _evidence_time(self) -> float:
        return rotation(self.truth.configs.slowest) + self.truth.configs.slowest.ping_timeout + PACE

    def _obligations(self, machine: Machine) -> Iterator[tuple[str, float]]:
        bound = 3 * self._evidence_time() + SLACK
        if machine.beliefs.is_stranded:
            if self._has_company(machine):
                yield "is still stranded although its port works", bound
            return
        is_broken = not self.world.lans.works(machine.address, CLUSTER)
        is_seen = is_broken and any(map(self._has_company, self._partners(machine)))
        if is_seen and machine.config.me.systems:
            yield "is still eligible although it is stranded", bound

    def _has_company(self, machine: Machine) -> bool:
        """Return whether a node reaches a peer or a witness on the cluster's LAN."""
        witness = machine.config.witness
        witnesses = witness.addresses if witness else ()
        hosts = [*witnesses, *(peer.address for peer in self._partners(machine))]
        return any(
            self.world.lans.joins(CLUSTER, machine.address, host)
            and self.world.network.mutual(machine.address, host)
            for host in hosts
        )

    def _cover(self, machine: Machine, interface: str) -> None:
        self.coverage.add(NetworkCoverage.STRANDED)
        if machine.resources.served:
            self.coverage.add(NetworkCoverage.STRANDED_OWNER)


class DeadLanHarmless(Invariant):
    """A LAN that dies for all nodes at once, and returns so, moves nothing and ends no lease.

    The cluster must have converged, and have had no other fault for `SETTLED` seconds. All servers
    of systems must stay connected to each other, and be a majority. Any other change ends this.
    """

    def __init__(
        self,
        world: World,
        truth: GroundTruth,
        neighbours: Neighbours,
        coverage: set[NetworkCoverage],
    ) -> None:
        super().__init__(world, truth)
        self._convergence = Convergence(world, neighbours)
        self._coverage = coverage
        self._failed: str | None = None  # the LAN whose failure must be harmless
        self._other_faults = 0  # that are in force, and have an end
        self._calm_since = 0.0  # infinite while the network is not whole
        self._changes = world.network.changes

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Count the faults of other kinds."""
        if fault.kind != DeadSwitchPort.kind:
            self._other_faults += fault.has_end * (1 if began else -1)
            self._disturb()

    def process_changed(self, machine: Machine) -> None:
        """End the promise."""
        self._disturb()

    def reconfigured(self, machine: Machine) -> None:
        """End the promise."""
        self._disturb()

    def _disturb(self) -> None:
        self._failed = None
        self._calm_since = max(self._calm_since, self.world.now)

    def stepped(self, now: float) -> None:
        """Begin or end the promise when the network changes."""
        if self._changes == self.world.network.changes:
            return
        self._changes = self.world.network.changes
        if self.world.network.whole:
            self._calm_since = now
            return
        was_calm = now - self._calm_since >= SETTLED and not self._other_faults
        self._calm_since = math.inf
        self._failed = self._dead_lan() if was_calm and self._convergence.reached() else None
        if self._failed == CLUSTER:
            self._coverage.add(NetworkCoverage.DEAD_CLUSTER_LAN)
            if any(system.exclusive for system in self.world.base.systems.values()):
                self._coverage.add(NetworkCoverage.DEAD_CLUSTER_LAN_LEASED)
        elif self._failed is not None:
            self._coverage.add(NetworkCoverage.DEAD_VIP_LAN)

    def _dead_lan(self) -> str | None:
        """Return the only LAN with dead ports, if it is dead for all and a majority survives."""
        lans = self.world.lans
        names = {name for _, name in lans.dead}
        if len(names) != 1 or lans.without_carrier:
            return None
        [name] = names
        servers = self.world.base.servers
        holders = [id for id, server in servers.items() if server.systems]
        is_dead = not any(lans.works(server.ip, name) for server in servers.values())
        are_connected = all(self.truth.mutual(*pair) for pair in combinations(holders, 2))
        is_majority = name != CLUSTER or 2 * len(holders) > len(servers)
        return name if is_dead and are_connected and is_majority else None

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that nothing is released."""
        if call.event == "alive" and not self.world.lans.works(machine.address, CLUSTER):
            self._coverage.add(NetworkCoverage.DETOURED_TAKEOVER)
        if call.event == "down":
            self._check(f"{machine.id} releases {call.datum}")

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Check that nothing expires, or gets a second owner."""
        self._check(f"{machine.id} {'acquires' if serves else 'loses'} {point[1]}")

    def _check(self, event: str) -> None:
        if self._failed is not None:
            raise self.violated(f"{event}, although only {self._failed} has failed, for all nodes")
