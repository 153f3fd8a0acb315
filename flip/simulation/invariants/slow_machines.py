"""The machines of a simulated world that are too slow for the time bounds to hold.

A machine lags if it is slow enough to make an ack late, or is overloaded: its work has arrived
faster than it can do it, so that its queue exceeds `CALLS` without limit. It counts as overloaded
until it is no longer slow, and has caught up.
"""

from __future__ import annotations

import math

from flip.cluster.membership.probe import TRIES
from flip.simulation.invariants.configurations import Configurations
from flip.simulation.reactor import WORK
from flip.simulation.world import World

CALLS = 4  # calls on a slow machine that a ping and its ack may have to wait for
OVERLOAD = 0.5  # share of `ping_timeout`; with a longer backlog, a machine may miss whole probes


class SlowMachines:
    """Follows which machines lag.

    :ivar lagging: the machines whose packets can be late.
    """

    def __init__(self, world: World, configs: Configurations) -> None:
        self.lagging: set[str] = set()
        self._world = world
        self._configs = configs
        self._slow: set[str] = set()  # the machines that are slow, or have yet to catch up
        self._epoch: int | None = None  # that of the last search for slow machines
        self._overloaded: set[str] = set()
        self._caught_up: dict[str, float] = {}  # when each machine's last overload has ended

    def update(self, epoch: int) -> bool:
        """Update `lagging` after a step, and return whether it has changed.

        :param epoch: a number that changes with every fault.
        """
        machines = self._world.machines
        if self._epoch != epoch:
            self._epoch = epoch
            self._slow |= {
                id for id, machine in machines.items() if machine.processes.slowness > WORK
            }
        if not self._slow:
            return False
        for id in list(self._slow):
            self._follow_backlog(id)
        before = self.lagging
        late = {id for id in self._slow if self.is_late(machines[id].processes.slowness)}
        self.lagging = late | self._overloaded
        return self.lagging != before

    def _follow_backlog(self, id: str) -> None:
        """Record that a slow machine has become overloaded, or has recovered."""
        machine = self._world.machines[id]
        backlog = 0.0 if machine.reactor is None else machine.reactor.backlog
        if backlog > OVERLOAD * self._configs.shortest_timeout:
            self._overloaded.add(id)
        elif not backlog and machine.processes.slowness <= WORK:
            self._slow.remove(id)
            if id in self._overloaded:
                self._overloaded.remove(id)
                self._caught_up[id] = self._world.now

    def keeping_up_for(self, id: str) -> float:
        """Return the seconds since a machine was last overloaded, and missed its own deadlines."""
        if id in self._overloaded:
            return 0.0
        return self._world.now - self._caught_up.get(id, -math.inf)

    def is_late(self, slowness: float) -> bool:
        """Return whether a machine's ack can come after the next of a probe's six attempts."""
        round_trip = 2 * self._world.network.latency.longest
        return round_trip + CALLS * slowness > self._configs.shortest_timeout / TRIES
