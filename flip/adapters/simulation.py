"""The released members of simulated machines."""

from __future__ import annotations

from flip.simulation.machine import Machine


def recorded(self: Machine) -> set[tuple[str, str]] | None:
    """Return the data points that the journal on the machine's disk records."""
    return self.disk.recorded()
