"""The invariant for addresses that something other than flip has removed.

The `fail-hook` fault also makes the kernel reject address changes, so a machine with any failing
hook counts as one that may be unable to restore an address.
"""

from __future__ import annotations

from functools import partial

from flip.base.points import Point
from flip.simulation.faults.facts import FaultFacts
from flip.simulation.invariants.addresses import was_busy
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.predicates import holds
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World

RESTORE_TIME = 2.5  # seconds within which an externally removed address must be restored


class AddressRestored(Invariant):
    """An address that is removed externally is restored.

    If a running node claims to hold an address both when it disappears and `RESTORE_TIME` seconds
    later, the address must be back by then. A node cannot restore an address that the kernel
    rejects or that has no link, so the timer is suspended while the machine's hooks fail or a link
    is down. It restarts when that ends, when a process stops or resumes, and when the
    configuration changes. It also restarts if the daemon is slow and `was_busy`.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self._disturbed: dict[str, float] = {}  # each machine's last link, process or config change
        self._refused: dict[str, float] = {}  # when each machine's kernel last rejected requests
        self._gone: dict[tuple[str, Point], float] = {}  # since when each held address is missing

    def fault_changed(self, fault: FaultFacts, began: bool) -> None:
        """Record which kernels have rejected requests up to this fault's start or end."""
        for id, machine in self.world.machines.items():
            if machine.faults.failing_hooks:
                self._refused[id] = self.world.now

    def process_changed(self, machine: Machine) -> None:
        """Restart the timer, because a new process must first notice the missing address."""
        self._disturbed[machine.id] = self.world.now

    def reconfigured(self, machine: Machine) -> None:
        """Restart the timer, because the address may have to move."""
        self._disturbed[machine.id] = self.world.now

    def link_changed(self, machine: Machine, interface: str, up: bool) -> None:
        """Restart the timer, because no address can be restored without a link."""
        self._disturbed[machine.id] = self.world.now

    def addressed_changed(self, machine: Machine, point: Point, has: bool) -> None:
        """Schedule a check if a held address has disappeared."""
        if has:
            self._gone.pop((machine.id, point), None)
        elif machine.placement.addresses_of(point) and holds(machine, point):
            gone = self._gone[machine.id, point] = self.world.now
            self._verify_later(machine, point, gone, since=gone)

    def _verify_later(self, machine: Machine, point: Point, gone: float, since: float) -> None:
        """Schedule the check of an address that vanished at `gone`; its timer starts at `since`."""
        verify = partial(self._verify, machine, point, gone, since)
        self.world.schedule(since + RESTORE_TIME - self.world.now, verify)

    def _verify(self, machine: Machine, point: Point, gone: float, since: float) -> bool:
        if self._gone.get((machine.id, point)) != gone:
            return False  # the address came back in the meantime
        if not holds(machine, point) or machine.is_exiting:
            return False
        name, datum = point
        hindered_until = max(
            self._refused.get(machine.id, 0.0), self._disturbed.get(machine.id, 0.0)
        )
        is_hindered = machine.faults.failing_hooks or not machine.placement.connected(name)
        if is_hindered or was_busy(machine, RESTORE_TIME):
            hindered_until = self.world.now
        if hindered_until > since:
            self._verify_later(machine, point, gone, since=hindered_until)
            return False
        raise self.violated(f"{machine.id} claims to hold {datum}, but the address is missing")
