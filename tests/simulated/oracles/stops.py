"""The time limit for the stops and restarts that are under way when a schedule's faults end.

`play` waits for them with `StopLimit.wait` before it requires convergence.
"""

from __future__ import annotations

import math
from collections.abc import Callable
from functools import partial

from flip.node.assembly import Assembly
from flip.process.programs.call import LONGEST_PAUSE, HookCall
from flip.reconciler.exits.restart import ACK_LIMIT, BACKOFF, PREPARE_LIMIT
from flip.simulation.machine import Machine
from flip.simulation.observer import WorldObserver
from flip.simulation.world import World
from tests.simulated.oracles.exits import awaits_peer

LEAVING = 10.5  # seconds that a graceful shutdown may take apart from slow or failed hooks
RESTARTING = PREPARE_LIMIT + ACK_LIMIT + BACKOFF  # seconds before a restarting node stops
SLOW = 0.5  # seconds after which a hook counts as a reason for a longer stop
STATE_HOOKS = 120.0  # seconds by which a node's state hooks may prolong its stop at most


class StopLimit(WorldObserver):
    """Gives more time only to a node that restarts, or whose hooks hinder its stop."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._started: dict[str, dict[HookCall, float]] = {}  # the running hooks, by machine
        self._hindered: dict[str, object] = {}  # by machine, the node whose stop a hook delayed
        world.observe(self)

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Record when a hook began."""
        if call.event in ("alive", "down"):
            self._started.setdefault(machine.id, {})[call] = self._world.now

    def hook_ended(self, machine: Machine, call: HookCall, good: bool) -> None:
        """Record a hook that has delayed a stop."""
        began = self._started.get(machine.id, {}).pop(call, None)
        if began is not None and _stops(machine) and (not good or self._world.now - began > SLOW):
            self._hindered[machine.id] = machine.node

    def process_changed(self, machine: Machine) -> None:
        """Forget the hooks that a power failure has ended."""
        if machine.node is None and not machine.processes.reactors:
            self._started.pop(machine.id, None)

    def wait(self) -> None:
        """Run the world until no node is stopping or restarting.

        :raises Violation: a node has exceeded its limit.
        """
        world = self._world
        began = world.now
        # The earlier deadline first, so that it is not overshot while waiting for the later one.
        self._wait(_does_not_restart, began + LEAVING)
        self._wait(_restarts, began + LEAVING + RESTARTING)
        # Only the machines that their hooks excuse are left.
        # This covers a hung `alive` with its rollback or a hung `down`, and the backoff after it.
        hook_time = 2 * max(
            (system.hook_timeout for system in world.base.systems.values()), default=0.0
        )
        world.run_until(lambda: not self._stopping(), hook_time + LONGEST_PAUSE)

    def _wait(self, concerned: Callable[[Machine], bool], end: float) -> None:
        """Run until these machines have stopped, or until `end` if hooks hold them up."""
        world = self._world
        hook_times = {id: machine.hooks.state_hook_time for id, machine in world.machines.items()}
        next_deadline = partial(self._next_deadline, concerned, end, hook_times)
        # The deadline moves as machines stop or run state hooks. `run_until` raises the violation
        # if it is reached instead.
        while (deadline := next_deadline()) < math.inf:
            world.run_until(lambda: next_deadline() != deadline, max(0.0, deadline - world.now))

    def _next_deadline(
        self, concerned: Callable[[Machine], bool], end: float, hook_times: dict[str, float]
    ) -> float:
        """Return when the next of these machines must have stopped; infinity if none is awaited.

        A stop waits for state hooks, which run one at a time (R5), so their time extends `end`.

        :param hook_times: each machine's `state_hook_time` when the wait began.
        """
        earliest = math.inf
        for machine in filter(concerned, self._stopping()):
            if self._world.now < end or not self._excused(machine):
                in_state_hooks = machine.hooks.state_hook_time - hook_times.get(machine.id, 0.0)
                earliest = min(earliest, end + min(in_state_hooks, STATE_HOOKS))
        return earliest

    def _stopping(self) -> list[Machine]:
        return list(filter(_stops, self._world.machines.values()))

    def _excused(self, machine: Machine) -> bool:
        """Return whether a machine's hook hangs, or has failed or been slow during this stop.

        A voter may also wait for a peer's hook.
        """
        if machine.leaving and awaits_peer(self._world, machine):
            self._hindered[machine.id] = machine.node
        started = self._started.get(machine.id, {}).values()
        hangs = any(self._world.now - began > SLOW for began in started)
        return hangs or self._hindered.get(machine.id) is machine.node


def _stops(machine: Machine) -> bool:
    """Return whether a node that has started is restarting or shutting down."""
    return _restarts(machine) or (machine.leaving and _parts(machine) is not None)


def _does_not_restart(machine: Machine) -> bool:
    return not _restarts(machine)


def _restarts(machine: Machine) -> bool:
    parts = _parts(machine)
    return parts is not None and parts.restart.begun


def _parts(machine: Machine) -> Assembly | None:
    return getattr(machine.node, "parts", None)  # a node lacks them until it has started
