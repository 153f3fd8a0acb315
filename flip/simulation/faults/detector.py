"""A fault that gives a node a worst-case failure detector."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import ClassVar

from flip.config import Config
from flip.config.locations import shown
from flip.simulation.faults.fault import NodeFault
lazy from flip.reconciler.cluster.cluster_view import ClusterView
lazy from flip.simulation.blind_view import BlindView
lazy from flip.simulation.machine import Machine


@dataclass(frozen=True)
class BlindDetector(NodeFault):
    """A node that ignores its peers and tries to acquire every data point.

    Non-exclusive systems rely on the failure detector. The single-owner guarantee of exclusive
    systems must hold without it.
    """

    kind: ClassVar[str] = "mistrust"
    example: ClassVar[str] = "flip1@5-20"
    meaning: ClassVar[str] = "the node treats all peers as down, even if they respond."
    offered: ClassVar[bool] = False

    def problems(self, config: Config) -> Iterator[str]:
        for node in self.nodes:
            names = config.servers[node].systems
            if not names or not all(config.systems[name].exclusive for name in names):
                yield f"{shown(node)} must have one or more systems, all of them exclusive"

    def inject(self, machine: Machine) -> None:
        # Deferred: parsing must not load Twisted.
        machine.faults.blind = True
        self._install_view(machine, BlindView)

    def clear(self, machine: Machine) -> None:
        machine.faults.blind = False
        self._install_view(machine, ClusterView)

    def _install_view(self, machine: Machine, view: type[ClusterView]) -> None:
        if machine.node is not None:
            reconciler = machine.node.parts.reconciler
            # Swapping the class preserves the view's state and keeps it receiving updates.
            reconciler.cluster_view.__class__ = view
            for system in reconciler.systems.values():
                system.mark_all()
