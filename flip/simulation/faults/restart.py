"""The graceful restart that ``flip restart`` performs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from flip.errors import CannotRestart
from flip.simulation.faults.fault import Fault, NodeFault

if TYPE_CHECKING:
    from flip.simulation.machine import Machine
    from flip.simulation.world import World

STARTUP = 1.0  # seconds that the new process needs to load


@dataclass(frozen=True)
class Upgrade(NodeFault):
    """A graceful restart; an end time models a new version that is slow to start."""

    kind: ClassVar[str] = "upgrade"
    example: ClassVar[str] = "flip1@20"
    meaning: ClassVar[str] = (
        "'flip restart'; the node keeps its resources. The new process starts after 1 s, or at the"
        " end time."
    )

    @property
    def lasts(self) -> bool:
        return False

    def befall(self, machine: Machine) -> None:
        if machine.reactor is not None:
            machine.reactor.deliver(partial(self._begin, machine))

    def lift(self, world: World, others: Sequence[Fault]) -> None:
        """Do nothing: the restart has scheduled the start of the new process."""

    def relieve(self, machine: Machine) -> None:
        raise AssertionError("a restart is not a state")

    def _begin(self, machine: Machine) -> None:
        from twisted.internet.defer import Deferred  # late, because flip --help imports the faults

        if not machine.leaving:
            Deferred.fromCoroutine(self._restart(machine))

    async def _restart(self, machine: Machine) -> None:
        node, world = machine.running_node, machine.world
        try:
            reason = await node.restart.prepare()
        except CannotRestart:
            return
        world.note(f"{machine.id} restarts" + (f" with a handover: {reason}" if reason else ""))
        await machine.leave()
        machine.ticket = node.next_ticket
        due = max(world.now + STARTUP, self.span.end or 0.0)
        world.schedule(due - world.now, partial(_start, machine))


def _start(machine: Machine) -> None:
    if machine.node is None:
        machine.start()
