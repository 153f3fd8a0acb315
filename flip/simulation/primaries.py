"""The ground truth behind role checks: the machines whose service is primary."""

from __future__ import annotations

from flip.config import Config
from flip.config.resources import slots


class Primaries:
    """The primaries of each system. A service keeps its role across crashes and renames."""

    def __init__(self) -> None:
        self._by_system: dict[str, set[str]] = {}
        self._by_resource: dict[str, set[str]] = {}

    def of(self, config: Config, system: str) -> set[str]:
        """Return the IDs of a system's primaries, as a set that promotions and demotions change.

        The first server in the placement order begins as the primary.
        """
        if system not in self._by_system:
            resources = [slot.resource for slot in slots(config.systems[system])]
            inherited = (
                self._by_resource[resource]
                for resource in resources
                if resource in self._by_resource
            )
            # A renamed system shares the set of the system that had its resources before.
            ids = next(inherited, set(config.servers_of(system)[:1]))
            self._by_system[system] = ids
            self._by_resource |= dict.fromkeys(resources, ids)
        return self._by_system[system]
