"""Finds the `down` hook that releases a resource whose recorded program is gone (R4).

A new `down` program is trusted with the resources of its predecessor. That also holds if the same
change has renamed, moved or reconfigured them: they are released as if the program had been
replaced first, by the new one, with the recorded system, members and config.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from types import MappingProxyType

from flip.config import System
from flip.config.resources import resource_of, slots
from flip.programs.call import Hook, HookCall

Systems = Mapping[str, System]
Hooks = Mapping[str, Mapping[str, Hook]]  # by system and event


class Replacements:
    """The configured `down` hooks, and the systems that resources had in earlier configurations.

    :param systems: those of the active configuration.
    :param hooks: the hooks of this node's systems.
    """

    def __init__(
        self, systems: Systems = MappingProxyType({}), hooks: Hooks = MappingProxyType({})
    ) -> None:
        self._systems = systems
        self._hooks = hooks
        self._listers: dict[str, set[str]] | None = None  # `_listers(systems)`, on first use
        # By system and resource, all systems that listed the resource when that one last did.
        self._former: dict[tuple[str, str], set[str]] = {}

    def switch(self, systems: Systems, hooks: Hooks) -> None:
        """Apply a new configuration."""
        if systems != self._systems:
            self.recall(self._systems)
        self._systems = systems
        self._hooks = hooks
        self._listers = None

    def recall(self, earlier: Systems) -> None:
        """Note the systems of an earlier configuration."""
        if any(system.runs_programs for system in earlier.values()):
            for resource, names in _listers(earlier).items():
                self._former.update({(name, resource): names for name in names})

    def find(self, call: HookCall) -> Hook | None:
        """Return the one configured hook that releases all members of a call, if it differs."""
        names = {self._successor(call.system, resource_of(member)) for member in call.members}
        if not names <= self._hooks.keys():
            return None
        hook, *others = (self._hooks[name]["down"] for name in sorted(names))
        agreed = all(other.recorded == hook.recorded for other in others)
        return hook if agreed and hook.runnable and hook.recorded != call.hook.recorded else None

    def _successor(self, system: str, resource: str) -> str:
        """Return the system of this node that has taken over a resource, or else its former one.

        A system that already had a resource of that name means a different thing by it.
        """
        if self._listers is None:
            self._listers = _listers(self._systems)
        listers = self._listers.get(resource, set())
        gained = listers - self._former.get((system, resource), listers)
        moved = len(gained) == 1 and system not in listers and gained <= self._hooks.keys()
        return gained.pop() if moved else system


def _listers(systems: Systems) -> dict[str, set[str]]:
    """Return the systems that list each resource."""
    listers = defaultdict(set)
    for system in systems.values():
        for slot in slots(system):
            listers[slot.resource].add(slot.system)
    return listers
