"""The base class for faults that target a node's systems, interfaces or data points."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Self

from flip.config import Config
from flip.config.locations import meant, shown
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault

if TYPE_CHECKING:
    from flip.simulation.machine import Machine
    from flip.simulation.world import World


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
        what, span = notation.timed(text)
        nodes, slash, name = what.partition("/")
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
                hint = meant(self.name, parts)
                yield f"{shown(node)} has no {self.part} {shown(self.name)}{hint}"

    def impose(self, world: World) -> None:
        for node in self.nodes:
            for name in self._targets(world[node].config, node):
                self.befall(world[node], name)

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        known = [(node, one) for node in self.nodes for one in world.configurations]
        for node, config in known:
            for name in self._targets(config, node):
                self.relieve(world[node], name)
        for other in others:
            if isinstance(other, type(self)):
                other.impose(world)

    def _targets(self, config: Config, node: str) -> list[str]:
        parts = self.parts(config, node) if node in config.servers else ()
        return [name for name in parts if self.name in (None, name)]

    @abstractmethod
    def parts(self, config: Config, node: str) -> Sequence[str]:
        """Return the names of the node's parts that this fault can target."""

    @abstractmethod
    def befall(self, machine: Machine, name: str) -> None:
        """Inject the fault into one part; do nothing if the part already has it."""

    @abstractmethod
    def relieve(self, machine: Machine, name: str) -> None:
        """Clear the fault from one part."""
