"""A file on its way to all machines of a world, as docs/operations/reconfiguration.md has it done file by file."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from functools import partial

from flip.config import Config
from flip.config.change_rules import counts_otherwise, obstacles
from flip.errors import ConfigError
from flip.simulation.environment import Environment
from flip.simulation.machine import Machine

SPREAD = 1.0  # seconds from the first node that is asked to the last
PATIENCE = 0.5  # seconds until somebody is asked again


class Rollout:
    """An administrator who sees one change through.

    Servers that the file does not name any more are stopped first. Then every machine gets it,
    arbiters last, and who runs is told to take it; who refuses, or stands still, is asked again.
    In the end servers that are new are started. Where other votes decide from now on, all must
    have the change before; of others only the last one is seen through.

    :param former: the change before this one.
    :param install: makes the machine of a new server.
    :param give: gives a machine the file, or raises what its node has against it.
    :ivar done: whether all machines have it.
    """

    def __init__(
        self,
        world: Environment[Machine],
        base: Config,
        former: Rollout | None,
        install: Callable[[str, Config], None],
        give: Callable[[str, Config], None],
    ) -> None:
        self.base = base
        self.done = False
        self._begun = self._superseded = self._taken = False
        self._refused: set[str] = set()  # who has said why
        self._world = world
        self._former = former
        self._install = install
        self._give = give

    def begin(self) -> None:
        """Begin, or wait until it is time."""
        former = self._former
        if former is not None and not former.done:
            if not former._begun or counts_otherwise(former.base, self.base):
                self._world.schedule(PATIENCE, self.begin)
                return
            former._superseded = True
        self._begun, self._former = True, None
        self._stop()

    def _stop(self) -> None:
        """Stop who is in the file no more, and go on when they have let go of their data."""
        world = self._world
        gone = [one for id, one in world.machines.items() if id not in self.base.servers]
        for machine in gone:
            machine.retired = True
            if machine.reactor is not None:
                machine.reactor.deliver(partial(_leave, machine))
        if any(machine.node is not None for machine in gone):
            world.schedule(PATIENCE, self._stop)
            return
        for id in [id for id in self.base.servers if id not in world.machines]:
            self._install(id, self.base)
        rng = random.Random(f"{world.seed} {world.now} rollout")
        order = list(self._members())
        rng.shuffle(order)
        order.sort(key=lambda machine: not self.base.servers[machine.id].systems)
        moments = sorted(rng.uniform(0, SPREAD) for _ in order)
        for machine, moment in zip(order, moments, strict=True):
            world.schedule(moment, partial(self._offer, machine))

    def _members(self) -> Iterable[Machine]:
        """Those that were there before."""
        machines = self._world.machines.values()
        return (one for one in machines if one.id in self.base.servers and not one.retired)

    def _offer(self, machine: Machine) -> None:
        if not (self.done or self._superseded) and all(map(self._has, self._members())):
            self._complete()  # it takes back a change that nobody had got yet
        if self.done or self._superseded or self._has(machine):
            return
        if machine.reactor is not None:
            machine.reactor.deliver(partial(self._ask, machine))
        elif self._taken or all(one.node is None for one in self._members()):
            self._take(machine)  # at its next start
        if not self._has(machine):
            self._world.schedule(PATIENCE, partial(self._offer, machine))

    def _ask(self, machine: Machine) -> None:
        if self.done or self._superseded or self._has(machine):
            return
        try:
            self._take(machine)
        except ConfigError as error:
            why = "; ".join(map(str, error.problems))
            self._world.note(f"{machine.id} refuses another configuration: {why}")
            for refused in self._world.observers.refused if machine.id not in self._refused else ():
                refused(machine, why)
            self._refused.add(machine.id)

    def _take(self, machine: Machine) -> None:
        self._give(machine.id, self.base)
        self._taken = True
        if all(map(self._has, self._members())):
            self._complete()

    def _has(self, machine: Machine) -> bool:
        return machine.config.systems is self.base.systems  # each file that is read has its own

    def _complete(self) -> None:
        """All have it: who is new may come."""
        self.done = True
        for machine in [self._world.machines[id] for id in self.base.servers]:
            if machine.retired:
                machine.retired = False
                self._give(machine.id, self.base)
                machine.start()


def follow(before: Config, after: Config) -> None:
    """Make sure that a cluster can go from one configuration to another without a restart.

    :raises ConfigError: says why not, as `flip reload` does.
    """
    problems = tuple(one.problem for one in obstacles(before, after))
    if problems:
        raise ConfigError(str(after.path), problems)


def _leave(machine: Machine) -> None:
    if not machine.leaving:
        machine.leave()  # a failure to do so is logged by Twisted, as any unhandled one
