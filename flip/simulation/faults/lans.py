"""Faults of hosts with several networks; a schedule needs `lans` for them."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from flip.config.locations import shown
from flip.errors import BadFault
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault, NodeFault
from flip.simulation.lans import CLUSTER
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.world import World

GATEWAY = "gateway"  # in place of a node


@dataclass(frozen=True)
class DeadSwitchPort(Fault):
    """Switch ports that pass no frames, although their hosts have a carrier.

    :ivar hosts: the IDs of nodes, or `GATEWAY`.
    """

    kind: ClassVar[str] = "dead-port"
    form: ClassVar[str] = "NODE[,NODE]/INTERFACE@TIME[-TIME]"
    example: ClassVar[str] = "flip1/eth0@20-40"
    meaning: ClassVar[str] = (
        f"a port passes no frames, but keeps its carrier. The cluster's LAN is {CLUSTER}, and"
        f" `{GATEWAY}` stands for the gateway of any other."
    )
    offered: ClassVar[bool] = False

    hosts: tuple[str, ...]
    interface: str

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        hosts, _, interface = subject.partition("/")
        if not interface:
            raise BadFault("the interface is missing: add / and its name after the nodes")
        return cls(span, notation.names(hosts), interface)

    @property
    def rest(self) -> str:
        return f"{','.join(self.hosts)}/{self.interface}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return [host for host in self.hosts if host != GATEWAY]

    def impose(self, world: World) -> None:
        self._set_ports(world, dead=True)

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        self._set_ports(world, dead=False)
        for other in others:  # restore what overlapping faults have imposed
            if isinstance(other, DeadSwitchPort):
                other.impose(world)

    def _set_ports(self, world: World, *, dead: bool) -> None:
        if self.interface not in (CLUSTER, *world.lans.subnets):
            raise BadFault(f"{shown(str(self))}: the schedule has no such LAN")
        for host in self.hosts:
            if host == GATEWAY and self.interface not in world.lans.gateways:
                raise BadFault(f"{shown(str(self))}: there is no gateway on that LAN")
            name = world.lans.gateways[self.interface][0] if host == GATEWAY else host
            world.set_port(name, self.interface, dead=dead)


@dataclass(frozen=True)
class ClusterLinkDown(NodeFault):
    """A loss of carrier on the cluster's LAN."""

    kind: ClassVar[str] = "cluster-link"
    example: ClassVar[str] = "flip1@20-40"
    meaning: ClassVar[str] = "the interface on the cluster's LAN loses its link."
    offered: ClassVar[bool] = False

    def inject(self, machine: Machine) -> None:
        if CLUSTER not in machine.stack.links:
            raise BadFault(f'{shown(str(self))}: the schedule has no "lans"')
        machine.stack.set_link(CLUSTER, up=False)

    def clear(self, machine: Machine) -> None:
        machine.stack.set_link(CLUSTER, up=True)


@dataclass(frozen=True)
class NoSecondPath(NodeFault):
    """A firewall that accepts gossip only on the cluster's LAN."""

    kind: ClassVar[str] = "no-second-path"
    example: ClassVar[str] = "flip1@20-40"
    meaning: ClassVar[str] = "the host drops all UDP that arrives on the LAN of a VIP."
    offered: ClassVar[bool] = False

    def inject(self, machine: Machine) -> None:
        machine.world.lans.firewalled.add(machine.address)
        machine.world.network.changes += 1

    def clear(self, machine: Machine) -> None:
        machine.world.lans.firewalled.discard(machine.address)
        machine.world.network.changes += 1
