"""Health check faults: failing, hanging and flapping checks."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from flip.config import Config
from flip.simulation.faults.scoped import Scoped

if TYPE_CHECKING:
    from flip.simulation.machine import Machine


@dataclass(frozen=True)
class _CheckFault(Scoped):
    form: ClassVar[str] = "NODE[,NODE][/SYSTEM[/CHECK]]@TIME[-TIME]"
    part: ClassVar[str] = "health-checked system"
    lacking: ClassVar[str] = "has no system with a health check"

    def parts(self, config: Config, node: str) -> Sequence[str]:
        found = []
        for name in config.servers[node].systems:
            probed = [one for one in config.systems[name].checks if one.kind != "link"]
            if probed:
                found += [name, *(f"{name}/{one.name}" for one in probed if one.name)]
        return found

    def befall(self, machine: Machine, name: str) -> None:
        self.afflicted(machine).add(name)

    def relieve(self, machine: Machine, name: str) -> None:
        self.afflicted(machine).discard(name)

    @abstractmethod
    def afflicted(self, machine: Machine) -> set[str]:
        """Return the machine's set of systems whose health checks have this fault."""


@dataclass(frozen=True)
class FailCheck(_CheckFault):
    """A health check that fails immediately."""

    kind: ClassVar[str] = "fail-check"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = "the system's health check fails immediately."

    def afflicted(self, machine: Machine) -> set[str]:
        return machine.ailing.fails


@dataclass(frozen=True)
class HangCheck(_CheckFault):
    """A health check that times out."""

    kind: ClassVar[str] = "hang-check"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = "the system's health check hangs until it times out."

    def afflicted(self, machine: Machine) -> set[str]:
        return machine.ailing.hangs


@dataclass(frozen=True)
class FlapCheck(_CheckFault):
    """A health check that fails intermittently."""

    kind: ClassVar[str] = "flap-check"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = "the system's health check fails at random, half of the time."

    def afflicted(self, machine: Machine) -> set[str]:
        return machine.ailing.flaps
