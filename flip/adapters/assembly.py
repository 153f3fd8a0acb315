"""The released ways to wire a node by hand."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from flip.consensus.acceptor_store import AGREEMENT, AcceptorStore, read
from flip.guard.daemon import RemoteGuard, longest_hook
from flip.journal.disk import Disk
from flip.journal.grant_store import InThread
from flip.simulation.guard import simulated_guard
from flip.simulation.hooks import SimulatedHooks
from flip.simulation.machine import Machine
from flip.simulation.reactor import VirtualReactor


def guard_of(
    machine: Machine, reactor: VirtualReactor, runner: SimulatedHooks
) -> RemoteGuard | None:
    """Return a guard for the machine's daemon, or None if the node has no exclusive system."""
    longest = longest_hook(machine.config)
    return None if longest is None else simulated_guard(machine, reactor, runner, longest)


def acceptor_store(
    disk: Disk, name: str, elsewhere: InThread, now: Callable[[], float]
) -> AcceptorStore:
    """Return the consensus state on a machine's disk; `name` is the storage ID of a new disk."""
    page = read(disk.load(AGREEMENT), lambda: name)
    return AcceptorStore(page, partial(disk.save, name=AGREEMENT), elsewhere, now)
