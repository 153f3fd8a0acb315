"""Promotions and demotions of the service behind a role check."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import ClassVar

from flip.config import Config
from flip.simulation.faults.fault import Scoped, SingleEvent
lazy from flip.simulation.machine import Machine


@dataclass(frozen=True)
class _RoleChange(SingleEvent, Scoped):
    """Base class for a change of role."""

    form: ClassVar[str] = "NODE[,NODE][/SYSTEM]@TIME"
    part: ClassVar[str] = "system with a role check"
    lacking: ClassVar[str] = "has no system with a role check"
    promotes: ClassVar[bool]

    def parts(self, config: Config, node: str) -> Sequence[str]:
        return [name for name in config.servers[node].systems if config.systems[name].role_check]

    def inject(self, machine: Machine, name: str) -> None:
        primaries = machine.world.primaries.of(machine.config, name)
        if self.promotes:
            primaries.add(machine.id)
        else:
            primaries.discard(machine.id)


@dataclass(frozen=True)
class Promote(_RoleChange):
    """A service that becomes primary."""

    kind: ClassVar[str] = "promote"
    example: ClassVar[str] = "flip1/ip@20"
    meaning: ClassVar[str] = (
        "the node's service becomes primary, so that its role check passes. The first server of"
        " the system begins as the primary, and a crash does not demote it."
    )
    promotes: ClassVar[bool] = True


@dataclass(frozen=True)
class Demote(_RoleChange):
    """A service that becomes a standby."""

    kind: ClassVar[str] = "demote"
    example: ClassVar[str] = "flip/ip@20"
    meaning: ClassVar[str] = "the node's service becomes a standby, so that its role check fails."
    promotes: ClassVar[bool] = False
