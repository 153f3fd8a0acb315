"""Divides the systems of a large configuration among several passes of the reconciler.

A request for a pass may concern any system, so each one is then due for a visit. With few systems,
one pass visits them all. With many, the systems that are known to have work come first.

A visit takes all steps from the placement to the hooks, so no decision rests on a placement from an
earlier turn of the event loop.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sized
from itertools import islice

from flip.base.steps import weight
from flip.reconciler.local.hook_queue import SHARE, PassScheduler
from flip.reconciler.per_system.system import SystemReconciler

# Small systems with work per pass. Each pass publishes the claims of all systems, and every peer
# reads them, so shorter passes would make a handover much slower as a whole.
BUSY_SYSTEMS = 40
IDLE_SYSTEMS = 300  # systems per pass if none is known to have work
LONGEST_WAITING = 20  # systems that a pass also visits, so that busy ones cannot keep them waiting


def needs_several_passes(systems: Sized) -> bool:
    """Return whether these are too many systems for one pass, however small each is."""
    return len(systems) > BUSY_SYSTEMS


class Visits:
    """Chooses the systems of each pass.

    :param systems: this node's systems, by name; they may change between two passes.
    """

    def __init__(self, systems: Mapping[str, SystemReconciler], scheduler: PassScheduler) -> None:
        self._systems = systems
        self._scheduler = scheduler
        self._due: dict[str, None] = {}  # the longest waiting first
        self._requests = 0  # those of the scheduler that `_due` covers
        self._marks_requested = False
        self._unmarked: set[str] = set()  # the systems that an earlier request has yet to reach

    def next_pass(self) -> dict[str, SystemReconciler]:
        """Return the systems for the pass that begins, and schedule one for the remainder."""
        if self._requests != self._scheduler.requests or not self._due:
            self._requests = self._scheduler.requests
            self._due.update(dict.fromkeys(self._systems))
        names = [name for name in self._due if name in self._systems]
        chosen = self._choose(names)
        self._due = {name: None for name in names if name not in chosen}
        if self._due:
            self._scheduler.proceed()
        return {name: self._systems[name] for name in names if name in chosen}

    def _choose(self, names: list[str]) -> set[str]:
        if len(self._affordable(names)) == len(names):
            return set(names)
        busy = self._affordable(filter(self._is_busy, names))
        idle = (name for name in names if not self._is_busy(name))
        return {*busy, *islice(idle, LONGEST_WAITING if busy else IDLE_SYSTEMS)}

    def _affordable(self, names: Iterable[str]) -> list[str]:
        """Return the first of some systems, as many as one pass can do the work of."""
        affordable = []
        work = 0.0
        for name in names:
            if work >= BUSY_SYSTEMS:
                break
            affordable.append(name)
            work += weight(min(SHARE, len(self._systems[name].points)))
        return affordable

    def _is_busy(self, name: str) -> bool:
        return self._marks_requested or name in self._unmarked or self._systems[name].is_busy

    def request_marks(self) -> None:
        """Have each system decide on all of its data points at its next visit."""
        self._marks_requested = True

    def mark(self, chosen: Mapping[str, SystemReconciler]) -> None:
        """Carry out `request_marks` for the systems of a pass."""
        if self._marks_requested:
            self._marks_requested = False
            self._unmarked = set(self._systems)
        for name, system in chosen.items():
            if name in self._unmarked:
                self._unmarked.remove(name)
                system.mark_all()
