"""Configuration changes made by a simulated operator."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar, Self

from flip.config import Config
from flip.errors import BadFault, CannotMove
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


@dataclass(frozen=True)
class MoveTo(SingleEvent):
    """``flip move`` on one node; it is not repeated after a refusal."""

    kind: ClassVar[str] = "move"
    form: ClassVar[str] = "NAME/NODE@TIME"
    example: ClassVar[str] = "192.168.0.1/flip1@20"
    meaning: ClassVar[str] = "the operator runs flip move for a data point or a failover system."
    word: ClassVar[str] = "CHANGE"

    name: str
    target: str

    @classmethod
    def parse(cls, text: str) -> Self:
        what, span = notation.timed(text)
        name, _, target = what.rpartition("/")
        if not (name and target):
            raise BadFault("the name or the node is missing")
        return cls(span, name, target)

    @property
    def rest(self) -> str:
        return f"{self.name}/{self.target}@{self.span}"

    @property
    def named(self) -> Sequence[str]:
        return (self.target,)

    def problems(self, config: Config) -> Iterator[str]:
        from flip.reconfiguration.move_edit import select  # late, like all of the node

        try:
            select(config.systems, self.name)
        except CannotMove as error:
            yield error.details

    def impose(self, world: World) -> None:
        world.move(self.name, self.target)


def need_consensus(faults: Iterable[Fault]) -> bool:
    """Return whether any of these faults is a change through consensus."""
    return any(
        isinstance(one, MoveTo) or (isinstance(one, Apply) and one.method is not None)
        for one in faults
    )
