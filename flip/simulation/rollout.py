"""A node-by-node configuration rollout, as described in docs/operations/reconfiguration.md."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable
from functools import partial

from flip.config import Config
from flip.config.build import seen_by
from flip.config.changes.rules import counts_otherwise, obstacles
from flip.errors import ConfigError
from flip.simulation.environment import Environment
from flip.simulation.machine import Machine

SPREAD = 1.0  # seconds over which the reloads are spread
RETRY_INTERVAL = 0.5  # seconds between retries


class Rollout:
    """A simulated operator who rolls out one configuration change.

    Removed nodes are stopped first. Then every machine receives the file, arbiters last, and
    running nodes are reloaded; a node that rejects the file or is stalled is retried. New nodes are
    started last. A change to the quorum, servers or lease voters waits until the previous rollout
    is complete; any other change supersedes it.

    :param base: the new configuration, called the file; each machine runs its own view of it.
    :param former: the previous rollout.
    :param install: creates the machine for a new server.
    :param give: gives a machine the file; raises `ConfigError` if its node rejects the file.
    :ivar done: true once all machines have the file.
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
        self._begun = False  # no longer waits for the previous rollout
        self._superseded = False  # a later rollout has taken over
        self._accepted_by_any = False  # some machine has taken the file
        self._refused: set[str] = set()  # nodes whose rejection has been reported
        self._world = world
        self._former = former
        self._install = install
        self._give = give

    def begin(self) -> None:
        """Start the rollout, waiting for the previous one if necessary."""
        former = self._former
        if former is not None and not former.done:
            # `counts_otherwise` detects a change of the quorum, the servers or the lease voters.
            if not former._begun or counts_otherwise(former.base, self.base):
                self._world.schedule(RETRY_INTERVAL, self.begin)
                return
            former._superseded = True
        self._begun = True
        self._former = None
        self._stop_removed()

    @property
    def _is_over(self) -> bool:
        return self.done or self._superseded

    def _stop_removed(self) -> None:
        """Stop the removed nodes, and continue once they have released their resources."""
        world = self._world
        removed = [machine for id, machine in world.machines.items() if id not in self.base.servers]
        for machine in removed:
            machine.retired = True
            if machine.reactor is not None:
                machine.reactor.deliver(partial(_leave, machine))
        if any(machine.node is not None for machine in removed):
            world.schedule(RETRY_INTERVAL, self._stop_removed)
            return
        self._distribute()

    def _distribute(self) -> None:
        """Install the new machines, and schedule an offer of the file to each existing one."""
        world = self._world
        added = [id for id in self.base.servers if id not in world.machines]
        for id in added:
            self._install(id, self.base)
        rng = random.Random(f"{world.seed} {world.now} rollout")
        order = list(self._members())
        rng.shuffle(order)
        order.sort(key=lambda machine: not self.base.servers[machine.id].systems)  # arbiters last
        moments = sorted(rng.uniform(0, SPREAD) for _ in order)
        for machine, moment in zip(order, moments, strict=True):
            world.schedule(moment, partial(self._offer, machine))

    def _members(self) -> Iterable[Machine]:
        """Return the machines that are in the cluster both before and after the change."""
        machines = self._world.machines.values()
        return (
            machine
            for machine in machines
            if machine.id in self.base.servers and not machine.retired
        )

    def _offer(self, machine: Machine) -> None:
        """Try to give a machine the file, and retry until it has it or the rollout ends."""
        if not self._is_over and self._all_have_file():
            self._complete()  # this rollout reverts a change that no node had received
        if self._is_over or self._has_file(machine):
            return
        if machine.reactor is not None:
            machine.reactor.deliver(partial(self._try_reload, machine))
        elif self._may_give_unchecked():
            self._give_file(machine)  # it takes effect at the next start
        if not self._has_file(machine):
            self._world.schedule(RETRY_INTERVAL, partial(self._offer, machine))

    def _may_give_unchecked(self) -> bool:
        """Return whether a stopped node, which cannot check the file, may have it.

        It waits for a running node to accept the file, if there is any.
        """
        return self._accepted_by_any or all(member.node is None for member in self._members())

    def _try_reload(self, machine: Machine) -> None:
        if self._is_over or self._has_file(machine):
            return
        try:
            self._give_file(machine)
        except ConfigError as error:
            reason = "; ".join(map(str, error.problems))
            self._world.note(f"{machine.id} rejects the new configuration: {reason}")
            if machine.id not in self._refused:
                for refused in self._world.observers.refused:
                    refused(machine, reason)
            self._refused.add(machine.id)

    def _give_file(self, machine: Machine) -> None:
        self._give(machine.id, self.base)
        self._accepted_by_any = True
        if self._all_have_file():
            self._complete()

    def _all_have_file(self) -> bool:
        return all(map(self._has_file, self._members()))

    def _has_file(self, machine: Machine) -> bool:
        return machine.config == seen_by(self.base, machine.id)

    def _complete(self) -> None:
        """Mark the rollout as complete and start the new nodes."""
        self.done = True
        for machine in [self._world.machines[id] for id in self.base.servers]:
            if machine.retired:  # newly installed, or added again
                machine.retired = False
                self._give(machine.id, self.base)
                machine.start()


def follow(before: Config, after: Config) -> None:
    """Check that a cluster can switch from one configuration to another without a restart.

    :raises ConfigError: a restart is required; gives the same reasons as `flip reload`.
    """
    problems = tuple(obstacle.problem for obstacle in obstacles(before, after))
    if problems:
        raise ConfigError(str(after.path), problems)


def _leave(machine: Machine) -> None:
    if not machine.leaving:
        machine.leave()  # Twisted logs any failure as an unhandled error
