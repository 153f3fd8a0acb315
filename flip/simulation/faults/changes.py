"""Configuration changes made by a simulated operator."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Self

from flip.errors import BadFault
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault, SingleEvent
from flip.simulation.method import Method

if TYPE_CHECKING:
    from flip.simulation.world import World


@dataclass(frozen=True)
class Apply(SingleEvent):
    """``flip apply`` on one node, repeated until it is committed."""

    kind: ClassVar[str] = "apply"
    form: ClassVar[str] = "FILE@TIME"
    example: ClassVar[str] = "changed.json@20"
    meaning: ClassVar[str] = (
        "the operator retries flip apply until it succeeds, starts the added nodes and stops the"
        " removed ones."
    )

    word: ClassVar[str] = "CHANGE"
    method: ClassVar[Method | None] = Method.APPLY  # None: without consensus

    file: str

    @classmethod
    def parse(cls, text: str) -> Self:
        file, span = notation.timed(text)
        if not file:
            raise BadFault("the file name is missing")
        return cls(span, file)

    @property
    def rest(self) -> str:
        return f"{self.file}@{self.span}"

    def impose(self, world: World) -> None:
        if self.method is None:
            world.roll_out(self.file)
        else:
            world.change(self.method, self.file)


@dataclass(frozen=True)
class ReloadAll(Apply):
    """A deployment of the file to all hosts, followed by a reload of every node."""

    kind: ClassVar[str] = "reload"
    method: ClassVar[Method | None] = Method.RELOAD
    offered: ClassVar[bool] = False


@dataclass(frozen=True)
class Redeploy(Apply):
    """A deployment of the file to all hosts, followed by a restart of every node."""

    kind: ClassVar[str] = "deploy"
    method: ClassVar[Method | None] = Method.RESTART
    offered: ClassVar[bool] = False


@dataclass(frozen=True)
class Rotate(Apply):
    """``flip apply`` of a file with a new key, then ``flip key --drop``."""

    kind: ClassVar[str] = "rotate"
    offered: ClassVar[bool] = False

    def impose(self, world: World) -> None:
        super().impose(world)
        world.change(Method.DROP_KEY)


@dataclass(frozen=True)
class FileByFile(Apply):
    """A local reload of each node, as in a cluster that cannot commit a first revision."""

    kind: ClassVar[str] = "rollout"
    method: ClassVar[Method | None] = None
    offered: ClassVar[bool] = False


def need_consensus(faults: Iterable[Fault]) -> bool:
    """Return whether any of these faults is a change through consensus."""
    return any(isinstance(fault, Apply) and fault.method is not None for fault in faults)
