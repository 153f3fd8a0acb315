"""Faults of the delivery of alerts, for a sender or for a destination."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from flip.config import Config
from flip.config.locations import shown, suggestion
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault
lazy from flip.simulation.inbox import destination_names
lazy from flip.simulation.world import World


@dataclass(frozen=True)
class _DeliveryFault(Fault):
    """Base class for faults of all deliveries from some nodes, and to some destinations.

    :ivar names: node IDs, mail addresses, "webhook" or "run".
    """

    form: ClassVar[str] = "NODE|DESTINATION[,NODE|DESTINATION]@TIME[-TIME]"
    example: ClassVar[str] = "flip1,ops@example.org@5-60"
    offered: ClassVar[bool] = False

    names: tuple[str, ...]

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        return cls(span, notation.names(subject))

    @property
    def rest(self) -> str:
        return f"{','.join(self.names)}@{self.span}"

    def problems(self, config: Config) -> Iterator[str]:
        # Late, because flip --help imports the faults.
        known = [*config.servers, *destination_names(config)]
        for name in self.names:
            if name not in known:
                yield f"there is no server or destination {shown(name)}{suggestion(name, known)}"

    def impose(self, world: World) -> None:
        self.affected(world).update(self.names)

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        self.affected(world).difference_update(self.names)
        for other in others:  # restore what overlapping faults of this kind have imposed
            if isinstance(other, type(self)):
                other.impose(world)

    @abstractmethod
    def affected(self, world: World) -> set[str]:
        """Return the inbox's set of the names that have this fault."""


@dataclass(frozen=True)
class FailAlert(_DeliveryFault):
    """A receiver that refuses connections."""

    kind: ClassVar[str] = "fail-alert"
    meaning: ClassVar[str] = "alerts from the node, or to the destination, are refused."

    def affected(self, world: World) -> set[str]:
        return world.inbox.refusing


@dataclass(frozen=True)
class HangAlert(_DeliveryFault):
    """A receiver that never answers."""

    kind: ClassVar[str] = "hang-alert"
    meaning: ClassVar[str] = "alerts from the node, or to the destination, get no answer."

    def affected(self, world: World) -> set[str]:
        return world.inbox.hanging
