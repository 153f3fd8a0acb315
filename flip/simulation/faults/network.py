"""Network faults: partitions, packet loss, duplication, reordering, latency and blocked TCP."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import permutations
from typing import ClassVar, Self

from flip.config import Config
from flip.config.locations import shown
from flip.errors import BadFault
from flip.simulation.distributions import Uniform
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault, NodeFault
from flip.simulation.faults.notation import Span, number
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.network import LATENCY, Network
lazy from flip.simulation.world import World

Group = tuple[str, ...]

SHORT_WRITE = 500  # bytes; less than any revision, and enough for the state of a few nodes
_NO_CONNECTION = -1  # a value of `Network.largest_write` with which no connection opens


@dataclass(frozen=True)
class _Partition(Fault):
    """Base class for network partitions.

    :ivar groups: the groups of nodes; a single group is partitioned from all other nodes.
    """

    groups: tuple[Group, ...]

    def __post_init__(self) -> None:
        for name in self.named:
            if self.named.count(name) > 1:
                raise BadFault(f"{shown(name)} is on more than one side of the partition")

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        return cls(span, tuple(notation.names(group) for group in subject.split("/")))

    @property
    def rest(self) -> str:
        return f"{'/'.join(','.join(group) for group in self.groups)}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return [name for group in self.groups for name in group]

    def problems(self, config: Config) -> Iterator[str]:
        if len(self.groups) == 1 and len(self.groups[0]) == len(config.servers):
            yield "the group contains all servers, so the partition has no other side"

    @abstractmethod
    def ways(self, world: World) -> Iterable[tuple[Group, Group]]:
        """Return the (sources, targets) pairs between which packets are dropped."""

    def sides(self, world: World) -> Sequence[Group]:
        """Return the groups; if only one is named, all other nodes form the second."""
        if len(self.groups) > 1:
            return self.groups
        (group,) = self.groups
        return group, tuple(id for id in world.machines if id not in group)

    def impose(self, world: World) -> None:
        for sources, targets in self.ways(world):
            world.network.cut(world.addresses(*sources), world.addresses(*targets))

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        for sources, targets in self.ways(world):
            world.network.heal(world.addresses(*sources), world.addresses(*targets))
        for other in others:  # restore the links that other partitions cut too
            if isinstance(other, _Partition):
                other.impose(world)


@dataclass(frozen=True)
class Cut(_Partition):
    """A symmetric network partition."""

    kind: ClassVar[str] = "cut"
    form: ClassVar[str] = "NODE[,NODE][/NODE[,NODE]]...@TIME[-TIME]"
    example: ClassVar[str] = "flip,flip2/flip1@30-45"
    meaning: ClassVar[str] = (
        "network partition between the groups; a single group is isolated from all other nodes."
    )

    def ways(self, world: World) -> Iterable[tuple[Group, Group]]:
        return permutations(self.sides(world), 2)


@dataclass(frozen=True)
class CutOneWay(_Partition):
    """An asymmetric network partition, which drops packets in one direction only."""

    kind: ClassVar[str] = "cut-one-way"
    form: ClassVar[str] = "NODE[,NODE][/NODE[,NODE]]@TIME[-TIME]"
    example: ClassVar[str] = "flip1/flip,flip2@30-45"
    meaning: ClassVar[str] = (
        "packets from the first group to the second (or to all other nodes) are dropped; the"
        " reverse direction still works."
    )

    def __post_init__(self) -> None:
        super().__post_init__()
        if len(self.groups) > 2:
            raise BadFault(f"{len(self.groups)} groups given, but at most two are allowed")

    def ways(self, world: World) -> Iterable[tuple[Group, Group]]:
        source, target = self.sides(world)
        return ((source, target),)


@dataclass(frozen=True)
class _Setting(Fault):
    """Base class for network-wide faults; of overlapping ones, the last to start applies."""

    def impose(self, world: World) -> None:
        self.change(world.network)

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        remaining = [other for other in others if isinstance(other, type(self))]
        if remaining:
            remaining[-1].change(world.network)
        else:
            self.reset(world)

    @abstractmethod
    def change(self, network: Network) -> None:
        """Apply the fault to all links."""

    @abstractmethod
    def reset(self, world: World) -> None:
        """Restore the default on all links."""


@dataclass(frozen=True)
class _Share(_Setting):
    """Base class for faults that affect each datagram with a given probability.

    :ivar percent: the probability, from 0 to 100.
    """

    form: ClassVar[str] = "PERCENT%@TIME[-TIME]"

    percent: float

    @classmethod
    def parse(cls, text: str) -> Self:
        percentage, span = notation.timed(text)
        return cls(span, notation.share(percentage))

    @property
    def rest(self) -> str:
        return f"{number(self.percent)}%@{self.span}"


@dataclass(frozen=True)
class Loss(_Share):
    """Random packet loss."""

    kind: ClassVar[str] = "loss"
    example: ClassVar[str] = "20%@60-120"
    meaning: ClassVar[str] = "this percentage of packets is lost, on every link."

    def change(self, network: Network) -> None:
        network.loss = self.percent / 100

    def reset(self, world: World) -> None:
        world.network.loss = 0.0


@dataclass(frozen=True)
class Duplicate(_Share):
    """Random duplication of datagrams."""

    kind: ClassVar[str] = "duplicate"
    example: ClassVar[str] = "5%@60-120"
    meaning: ClassVar[str] = "this percentage of datagrams arrives twice."

    def change(self, network: Network) -> None:
        network.duplication = self.percent / 100

    def reset(self, world: World) -> None:
        world.network.duplication = 0.0


@dataclass(frozen=True)
class Reorder(_Share):
    """Random reordering of datagrams."""

    kind: ClassVar[str] = "reorder"
    example: ClassVar[str] = "10%@60-120"
    meaning: ClassVar[str] = "this percentage of datagrams is delayed, so later ones can overtake."

    def change(self, network: Network) -> None:
        network.reordering = self.percent / 100

    def reset(self, world: World) -> None:
        world.network.reordering = 0.0


@dataclass(frozen=True)
class Latency(_Setting):
    """A change in network latency.

    :ivar least: the minimum one-way delay, in milliseconds.
    :ivar most: the maximum one-way delay, in milliseconds.
    """

    kind: ClassVar[str] = "latency"
    form: ClassVar[str] = "LEAST-MOSTms@TIME[-TIME]"
    example: ClassVar[str] = "5-80ms@60-120"
    meaning: ClassVar[str] = "the one-way latency of every link; a wide range reorders packets."

    least: float
    most: float

    @classmethod
    def parse(cls, text: str) -> Self:
        delays, span = notation.timed(text)
        return cls(span, *notation.milliseconds(delays))

    @property
    def rest(self) -> str:
        return f"{number(self.least)}-{number(self.most)}ms@{self.span}"

    def change(self, network: Network) -> None:
        network.latency = Uniform(self.least / 1000, self.most / 1000)

    def reset(self, world: World) -> None:
        world.network.latency = LATENCY


@dataclass(frozen=True)
class BlockTCP(_Setting):
    """A firewall that allows only UDP."""

    kind: ClassVar[str] = "block-tcp"
    form: ClassVar[str] = "TIME[-TIME]"
    example: ClassVar[str] = "60-120"
    meaning: ClassVar[str] = "all TCP traffic is dropped, as by a firewall that allows only UDP."

    @classmethod
    def parse(cls, text: str) -> Self:
        return cls(Span.parse(text.removeprefix("@")))

    @property
    def rest(self) -> str:
        return str(self.span)

    def change(self, network: Network) -> None:
        network.udp_only = True

    def reset(self, world: World) -> None:
        world.network.udp_only = False


@dataclass(frozen=True)
class NoTCP(NodeFault):
    """A firewall on single hosts that allows only UDP."""

    kind: ClassVar[str] = "no-tcp"
    example: ClassVar[str] = "flip1@60-180"
    meaning: ClassVar[str] = "all TCP traffic from and to the node is dropped."
    offered: ClassVar[bool] = False

    def inject(self, machine: Machine) -> None:
        machine.world.network.largest_write[machine.address] = _NO_CONNECTION

    def clear(self, machine: Machine) -> None:
        machine.world.network.largest_write.pop(machine.address, None)


@dataclass(frozen=True)
class StallTCP(NoTCP):
    """An MTU black hole: connections open and short messages pass, but a revision does not."""

    kind: ClassVar[str] = "stall-tcp"
    meaning: ClassVar[str] = "TCP transfers from and to the node stall, unless they are short."

    def inject(self, machine: Machine) -> None:
        machine.world.network.largest_write[machine.address] = SHORT_WRITE
