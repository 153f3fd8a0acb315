"""Faults of services: systemd units, and what hooks beside the provider start."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from flip.config import Config, System
from flip.errors import BadFault
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Scoped, SingleEvent
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.placement import units_of


@dataclass(frozen=True)
class _UnitFault(Scoped):
    """Base class for faults of one unit, or of all units, on each named node."""

    form: ClassVar[str] = "NODE[,NODE][/UNIT]@TIME[-TIME]"
    part: ClassVar[str] = "unit"
    lacking: ClassVar[str] = "has no system with `units`"

    def parts(self, config: Config, node: str) -> Sequence[str]:
        systems = (config.systems[name] for name in config.servers[node].systems)
        return [
            unit
            for system in filter(self.concerns, systems)
            for datum in system.data
            for unit in units_of(system, datum)
        ]

    def concerns(self, system: System) -> bool:
        """Return whether the fault applies to the services of a system."""
        return bool(system.units)


@dataclass(frozen=True)
class CrashUnit(SingleEvent, _UnitFault):
    """The exit of an active unit's processes."""

    kind: ClassVar[str] = "crash-unit"
    form: ClassVar[str] = "NODE[,NODE][/UNIT]@TIME"
    example: ClassVar[str] = "flip1/nginx.service@20"
    meaning: ClassVar[str] = (
        "an active unit crashes; for hooks beside the provider, UNIT is the data point."
    )
    lacking: ClassVar[str] = "has no system with `units`, or with a service and `verify`"

    def concerns(self, system: System) -> bool:
        return bool(system.units or system.verify or system.verify_check)

    def inject(self, machine: Machine, name: str) -> None:
        machine.services.crash((machine.services[name],))


@dataclass(frozen=True)
class HangUnit(CrashUnit):
    """A service that stays active, but no longer works."""

    kind: ClassVar[str] = "hang-unit"
    meaning: ClassVar[str] = "a unit stays active but fails `verify`, until it is restarted."
    lacking: ClassVar[str] = "has no system with a service and `verify`"

    def concerns(self, system: System) -> bool:
        return bool(system.verify or system.verify_check)

    def inject(self, machine: Machine, name: str) -> None:
        machine.services.hang(machine.services[name])


@dataclass(frozen=True)
class StartUnit(SingleEvent, _UnitFault):
    """An operator's `systemctl start`."""

    kind: ClassVar[str] = "start-unit"
    form: ClassVar[str] = CrashUnit.form
    example: ClassVar[str] = "flip/nginx.service@20"
    meaning: ClassVar[str] = "an operator starts a unit by hand."

    def inject(self, machine: Machine, name: str) -> None:
        machine.services.systemctl(("start", "--", name), lambda _: None)


@dataclass(frozen=True)
class FailStart(_UnitFault):
    """A unit that fails to start."""

    kind: ClassVar[str] = "fail-start"
    example: ClassVar[str] = "flip1/nginx.service@20-40"
    meaning: ClassVar[str] = "the unit fails to start."
    verb: ClassVar[str] = "start"

    def inject(self, machine: Machine, name: str) -> None:
        machine.services.failing.add((self.verb, name))

    def clear(self, machine: Machine, name: str) -> None:
        machine.services.failing.discard((self.verb, name))


@dataclass(frozen=True)
class FailStop(FailStart):
    """A unit whose processes survive its stop."""

    kind: ClassVar[str] = "fail-stop"
    meaning: ClassVar[str] = "the unit fails to stop, and its processes remain."
    verb: ClassVar[str] = "stop"


@dataclass(frozen=True)
class SlowStart(_UnitFault):
    """A unit that takes `seconds` to start."""

    kind: ClassVar[str] = "slow-start"
    form: ClassVar[str] = "NODE[,NODE][/UNIT]:SECONDS@TIME[-TIME]"
    example: ClassVar[str] = "flip1/nginx.service:20s@10-40"
    meaning: ClassVar[str] = "the unit takes this long to start."
    verb: ClassVar[str] = "start"

    seconds: float

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        target, colon, value = subject.rpartition(":")
        if not colon:
            raise BadFault("the duration is missing: add : and a number of seconds")
        if (seconds := notation.seconds(value)) <= 0:
            raise BadFault("the duration must be more than 0 s")
        nodes, slash, name = target.partition("/")
        return cls(span, notation.names(nodes), name if slash else None, seconds)

    @property
    def rest(self) -> str:
        target, _, _ = super().rest.rpartition("@")
        return f"{target}:{notation.number(self.seconds)}s@{self.span}"

    def inject(self, machine: Machine, name: str) -> None:
        machine.services.slow[self.verb, name] = self.seconds

    def clear(self, machine: Machine, name: str) -> None:
        machine.services.slow.pop((self.verb, name), None)


@dataclass(frozen=True)
class SlowStop(SlowStart):
    """A unit that takes `seconds` to stop."""

    kind: ClassVar[str] = "slow-stop"
    meaning: ClassVar[str] = "the unit takes this long to stop."
    verb: ClassVar[str] = "stop"
