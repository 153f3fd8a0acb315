"""The processes of one machine: the daemon, which runs the node, and its lease watchdogs.

The code calls a lease watchdog a guard.
"""

from __future__ import annotations

import math
import random
from itertools import count

from flip.base.points import Point
from flip.guard.takeover import OrphanedHook
from flip.simulation.clock import Clock
from flip.simulation.environment import ConfiguredMachine, Environment
from flip.simulation.reactor import WORK, VirtualReactor

DAEMON = "flip"  # the name of the process that runs the node


class ProcessTable[M: ConfiguredMachine]:
    """A machine's processes, and the signals that faults send to them.

    :ivar reactors: the reactor of each process, by name.
    :ivar pids: the source of new process IDs.
    :ivar guards_starve: guards, including newly started ones, get no CPU time.
    :ivar guards_thawed: when the guards, or a daemon without one, last resumed with stale state;
        -inf if never.
    :ivar guard_lock_holder: a guard's name, or `DAEMON` as a fallback.
    :ivar left_running: the hooks that would be orphaned if the guard were killed now.
    """

    def __init__(self, machine: M, world: Environment[M], clock: Clock, rng: random.Random) -> None:
        self.reactors: dict[str, VirtualReactor] = {}
        self.pids = count(1)
        self.guards_starve = False
        self.guards_thawed = -math.inf
        self.guard_lock_holder: str | None = None
        self.left_running: dict[Point, OrphanedHook] = {}
        self._machine = machine
        self._world = world
        self._clock = clock
        self._rng = rng
        self._slowness = WORK

    @property
    def guards(self) -> dict[str, VirtualReactor]:
        """The running guards by name, including any left by an earlier daemon."""
        return {name: reactor for name, reactor in self.reactors.items() if name != DAEMON}

    @property
    def slowness(self) -> float:
        """Seconds that each process spends on each timer and each packet."""
        return self._slowness

    @slowness.setter
    def slowness(self, seconds: float) -> None:
        self._slowness = seconds
        for reactor in self.reactors.values():
            reactor.work = seconds

    def spawn(self, name: str) -> VirtualReactor:
        """Create a process and return its reactor; it runs until `end` or a power loss."""
        world = self._world
        address = self._machine.config.me.ip
        reactor = VirtualReactor(address, world.network, world.agenda, self._clock)
        reactor.work = self._slowness
        self.reactors[name] = reactor
        return reactor

    def end(self, name: str, *, silently: bool = False) -> None:
        """Terminate a process immediately.

        :param silently: do not reset its TCP connections.
        """
        self.reactors.pop(name).die(silently=silently)
        if self.guard_lock_holder == name:
            self.guard_lock_holder = None

    def freeze(self, name: str) -> None:
        """Send SIGSTOP to a process."""
        self._world.note(f"{self._machine.id} freezes")
        self.reactors[name].freeze()
        self.report_change()

    def thaw(self, name: str) -> None:
        """Send SIGCONT to a process."""
        self._world.note(f"{self._machine.id} resumes")
        reactor = self.reactors[name]
        reactor.frozen = False  # observers must see it running before it handles its backlog
        if not self.guards:  # a daemon without a guard releases by itself
            self.guards_thawed = self._world.now
        self.report_change()
        reactor.thaw(sockets_first=self._rng.random() < 0.5)

    def kill_guard(self) -> None:
        """Send SIGKILL to all guards, including any left by an earlier daemon."""
        self._world.note(f"{self._machine.id}: the lease watchdog is killed")
        for name in self.guards:
            self.end(name)
        self.report_change()

    def freeze_guard(self) -> None:
        """Send SIGSTOP to all guards."""
        for name in self.guards:
            self.freeze(name)

    def starve_guards(self) -> None:
        """Starve the running guards, and any started later, of CPU time."""
        self.guards_starve = True
        self.freeze_guard()

    def feed_guards(self) -> None:
        """End the CPU starvation of the guards."""
        self.guards_starve = False
        self.thaw_guard()

    def thaw_guard(self) -> None:
        """Send SIGCONT to all guards that are still running."""
        self.guards_thawed = self._world.now
        for name in self.guards:
            self.thaw(name)

    def report_change(self) -> None:
        """Tell observers that a process has started, exited or received a signal."""
        for process_changed in self._world.observers.process_changed:
            process_changed(self._machine)
