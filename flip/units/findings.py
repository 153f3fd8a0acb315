"""The result of a survey of a host's units."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from flip.alarms import with_remedy
from flip.config import System
from flip.unit_names import instance


class UnitFault(NamedTuple):
    """A reason why a host cannot run a unit.

    :ivar absent: whether the unit is missing, masked or invalid, for any user.
    """

    message: str
    remedy: str
    absent: bool = False

    def __str__(self) -> str:
        return with_remedy(self.message, self.remedy)


class Survey(NamedTuple):
    """The units of some systems on one host.

    :ivar faults: by unit, as the configuration names it.
    :ivar running: the units and instances that have not stopped; None if systemd did not answer.
    """

    faults: Mapping[str, UnitFault] = {}
    running: frozenset[str] | None = frozenset()

    def faults_of(self, system: System) -> list[UnitFault]:
        """Return the distinct faults of a system's units."""
        return [*dict.fromkeys(self.faults[one] for one in system.units if one in self.faults)]

    def runs(self, system: System, datum: str) -> bool:
        """Return False if a unit of a data point is known to have stopped."""
        running = self.running
        return running is None or all(instance(one, datum) in running for one in system.units)
