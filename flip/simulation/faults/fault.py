"""Base classes for faults, which have a notation, a time span and an effect on the world."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Self

from flip.config import Config
from flip.simulation.faults import notation
from flip.simulation.faults.notation import Span

if TYPE_CHECKING:
    from flip.simulation.machine import Machine
    from flip.simulation.world import World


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
class NodeFault(Fault):
    """Base class for faults that affect each named node independently."""

    form: ClassVar[str] = "NODE[,NODE]@TIME[-TIME]"

    nodes: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Self:
        what, span = notation.timed(text)
        return cls(span, notation.names(what))

    @property
    def rest(self) -> str:
        return f"{','.join(self.nodes)}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return self.nodes

    def impose(self, world: World) -> None:
        for node in self.nodes:
            self.befall(world[node])

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        alike = [other for other in others if isinstance(other, type(self))]
        for node in self.nodes:
            still = [other for other in alike if node in other.nodes]
            if still:
                still[-1].befall(world[node])
            else:
                self.relieve(world[node])

    @abstractmethod
    def befall(self, machine: Machine) -> None:
        """Inject the fault on one machine; do nothing if the machine already has it."""

    @abstractmethod
    def relieve(self, machine: Machine) -> None:
        """Clear the fault on one machine."""
