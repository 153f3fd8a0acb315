"""What befalls a node's view of the others: a failure detector that errs as badly as can be."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, ClassVar

from flip.config import Config
from flip.config.locations import shown
from flip.simulation.faults.fault import NodeFault

if TYPE_CHECKING:
    from flip.reconciler.cluster_view import ClusterView
    from flip.simulation.machine import Machine


@dataclass(frozen=True)
class BlindDetector(NodeFault):
    """The node wants everything: what ordinary systems rely on is gone.

    The promise of exclusive systems must not depend on it.
    """

    kind: ClassVar[str] = "mistrust"
    example: ClassVar[str] = "flip1@5-20"
    meaning: ClassVar[str] = "the node takes all others for dead, whatever they say."

    def problems(self, config: Config) -> Iterator[str]:
        for node in self.nodes:
            names = config.servers[node].systems
            if not names or not all(config.systems[name].exclusive for name in names):
                yield f"{shown(node)} lists systems that are not exclusive, which rely on trust"

    offered: ClassVar[bool] = False

    def befall(self, machine: Machine) -> None:
        from flip.simulation.blind_view import (
            BlindView,  # and Twisted, of which the language has no need
        )

        self._see(machine, BlindView)

    def relieve(self, machine: Machine) -> None:
        from flip.reconciler.cluster_view import ClusterView

        self._see(machine, ClusterView)

    def _see(self, machine: Machine, view: type[ClusterView]) -> None:
        if machine.node is not None:
            reconciler = machine.node.parts.reconciler
            reconciler.cluster_view.__class__ = (
                view  # all that it has learnt stays, and is learnt on
            )
            for system in reconciler.systems.values():
                system.mark_all()
