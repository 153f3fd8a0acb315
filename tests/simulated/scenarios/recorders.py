"""Recorders of what happens in a simulated cluster."""

from collections.abc import Collection

from flip.base.points import Point
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.scenarios.case import holdings


class OutageTimer(WorldObserver):
    """Measures the longest time for which a data point had no owner."""

    def __init__(self, world: World, data: Collection[str]) -> None:
        self._world = world
        self._data = data
        self._since: dict[str, float] = {}
        self.longest = 0.0

    def served_changed(self, machine: Machine, point: Point, serves: bool) -> None:
        """Time each outage from the last owner's release to the next acquisition."""
        served = {datum for data in holdings(self._world).values() for datum in data}
        for datum in self._data:
            if datum not in served:
                self._since.setdefault(datum, self._world.now)
            elif datum in self._since:
                self.longest = max(self.longest, self._world.now - self._since.pop(datum))


class Announcements(WorldObserver):
    """Records the machines that have announced an address."""

    def __init__(self):
        self.by = set()

    def announced(self, machine, point):
        self.by.add(machine.id)


class Changes(WorldObserver):
    """Records every start and end of service, and every change of eligibility."""

    def __init__(self, world):
        self.seen = []
        world.observe(self)

    def served_changed(self, machine, point, serves):
        self.seen.append((machine.id, point[1], serves))

    def eligibility_changed(self, machine, system, standing):
        self.seen.append((machine.id, system, standing))


class RecordingLink:
    """Stands in for `SystemdLink`."""

    enabled = True
    watchdog = 15.0

    def __init__(self):
        self.messages = []
        self.error = None

    def notify(self, **fields):
        if self.error is None:
            self.messages.append(fields)
        return self.error

    def values(self, name):
        return [fields[name] for fields in self.messages if name in fields]
