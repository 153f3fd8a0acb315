"""Faults of the watchdog device, which fenced systems need."""

from __future__ import annotations

from dataclasses import dataclass
from typing import ClassVar

from flip.simulation.faults.fault import NodeFault
lazy from flip.simulation.machine import Machine


@dataclass(frozen=True)
class NoWatchdog(NodeFault):
    """A missing watchdog device. A driver that is in use cannot be removed."""

    kind: ClassVar[str] = "no-watchdog"
    example: ClassVar[str] = "flip1@5-60"
    meaning: ClassVar[str] = "the watchdog device is missing, from when it is not armed."

    def inject(self, machine: Machine) -> None:
        machine.watchdog.defect = "missing"

    def clear(self, machine: Machine) -> None:
        machine.watchdog.defect = None
