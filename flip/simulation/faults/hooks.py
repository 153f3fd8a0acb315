"""Faults of hooks and health checks, which fail, hang, flap or are slow."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from flip.config import Config
from flip.config.locations import shown, suggestion
from flip.config.values import System
from flip.errors import BadFault
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault, Scoped
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.world import World

EVENTS = ("alive", "down")


@dataclass(frozen=True)
class _HookFault(Fault):
    """Base class for faults that affect the hooks started while the fault is active.

    :cvar of_kernel: true if the fault also affects address changes that flip makes without hooks.
    :ivar datum: the affected data point or group member, in any system; None for all.
    """

    form: ClassVar[str] = "NODE[,NODE]/alive|down[/DATUM]@TIME[-TIME]"
    of_kernel: ClassVar[bool] = False

    nodes: tuple[str, ...]
    event: str
    datum: str | None

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        nodes, slash, hook = subject.partition("/")
        event, second_slash, datum = hook.partition("/")
        if not slash:
            raise BadFault('the hook is missing: add "/alive" or "/down" after the nodes')
        if event not in EVENTS:
            raise BadFault(f"{shown(event)} is not a hook{suggestion(event, EVENTS)}")
        return cls(span, notation.names(nodes), event, datum if second_slash else None)

    @property
    def rest(self) -> str:
        datum = "" if self.datum is None else f"/{self.datum}"
        return f"{','.join(self.nodes)}/{self.event}{datum}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return self.nodes

    def problems(self, config: Config) -> Iterator[str]:
        for node in self.nodes:
            data = [text for system in self._systems(config, node) for text in _names(system)]
            if not data:
                yield f"{shown(node)} has no data points that use hooks"
            elif self.datum is not None and self.datum not in data:
                hint = suggestion(self.datum, data)
                yield f"{shown(node)} cannot hold data point {shown(self.datum)}{hint}"

    def impose(self, world: World) -> None:
        for node in self.nodes:
            self.affected(world[node]).update(self._hooks(world, node))

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        for node in self.nodes:
            affected = self.affected(world[node])
            affected -= {(event, datum) for event, datum in affected if self._matches(event, datum)}
        for other in others:  # restore what overlapping faults of this kind have imposed
            if isinstance(other, type(self)):
                other.impose(world)

    def _hooks(self, world: World, node: str) -> Iterator[tuple[str, str]]:
        for system in self._systems(world[node].config, node):
            for datum in _names(system):
                if self._matches(self.event, datum):
                    yield self.event, datum

    def _matches(self, event: str, datum: str) -> bool:
        return event == self.event and self.datum in (None, datum)

    def _systems(self, config: Config, node: str) -> Iterator[System]:
        """Yield a node's systems that this fault can affect; units have faults of their own."""
        for name in config.servers[node].systems:
            system = config.systems[name]
            has_hooks = system.runs_programs and not system.units
            if has_hooks or (self.of_kernel and system.provider):
                yield system

    @abstractmethod
    def affected(self, machine: Machine) -> set[tuple[str, str]]:
        """Return the machine's set of (event, data point) pairs whose hooks have this fault."""


def _names(system: System) -> Iterator[str]:
    """Yield the IDs of a system's data points and of their members."""
    for id, point in system.points.items():
        yield id
        yield from (member for member in point.members if member != id)


@dataclass(frozen=True)
class FailHook(_HookFault):
    """A hook that exits with a non-zero status."""

    kind: ClassVar[str] = "fail-hook"
    example: ClassVar[str] = "flip/alive/192.168.0.1@5-30"
    meaning: ClassVar[str] = (
        "the hook fails, or the kernel rejects the address change, for one data point or for all."
    )
    of_kernel: ClassVar[bool] = True

    def affected(self, machine: Machine) -> set[tuple[str, str]]:
        return machine.faults.failing_hooks


@dataclass(frozen=True)
class HangHook(_HookFault):
    """A hook that hangs until it is killed."""

    kind: ClassVar[str] = "hang-hook"
    example: ClassVar[str] = "flip/down@5-30"
    meaning: ClassVar[str] = "the hook hangs until it is killed at its timeout."

    def affected(self, machine: Machine) -> set[tuple[str, str]]:
        return machine.faults.hanging_hooks


@dataclass(frozen=True)
class SlowHook(_HookFault):
    """A hook that succeeds just before its timeout."""

    kind: ClassVar[str] = "slow-hook"
    example: ClassVar[str] = "flip/alive@5-30"
    meaning: ClassVar[str] = "the hook succeeds, but only just before its timeout."

    def affected(self, machine: Machine) -> set[tuple[str, str]]:
        return machine.faults.slow_hooks


@dataclass(frozen=True)
class _CheckFault(Scoped):
    """Base class for faults of health checks; a part is SYSTEM or SYSTEM/CHECK."""

    form: ClassVar[str] = "NODE[,NODE][/SYSTEM[/CHECK]]@TIME[-TIME]"
    part: ClassVar[str] = "health-checked system"
    lacking: ClassVar[str] = "has no system with a health check"

    def parts(self, config: Config, node: str) -> Sequence[str]:
        names = []
        for name in config.servers[node].systems:
            probed = [check for check in config.systems[name].checks if check.kind != "link"]
            if probed:
                names += [name, *(f"{name}/{check.name}" for check in probed if check.name)]
        return names

    def inject(self, machine: Machine, name: str) -> None:
        self.affected(machine).add(name)

    def clear(self, machine: Machine, name: str) -> None:
        self.affected(machine).discard(name)

    @abstractmethod
    def affected(self, machine: Machine) -> set[str]:
        """Return the machine's set of parts (SYSTEM or SYSTEM/CHECK) that have this fault."""


@dataclass(frozen=True)
class FailCheck(_CheckFault):
    """A health check that fails immediately."""

    kind: ClassVar[str] = "fail-check"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = "the system's health check fails immediately."

    def affected(self, machine: Machine) -> set[str]:
        return machine.faults.checks.fails


@dataclass(frozen=True)
class HangCheck(_CheckFault):
    """A health check that times out."""

    kind: ClassVar[str] = "hang-check"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = "the system's health check hangs until it times out."

    def affected(self, machine: Machine) -> set[str]:
        return machine.faults.checks.hangs


@dataclass(frozen=True)
class OverloadCheck(_CheckFault):
    """A service that is too busy for its health check while it has the clients."""

    kind: ClassVar[str] = "overload-check"
    example: ClassVar[str] = "flip,flip1/ip@20-80"
    meaning: ClassVar[str] = (
        "the system's health check gets no answer while the node serves any of its data points."
    )

    def affected(self, machine: Machine) -> set[str]:
        return machine.faults.checks.overloaded


@dataclass(frozen=True)
class FlapCheck(_CheckFault):
    """A health check that fails intermittently."""

    kind: ClassVar[str] = "flap-check"
    example: ClassVar[str] = "flip1/ip@20-40"
    meaning: ClassVar[str] = "the system's health check fails at random, half of the time."

    def affected(self, machine: Machine) -> set[str]:
        return machine.faults.checks.flaps
