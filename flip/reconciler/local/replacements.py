"""Finds the `down` hook that releases a resource whose recorded program is gone (R4).

A new `down` program is trusted with the resources of its predecessor. That also holds if the same
change has renamed, moved or reconfigured them. For example, a change renames the system `a` to
`b`, and replaces its `down` program `old-down`, which is deleted, by `new-down`. The resources of
`a` are then released by `new-down`, with the system name, members and config that were recorded.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping

from flip.config import System
from flip.config.resources import resource_of, slots
from flip.process.programs.call import Hook, HookCall

Systems = Mapping[str, System]
Hooks = Mapping[str, Mapping[str, Hook]]  # by system and event


class Replacements:
    """The configured `down` hooks, and the systems that resources had in earlier configurations.

    :param systems: those of the active configuration.
    :param hooks: the hooks of this node's systems.
    """

    def __init__(self, systems: Systems = frozendict(), hooks: Hooks = frozendict()) -> None:
        self._systems = systems
        self._hooks = hooks
        self._listers: dict[str, set[str]] | None = None  # `_listers(systems)`, on first use
        # For (system, resource): all systems that listed the resource, in the latest earlier
        # configuration in which this system listed it.
        self._former: dict[tuple[str, str], set[str]] = {}

    def switch(self, systems: Systems, hooks: Hooks) -> None:
        """Apply a new configuration."""
        if systems != self._systems:
            self.recall(self._systems)
        self._systems = systems
        self._hooks = hooks
        self._listers = None

    def recall(self, earlier: Systems) -> None:
        """Note the systems of an earlier configuration, whether or not this run has used it.

        One that ran no programs has left no `down` program to replace.
        """
        if any(system.runs_programs for system in earlier.values()):
            for resource, names in _listers(earlier).items():
                self._former.update({(name, resource): names for name in names})

    def find(self, call: HookCall) -> Hook | None:
        """Return the configured `down` hook to use in place of a call's hook, or None.

        There is none if a member belongs to no system of this node, or if the members' systems have
        different hooks, or if that hook is missing too, or is the one that the call already has.
        """
        names = {self._successor(call.system, resource_of(member)) for member in call.members}
        if not names <= self._hooks.keys():
            return None
        hook, *others = (self._hooks[name]["down"] for name in sorted(names))
        agreed = all(other.recorded == hook.recorded for other in others)
        return hook if agreed and hook.runnable and hook.recorded != call.hook.recorded else None

    def _successor(self, system: str, resource: str) -> str:
        """Return the system of this node that has taken over a resource, or else its former one.

        Only a system that has newly listed the resource counts. One that listed the same name
        before has a resource of its own under that name.
        """
        if self._listers is None:
            self._listers = _listers(self._systems)
        listers = self._listers.get(resource, set())
        former_listers = self._former.get((system, resource))
        if former_listers is None:
            return system
        gained = listers - former_listers
        moved = len(gained) == 1 and system not in listers and gained <= self._hooks.keys()
        return gained.pop() if moved else system


def _listers(systems: Systems) -> dict[str, set[str]]:
    """Return the systems that list each resource."""
    listers = defaultdict(set)
    for system in systems.values():
        for slot in slots(system):
            listers[slot.resource].add(slot.system)
    return listers
