"""The released name and keywords of a topology's placement function.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from flip.allocation.preferences import NO_PREFERENCES, PlacementPreferences
from flip.allocation.topology import Placement, Topology


def divide(
    self: Topology,
    data: Sequence[str],
    servers: Sequence[str],
    eligible: Collection[str],
    wishes: PlacementPreferences = NO_PREFERENCES,
) -> Placement:
    """Call `Topology.place`."""
    return self.place(data, servers, eligible, wishes)
