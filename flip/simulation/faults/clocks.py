"""Timing faults: clock drift, clock jumps, slow CPUs and slow or hung disks."""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar, Self

from flip.simulation.faults import notation
from flip.simulation.faults.fault import NodeFault
from flip.simulation.faults.notation import number, signed
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.reactor import WORK

MOST_DRIFT = 50.0  # percent


@dataclass(frozen=True)
class Delay(NodeFault):
    """Base class for faults that add a fixed delay."""

    form: ClassVar[str] = "NODE[,NODE]:MILLISECONDSms@TIME[-TIME]"

    milliseconds: float

    @classmethod
    def parse(cls, text: str) -> Self:
        nodes, cost, span = notation.measured(text)
        return cls(span, nodes, notation.cost(cost))

    @property
    def rest(self) -> str:
        return f"{','.join(self.nodes)}:{number(self.milliseconds)}ms@{self.span}"


@dataclass(frozen=True)
class Slow(Delay):
    """A machine that is short of CPU time.

    :ivar milliseconds: the time that a process spends on each timer and each packet.
    """

    kind: ClassVar[str] = "slow"
    example: ClassVar[str] = "flip:20ms@60-120"
    meaning: ClassVar[str] = (
        "the node spends this long on each timer and each packet, while the others queue up."
    )

    def inject(self, machine: Machine) -> None:
        machine.processes.slowness = self.milliseconds / 1000

    def clear(self, machine: Machine) -> None:
        machine.processes.slowness = WORK


@dataclass(frozen=True)
class SlowDisk(Delay):
    """A disk that is slowed down by other I/O.

    :ivar milliseconds: the time until a write is durable.
    """

    kind: ClassVar[str] = "slow-disk"
    example: ClassVar[str] = "flip:3000ms@60-120"
    meaning: ClassVar[str] = "each durable write, such as a lease voter's grant, takes this long."

    def inject(self, machine: Machine) -> None:
        machine.disk.latency = self.milliseconds / 1000

    def clear(self, machine: Machine) -> None:
        machine.disk.latency = 0.0


@dataclass(frozen=True)
class HangDisk(NodeFault):
    """A frozen file system, or storage that pauses."""

    kind: ClassVar[str] = "hang-disk"
    example: ClassVar[str] = "flip@60-120"
    meaning: ClassVar[str] = (
        "writes to the state directory block, at most until the node next starts."
    )

    def inject(self, machine: Machine) -> None:
        machine.disk.hung = True

    def clear(self, machine: Machine) -> None:
        machine.disk.resume()


@dataclass(frozen=True)
class Drift(NodeFault):
    """A clock that runs fast or slow.

    :ivar percent: the rate at which the clock gains time, from -50 to 50.
    """

    kind: ClassVar[str] = "drift"
    form: ClassVar[str] = "NODE[,NODE]:+PERCENT%@TIME[-TIME]"
    example: ClassVar[str] = "flip:+5%@0"
    meaning: ClassVar[str] = "the host's clocks run fast (+) or slow (-) by this percentage."

    percent: float

    @classmethod
    def parse(cls, text: str) -> Self:
        nodes, percent, span = notation.measured(text)
        return cls(span, nodes, notation.deviation(percent, MOST_DRIFT))

    @property
    def rest(self) -> str:
        return f"{','.join(self.nodes)}:{signed(self.percent)}%@{self.span}"

    def inject(self, machine: Machine) -> None:
        machine.drift = self.percent / 100

    def clear(self, machine: Machine) -> None:
        machine.drift = 0.0


@dataclass(frozen=True)
class ClockStep(NodeFault):
    """A jump of the wall clock.

    :ivar seconds: the resulting offset of the wall clock.
    """

    kind: ClassVar[str] = "step"
    form: ClassVar[str] = "NODE[,NODE]:+SECONDSs@TIME[-TIME]"
    example: ClassVar[str] = "flip:+60s@30"
    meaning: ClassVar[str] = (
        "the host's wall clock jumps forward (+) or back (-); timers are not affected."
    )

    seconds: float

    @classmethod
    def parse(cls, text: str) -> Self:
        nodes, seconds, span = notation.measured(text)
        return cls(span, nodes, notation.seconds(seconds))

    @property
    def rest(self) -> str:
        return f"{','.join(self.nodes)}:{signed(self.seconds)}s@{self.span}"

    def inject(self, machine: Machine) -> None:
        machine.faults.wall_offset = self.seconds

    def clear(self, machine: Machine) -> None:
        machine.faults.wall_offset = 0.0
