"""The history of the claims that need no lease."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Iterable

from flip.base.points import Point
from flip.process.programs.call import HookCall
from flip.simulation.invariants.configurations import Configurations, resources
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World


class UnleasedHolds(WorldObserver):
    """Records when each machine last had a reason to claim a resource outside exclusive systems."""

    def __init__(self, world: World, configs: Configurations) -> None:
        self._world = world
        self._configs = configs
        # By machine, the last time with such a reason; infinite while the hold lasts.
        self._until: defaultdict[str, dict[Point, float]] = defaultdict(dict)
        self._started: dict[str, float] = {}  # each machine's last event while its daemon ran

    def process_changed(self, machine: Machine) -> None:
        """Record a start, at which a node may claim anything; other events count as one too."""
        if machine.running:
            self._started[machine.id] = self._world.now

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record an attempt to acquire or release."""
        point = call.system, call.datum
        if not machine.exclusive(call.system) and point not in machine.resources.served:
            self._until[machine.id][point] = self._world.now

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Record a hold that began without a lease, and its end."""
        until = self._until[machine.id]
        if serves and not machine.exclusive(point[0]):
            until[point] = math.inf
        elif not serves and until.get(point) == math.inf:
            until[point] = self._world.now

    def any_since(self, machine: Machine, wanted: Iterable[str], since: float) -> bool:
        """Return whether a machine may have claimed one of these resources after a time."""
        if self._started.get(machine.id, 0.0) > since:
            return True
        return any(
            not resources(period.config.systems.get(name), datum).isdisjoint(wanted)
            for (name, datum), until in self._until[machine.id].items()
            if until > since
            for period in self._configs.periods(machine)
        )
