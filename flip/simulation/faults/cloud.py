"""Faults of a cloud's API, and changes that someone else makes through it."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from flip.config import Config
from flip.config.locations import shown, suggestion
from flip.simulation.faults import notation
from flip.simulation.faults.clocks import Delay
from flip.simulation.faults.fault import Fault, NodeFault, SingleEvent
from flip.simulation.faults.notation import number
lazy from flip.simulation.cloud import STRANGER
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.placement import addresses_in
lazy from flip.simulation.world import World


@dataclass(frozen=True)
class _CloudFault(Fault):
    """A mixin for faults that need the setting `cloud`."""

    def problems(self, config: Config) -> Iterator[str]:
        if not any(system.cloud for system in config.systems.values()):
            yield 'no system has the setting "cloud"'


@dataclass(frozen=True)
class FailApi(_CloudFault, NodeFault):
    """An API that is down, or that throttles its callers.

    :ivar percent: the share of the calls that fail.
    """

    kind: ClassVar[str] = "fail-api"
    form: ClassVar[str] = "NODE[,NODE]:PERCENT%@TIME[-TIME]"
    example: ClassVar[str] = "flip,flip1:100%@20-80"
    meaning: ClassVar[str] = "this share of the node's calls of the cloud's API fails."

    percent: float

    @classmethod
    def parse(cls, text: str) -> Self:
        nodes, share, span = notation.measured(text)
        return cls(span, nodes, notation.share(share))

    @property
    def rest(self) -> str:
        return f"{','.join(self.nodes)}:{number(self.percent)}%@{self.span}"

    def inject(self, machine: Machine) -> None:
        machine.world.cloud.failing[machine.id] = self.percent / 100

    def clear(self, machine: Machine) -> None:
        machine.world.cloud.failing.pop(machine.id, None)


@dataclass(frozen=True)
class SlowApi(_CloudFault, Delay):
    """Calls that take long, so that an assignment can arrive after that of a later owner."""

    kind: ClassVar[str] = "slow-api"
    example: ClassVar[str] = "flip:8000ms@20-80"
    meaning: ClassVar[str] = (
        "the node's calls of the cloud's API take this long, and arrive even if it dies."
    )

    def inject(self, machine: Machine) -> None:
        machine.world.cloud.slow[machine.id] = self.milliseconds / 1000

    def clear(self, machine: Machine) -> None:
        machine.world.cloud.slow.pop(machine.id, None)


@dataclass(frozen=True)
class ReadOnlyApi(_CloudFault, NodeFault):
    """Credentials without the permission to assign."""

    kind: ClassVar[str] = "read-only-api"
    example: ClassVar[str] = "flip1@20-80"
    meaning: ClassVar[str] = "the cloud's API lets the node read, but not assign."

    def inject(self, machine: Machine) -> None:
        machine.world.cloud.read_only.add(machine.id)

    def clear(self, machine: Machine) -> None:
        machine.world.cloud.read_only.discard(machine.id)


@dataclass(frozen=True)
class SlowAssign(_CloudFault):
    """A cloud that accepts an assignment at once, but carries it out later."""

    kind: ClassVar[str] = "slow-assign"
    form: ClassVar[str] = "MILLISECONDSms@TIME[-TIME]"
    example: ClassVar[str] = "3000ms@0"
    meaning: ClassVar[str] = "the cloud takes this long to carry out an accepted assignment."

    milliseconds: float

    @classmethod
    def parse(cls, text: str) -> Self:
        cost, span = notation.timed(text)
        return cls(span, notation.cost(cost))

    @property
    def rest(self) -> str:
        return f"{number(self.milliseconds)}ms@{self.span}"

    def impose(self, world: World) -> None:
        world.cloud.propagation = self.milliseconds / 1000

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        world.cloud.propagation = 0.0
        for other in others:  # the latest one applies again
            if isinstance(other, SlowAssign):
                other.impose(world)


@dataclass(frozen=True)
class Reassign(SingleEvent):
    """An assignment that flip has not made.

    :ivar datum: the data point, in any system.
    :ivar nodes: the node that gets its addresses; none for a host outside the cluster.
    """

    kind: ClassVar[str] = "reassign"
    form: ClassVar[str] = "DATUM[/NODE]@TIME"
    example: ClassVar[str] = "192.168.0.2@20"
    meaning: ClassVar[str] = (
        "someone has the cloud route a VIP to this node, or to a host outside the cluster."
    )

    datum: str
    nodes: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        datum, _, node = subject.rpartition("/")
        if not datum or node.isdecimal():  # that is a prefix length
            return cls(span, subject, ())
        return cls(span, datum, (node,))

    @property
    def rest(self) -> str:
        return f"{'/'.join((self.datum, *self.nodes))}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return self.nodes

    def problems(self, config: Config) -> Iterator[str]:
        systems = (system for system in config.systems.values() if system.cloud)
        data = [datum for system in systems for datum in system.data]
        if self.datum not in data:
            yield f"no cloud routes {shown(self.datum)}{suggestion(self.datum, data)}"

    def impose(self, world: World) -> None:
        for (_, datum), address in addresses_in(world.base):
            if datum == self.datum:
                world.cloud.route(address.ip, self.nodes[0] if self.nodes else STRANGER)
