"""The invariant that limits the wait of a lease voter that shuts down (E17)."""

from __future__ import annotations

from functools import partial

from flip.cluster.leases.lease import kept
from flip.cluster.wire.claims import Phase
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import PACE
from flip.simulation.machine import Machine
from flip.simulation.world import World

NOTICE = 1.0  # seconds for a voter to consult its peers, and for an owner to begin its stop


class PromptExit(Invariant):
    """A voter stays only while a peer is starting or stopping something that needs its grants.

    That is whatever is under an armed device, and the units of an exclusive system.

    It has `NOTICE` seconds beyond that. After a fault, a change, or the start or end of a process,
    it may also wait for its grants to expire. The time restarts during a partition or packet loss,
    while configurations differ, and while a peer is away within the grace period of its restart,
    because the owner still counts on that peer. With `vip_first`, a peer's `down` under such a
    claim counts even before anything has started, because a voter cannot tell it from a real stop.
    """

    def process_changed(self, machine: Machine) -> None:
        """Begin to watch a node that has received SIGTERM."""
        if machine.leaving and machine.running:
            self._watch(machine, machine.node, self.world.now)

    def _watch(self, machine: Machine, node: object, since: float) -> None:
        self.world.schedule(PACE, partial(self._verify, machine, node, since))

    def _verify(self, machine: Machine, node: object, since: float) -> bool:
        """Check a voter that last had a reason to run at `since`; False means no change."""
        if machine.node is not node or not machine.running:
            return False
        world = self.world
        if not machine.beliefs.stays_as_voter or self._has_reason(machine):
            since = world.now
        elif world.now - since > NOTICE and self.truth.calm > self._longest_grant() + NOTICE:
            raise self.violated(f"{machine.id} stays as a voter, although no peer needs it")
        self._watch(machine, node, since)
        return False

    def _has_reason(self, voter: Machine) -> bool:
        differ = len({machine.config.digest for machine in self.truth.running()}) > 1
        systems = (
            name for name, system in voter.config.systems.items() if voter.id in system.voters
        )
        is_late = self.truth.is_unreliable(voter.id) or any(
            map(self.truth.is_system_unreliable, systems)
        )
        awaits_restart = any(
            self.world.now < end and self.world[id].node is None
            for id, end in self.truth.restarts.waits(voter).items()
        )
        if differ or is_late or awaits_restart or not self.world.network.whole:
            return True
        peers = (peer for peer in self.truth.running() if peer is not voter)
        return awaits_peer(self.world, voter) or any(map(self._stops_possible_stray, peers))

    def _stops_possible_stray(self, machine: Machine) -> bool:
        """Return whether a node runs `down` for such a claim in a system with `vip_first`."""
        claims = machine.beliefs.claims
        systems = (
            self.truth.configs.system(machine, call.system)
            for call in machine.hooks.current.values()
            if call.event == "down" and call.datum in claims.get(call.system, {})
        )
        return any(system.stop_needs_lease and system.vip_first for system in systems if system)

    def _longest_grant(self) -> float:
        systems = (system for old in self.world.configurations for system in old.systems.values())
        leases = (system.lease for system in systems if system.stop_needs_lease)
        return kept(max(leases, default=0.0))


def awaits_peer(world: World, voter: Machine) -> bool:
    """Return whether a voter stays, and a peer's start or stop needs its lease."""
    peers = (peer for peer in world.machines.values() if peer is not voter and peer.node)
    return voter.beliefs.stays_as_voter and any(
        peer.beliefs.claim(point) is not Phase.HELD or peer.beliefs.is_running_hook(point, "alive")
        for peer in peers
        for point in peer.resources.served
        if peer.watchdog.armed or _has_exclusive_units(peer, point[0])
    )


def _has_exclusive_units(machine: Machine, name: str) -> bool:
    system = machine.config.systems.get(name)
    return system is not None and system.exclusive and bool(system.units)
