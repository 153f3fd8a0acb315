"""Base classes for faults, and their scheduling in a simulated world.

A fault is an immutable value that is parsed from one line, such as ``kill flip1@5-20``.
`schedule_faults` calls its `impose` at the start time and its `lift` at the end time. `NodeFault`
and `Scoped` implement these with `inject` and `clear`, which act on one machine.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from typing import ClassVar, Self

from flip.config import Config
from flip.config.locations import shown, suggestion
from flip.errors import BadFault
from flip.simulation.faults import notation
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.faults.notation import Span
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.world import World


@dataclass(frozen=True)
class Fault(ABC):
    """A failure that is injected at a given time and optionally cleared later.

    :cvar kind: the first word of the fault's notation.
    :cvar form: the syntax of the rest of the notation.
    :cvar example: a valid example of `form`.
    :cvar meaning: the description shown in the help.
    :cvar offered: true if `flip simulate` has an option for it; other faults are for schedules.
    :cvar word: the fault's label in the timeline.
    """

    kind: ClassVar[str]
    form: ClassVar[str]
    example: ClassVar[str]
    meaning: ClassVar[str]
    offered: ClassVar[bool] = True
    word: ClassVar[str] = "FAULT"

    span: Span

    @classmethod
    @abstractmethod
    def parse(cls, text: str) -> Self:
        """Parse the part of the notation that follows the kind.

        :raises BadFault: the text is invalid.
        """

    @property
    @abstractmethod
    def rest(self) -> str:
        """The part of the notation that follows the kind."""

    def __str__(self) -> str:
        return f"{self.kind} {self.rest}"

    @property
    def lasts(self) -> bool:
        """True if the fault is a lasting condition; False if it is one or two instant events."""
        return True

    @property
    def what(self) -> str:
        """The notation without the time span."""
        return str(self).removesuffix(str(self.span)).removesuffix("@").rstrip()

    @property
    def named(self) -> Sequence[str]:
        """The nodes that the fault names."""
        return ()

    @property
    def facts(self) -> FaultFacts:
        """The description for the observers of a simulation."""
        return FaultFacts(self.kind, tuple(self.named), self.span)

    def problems(self, config: Config) -> Iterator[str]:
        """Yield each reason why the fault cannot apply to `config`; all named nodes exist."""
        yield from ()

    @abstractmethod
    def impose(self, world: World) -> None:
        """Inject the fault."""

    @abstractmethod
    def lift(self, world: World, others: Sequence[Fault]) -> None:
        """Clear the fault, preserving the effects of `others`.

        :param others: the faults that are still active, ordered by start time.
        """


@dataclass(frozen=True)
class SingleEvent(Fault):
    """A mixin for faults that happen at one moment, and are never cleared."""

    def __post_init__(self) -> None:
        if self.span.end is not None:
            raise BadFault("this fault is a single event and takes no end time")

    @property
    def lasts(self) -> bool:
        return False

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        raise AssertionError("this fault has no end time")

    def clear(self, machine: Machine, name: str = "") -> None:
        """Stand in for `clear` of both `NodeFault` and `Scoped`; only the latter has `name`."""
        raise AssertionError("this fault has no end time")


@dataclass(frozen=True)
class NodeFault(Fault):
    """Base class for faults that affect each named node independently."""

    form: ClassVar[str] = "NODE[,NODE]@TIME[-TIME]"

    nodes: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        return cls(span, notation.names(subject))

    @property
    def rest(self) -> str:
        return f"{','.join(self.nodes)}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return self.nodes

    def impose(self, world: World) -> None:
        for node in self.nodes:
            self.inject(world[node])

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        same_kind = [other for other in others if isinstance(other, type(self))]
        for node in self.nodes:
            remaining = [other for other in same_kind if node in other.nodes]
            if remaining:
                remaining[-1].inject(world[node])  # the latest one's values apply again
            else:
                self.clear(world[node])

    @abstractmethod
    def inject(self, machine: Machine) -> None:
        """Inject the fault on one machine; do nothing if the machine already has it."""

    @abstractmethod
    def clear(self, machine: Machine) -> None:
        """Clear the fault on one machine."""


@dataclass(frozen=True)
class Scoped(Fault):
    """A fault that affects one part, or all parts, of each named node.

    :cvar part: the term for such a part in error messages.
    :cvar lacking: the error message, after the node's ID, for a node without such parts.
    :ivar name: the affected part; None for all of a node's parts.
    """

    part: ClassVar[str]
    lacking: ClassVar[str]

    nodes: tuple[str, ...]
    name: str | None

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        nodes, slash, name = subject.partition("/")
        return cls(span, notation.names(nodes), name if slash else None)

    @property
    def rest(self) -> str:
        name = "" if self.name is None else f"/{self.name}"
        return f"{','.join(self.nodes)}{name}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return self.nodes

    def problems(self, config: Config) -> Iterator[str]:
        for node in self.nodes:
            parts = self.parts(config, node)
            if not parts:
                yield f"{shown(node)} {self.lacking}"
            elif self.name is not None and self.name not in parts:
                hint = suggestion(self.name, parts)
                yield f"{shown(node)} has no {self.part} {shown(self.name)}{hint}"

    def impose(self, world: World) -> None:
        for node in self.nodes:
            for name in self._targets(world[node].config, node):
                self.inject(world[node], name)

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        for node in self.nodes:
            for config in world.configurations:  # the part may belong to an earlier one
                for name in self._targets(config, node):
                    self.clear(world[node], name)
        for other in others:  # restore what overlapping faults of this kind have imposed
            if isinstance(other, type(self)):
                other.impose(world)

    def _targets(self, config: Config, node: str) -> list[str]:
        parts = self.parts(config, node) if node in config.servers else ()
        return [name for name in parts if self.name in (None, name)]

    @abstractmethod
    def parts(self, config: Config, node: str) -> Sequence[str]:
        """Return the names of the node's parts that this fault can target."""

    @abstractmethod
    def inject(self, machine: Machine, name: str) -> None:
        """Inject the fault into one part; do nothing if the part already has it."""

    @abstractmethod
    def clear(self, machine: Machine, name: str) -> None:
        """Clear the fault from one part."""


def schedule_faults(world: World, faults: Iterable[Fault]) -> None:
    """Schedule the start and end of each fault; call this before the first one is due.

    If faults overlap, the end of one does not clear the others. Observers are told before a fault
    is imposed or lifted, so they still see the state that ends.
    """
    active: list[Fault] = []

    def begin(fault: Fault) -> None:
        world.fault(str(fault), began=True, facts=fault.facts)
        active.append(fault)
        fault.impose(world)

    def end(fault: Fault) -> None:
        world.fault(str(fault), began=False, facts=fault.facts)
        active.remove(fault)
        fault.lift(world, active)

    for fault in faults:
        world.schedule(fault.span.begin - world.now, partial(begin, fault))
        if fault.span.end is not None:
            world.schedule(fault.span.end - world.now, partial(end, fault))
