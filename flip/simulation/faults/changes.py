"""Configuration changes made by a simulated operator.

They are faults only in that they share the notation and the schedule. The subclasses of `Apply`
differ in how the operator introduces a file.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar, Self

from flip.config import Config
from flip.config.locations import shown, suggestion
from flip.errors import BadFault, CannotMove
from flip.simulation.faults import notation
from flip.simulation.faults.fault import Fault, NodeFault, SingleEvent
from flip.simulation.method import Method
lazy from flip.node.reconfiguration.move_edit import select
lazy from flip.simulation.machine import Machine
lazy from flip.simulation.world import World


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
class ForcedApply(Apply):
    """``flip apply --force``, which also commits a change that a running node cannot receive."""

    kind: ClassVar[str] = "force"
    method: ClassVar[Method | None] = Method.FORCE
    offered: ClassVar[bool] = False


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
        subject, span = notation.timed(text)
        name, _, target = subject.rpartition("/")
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
        try:
            select(config.systems, self.name)
        except CannotMove as error:
            yield error.details

    def impose(self, world: World) -> None:
        world.move(self.name, self.target)


@dataclass(frozen=True)
class DisableSystem(Fault):
    """``flip disable``, and ``flip enable`` at the end time; each is repeated until committed."""

    kind: ClassVar[str] = "disable"
    form: ClassVar[str] = "SYSTEM@TIME[-TIME]"
    example: ClassVar[str] = "ip@20-60"
    meaning: ClassVar[str] = (
        "the operator retries flip disable until it succeeds, and flip enable from the end time."
    )
    word: ClassVar[str] = "CHANGE"

    system: str

    @classmethod
    def parse(cls, text: str) -> Self:
        system, span = notation.timed(text)
        if not system:
            raise BadFault("the system is missing")
        return cls(span, system)

    @property
    def rest(self) -> str:
        return f"{self.system}@{self.span}"

    def problems(self, config: Config) -> Iterator[str]:
        name = self.system
        if name not in config.systems:
            yield f"there is no system {shown(name)}{suggestion(name, config.systems)}"
        elif config.systems[name].role_check:
            yield f"{shown(name)} has a role check, so it cannot be disabled"

    def impose(self, world: World) -> None:
        world.set_disabled(self.system, disabled=True)

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        if all(other.what != self.what for other in others):
            world.set_disabled(self.system, disabled=False)


@dataclass(frozen=True)
class Reinstall(NodeFault):
    """Hosts that are installed again, with a file that may differ from the cluster's."""

    kind: ClassVar[str] = "reinstall"
    form: ClassVar[str] = "NODE[,NODE]/FILE@TIME[-TIME]"
    example: ClassVar[str] = "flip1/old.json@20-140"
    meaning: ClassVar[str] = (
        "the host boots with this file and an empty state directory. At the end time it gets the"
        " cluster's file, and restarts unless it runs a revision."
    )
    offered: ClassVar[bool] = False

    file: str

    @classmethod
    def parse(cls, text: str) -> Self:
        subject, span = notation.timed(text)
        nodes, _, file = subject.partition("/")
        if not file:
            raise BadFault("the file name is missing")
        return cls(span, notation.names(nodes), file)

    @property
    def rest(self) -> str:
        return f"{','.join(self.nodes)}/{self.file}@{self.span}"

    def impose(self, world: World) -> None:
        for node in self.nodes:
            world[node].reboot()
            world[node].lose_disk()
            world[node].file = world.file(self.file)
        super().impose(world)

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        for node in self.nodes:
            world[node].file = world.file()  # the cluster's own
            self.clear(world[node])

    def inject(self, machine: Machine) -> None:
        machine.start()

    def clear(self, machine: Machine) -> None:
        if machine.node is not None and not machine.config.revision:  # 0: it runs its own file
            machine.kill()
            machine.start()


@dataclass(frozen=True)
class Unusable(NodeFault):
    """A host on which every change passes the review, but cannot be activated."""

    kind: ClassVar[str] = "unusable"
    example: ClassVar[str] = "flip1@20-140"
    meaning: ClassVar[str] = "the running node cannot activate a different configuration."
    offered: ClassVar[bool] = False

    def inject(self, machine: Machine) -> None:
        machine.faults.cannot_switch = True

    def clear(self, machine: Machine) -> None:
        machine.faults.cannot_switch = False


def need_consensus(faults: Iterable[Fault]) -> bool:
    """Return whether any of these faults needs nodes that take part in consensus."""
    return any(
        isinstance(fault, MoveTo | DisableSystem | Reinstall)
        or (isinstance(fault, Apply) and fault.method is not None)
        for fault in faults
    )
