"""The invariant for disabled systems. `Served` and `Convergence` cover the time after `enable`."""

from __future__ import annotations

from flip.base.points import Point
from flip.process.programs.call import HookCall
from flip.reconciler.local.hook_state import Activity
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.slow_machines import CALLS
from flip.simulation.invariants.truth import PACE, GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

NOTICE = 1.0  # seconds in which a node begins the next stop


class DisableHonoured(Invariant):
    """A node whose configuration disables a system starts none of it, and stops what it serves.

    Only an `alive` that the node had begun before it learnt of the change may go on.

    It has `NOTICE` seconds for the stop, with or without quorum. That time restarts while its own
    daemon or guard does not run, and while one of its own hooks for the system runs or has failed.

    Once `flip disable` has reported success, no machine serves the system, whatever it knows, until
    the operator enables it.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._begun: dict[tuple[Machine, Point], float] = {}  # the start of each such `alive`
        self._idle_since: dict[tuple[Machine, Point], float] = {}  # served, and not being stopped
        self._next = 0.0  # when to check next

    def reconfigured(self, machine: Machine) -> None:
        """Record the acquisitions under way; the node itself switches after this call."""
        if machine.node is None:
            return
        before = self.truth.configs.previous(machine).systems
        for name, system in before.items():
            if is_disabled(machine, name) and not system.disabled:
                for datum in system.data:
                    if (began := _alive_began(machine, (name, datum))) is not None:
                        self._begun[machine, (name, datum)] = began

    def hook_started(self, machine: Machine, call: HookCall) -> None:
        """Check that a start is not that of a disabled system."""
        if call.event != "alive" or not is_disabled(machine, call.system):
            return
        point = call.system, call.datum
        earlier = self._begun.get((machine, point))
        if earlier is None or _alive_began(machine, point) not in (None, earlier):
            raise self.violated(f"{machine.id} starts {call.datum} of disabled {call.system}")

    def process_changed(self, machine: Machine) -> None:
        """Restart the machine's time."""
        for point in machine.resources.served:
            self._idle_since.pop((machine, point), None)

    def stepped(self, now: float) -> None:
        """Check the reported stops, and periodically that the others are under way."""
        for name in self.world.stopped_systems:
            for machine in self.world.machines.values():
                if machine.held(name):
                    raise self.violated(f"{machine.id} serves {name} after flip disable succeeded")
        if now < self._next:
            return
        self._next = now + PACE
        self._idle_since = {
            (machine, (name, datum)): self._idle_since.get((machine, (name, datum)), now)
            for machine in self.truth.running()
            for name, system in machine.config.systems.items()
            if system.disabled and not _is_occupied(machine, name)
            for datum in machine.held(name)
        }
        for (machine, (name, datum)), since in self._idle_since.items():
            if now - since > NOTICE + CALLS * machine.processes.slowness:
                raise self.violated(f"{machine.id} still serves {datum} of disabled {name}")


def is_disabled(machine: Machine, name: str) -> bool:
    """Return whether a machine's own configuration disables a system."""
    system = machine.config.systems.get(name)
    return system is not None and system.disabled


def _alive_began(machine: Machine, point: Point) -> float | None:
    """Return when the node began the `alive` whose result it awaits, or None."""
    holding = None if machine.node is None else machine.beliefs.holding(point)
    if holding is None or holding.hook.activity is not Activity.ALIVE:
        return None
    return holding.hook.began


def _is_occupied(machine: Machine, name: str) -> bool:
    """Return whether a node has to wait for a hook of a system, or for a guard."""
    beliefs = machine.beliefs
    return (
        (beliefs.manages(name) and beliefs.is_busy(name))
        or beliefs.releases_former(name)
        or any(guard.frozen for guard in machine.processes.guards.values())
    )
