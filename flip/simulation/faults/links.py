"""Faults of links, interfaces and addresses, including interference from outside flip."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from flip.config import Config
from flip.config.locations import shown, suggestion
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault, NodeFault, Scoped, SingleEvent
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.placement import addresses_in, interfaces, provided
lazy from flip.simulation.world import World

FOREIGN_MAC = "02:ff:ff:ff:ff:ff"  # MAC address of the conflicting host
_LOST_NOTIFICATIONS = 0.5  # share of the notifications that an overrun loses


@dataclass(frozen=True)
class _OfInterface(Scoped):
    """Base class for faults of the interfaces that carry VIPs or have a link check."""

    form: ClassVar[str] = "NODE[,NODE][/INTERFACE]@TIME[-TIME]"
    part: ClassVar[str] = "interface"
    lacking: ClassVar[str] = "has no addresses that flip manages itself"

    def parts(self, config: Config, node: str) -> Sequence[str]:
        return interfaces(config, node)


@dataclass(frozen=True)
class LinkDown(_OfInterface):
    """A loss of carrier, as when a cable is unplugged."""

    kind: ClassVar[str] = "link"
    example: ClassVar[str] = "flip1@20-40"
    meaning: ClassVar[str] = (
        "an interface that carries VIPs or is checked loses its link; see --gossip-interface."
    )

    def inject(self, machine: Machine, name: str) -> None:
        machine.stack.set_link(name, up=False)

    def clear(self, machine: Machine, name: str) -> None:
        machine.stack.set_link(name, up=True)


@dataclass(frozen=True)
class Unplug(_OfInterface):
    """The removal of an interface, as when a NIC fails or a VLAN is re-created."""

    kind: ClassVar[str] = "unplug"
    example: ClassVar[str] = "flip1/eth0@20-40"
    meaning: ClassVar[str] = (
        "an interface is removed with its addresses, and returns without them at the end time."
    )

    def inject(self, machine: Machine, name: str) -> None:
        machine.stack.pull_out(name)

    def clear(self, machine: Machine, name: str) -> None:
        machine.stack.plug_in(name)


@dataclass(frozen=True)
class Vanish(SingleEvent, Scoped):
    """The removal of an active resource without flip's involvement."""

    kind: ClassVar[str] = "vanish"
    form: ClassVar[str] = "NODE[,NODE][/DATUM]@TIME"
    example: ClassVar[str] = "flip1/192.168.0.2@20"
    meaning: ClassVar[str] = (
        "an active resource is removed without flip's involvement, as when an operator deletes a"
        " VIP by hand."
    )
    part: ClassVar[str] = "monitored data point"
    lacking: ClassVar[str] = (
        "cannot detect a removed resource: it has no flip-managed addresses and no `verify` hook"
    )

    def parts(self, config: Config, node: str) -> Sequence[str]:
        systems = (config.systems[name] for name in config.servers[node].systems)
        return [
            datum
            for system in systems
            if provided(system) or system.verify is not None
            for datum in system.data
        ]

    def inject(self, machine: Machine, name: str) -> None:
        for system, datum in sorted(machine.resources.served):
            if datum == name:
                machine.resources.take_away((system, datum))


@dataclass(frozen=True)
class Overrun(NodeFault):
    """A netlink socket overrun, which loses link and address notifications."""

    kind: ClassVar[str] = "overrun"
    example: ClassVar[str] = "flip1@20-40"
    meaning: ClassVar[str] = (
        "the netlink socket overruns, losing half of the kernel's link and address notifications."
    )

    def problems(self, config: Config) -> Iterator[str]:
        for node in self.nodes:
            if not any(addresses_in(config, node)):
                yield f"{shown(node)} {_OfInterface.lacking}"

    def inject(self, machine: Machine) -> None:
        machine.faults.overruns = _LOST_NOTIFICATIONS

    def clear(self, machine: Machine) -> None:
        machine.faults.overruns = 0.0


@dataclass(frozen=True)
class Conflict(Fault):
    """An address conflict with a host outside the cluster.

    :ivar datum: the data point, in any system.
    """

    kind: ClassVar[str] = "conflict"
    form: ClassVar[str] = "DATUM@TIME[-TIME]"
    example: ClassVar[str] = "192.168.0.2@20-40"
    meaning: ClassVar[str] = "a host outside the cluster answers for a VIP (address conflict)."

    datum: str

    @classmethod
    def parse(cls, text: str) -> Self:
        datum, span = notation.timed(text)
        return cls(span, datum)

    @property
    def rest(self) -> str:
        return f"{self.datum}@{self.span}"

    def problems(self, config: Config) -> Iterator[str]:
        data = [
            datum for system in config.systems.values() if provided(system) for datum in system.data
        ]
        if self.datum not in data:
            hint = suggestion(self.datum, data)
            yield f"flip does not manage the address {shown(self.datum)}{hint}"

    def impose(self, world: World) -> None:
        for ip in self._addresses(world):
            world.foreign_hosts[ip] = FOREIGN_MAC

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        for ip in self._addresses(world):
            world.foreign_hosts.pop(ip, None)
        for other in others:  # restore an overlapping conflict for the same address
            if isinstance(other, Conflict):
                other.impose(world)

    def _addresses(self, world: World) -> Iterator[str]:
        for config in world.configurations:
            for (_, datum), address in addresses_in(config):
                if datum == self.datum:
                    yield address.ip
