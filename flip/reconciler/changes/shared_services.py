"""Starts a service again that the `down` of a former data point may have stopped.

A *hook service* is what `alive` and `down` control beside the address provider. They run once for
each data point, and flip cannot tell whether they control one service for all of them. `alive` must
be safe to repeat, so it assumes that they do.

The former data points are those that this node must release with the settings of an earlier
configuration. When one has been released, `alive` is due again for what the node still holds of the
system. The due starts wait, and so do new VIPs, until the `down` of each former data point has
ended once; a failing one may never succeed. No other VIP waits, because that would prolong a
failover.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from flip.base.points import Point
from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.config import System
from flip.config.resources import slots
from flip.process.memories import Memory
from flip.reconciler.changes.orphaned import OrphanedResources
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_state import Activity
from flip.reconciler.local.service_state import ServiceRepair
from flip.reconciler.outdated.whole_systems import SERVING
from flip.reconciler.per_system.system import SystemReconciler


class SharedServicesMemory(Memory, frozen=True):
    """The data points whose service has yet to be started again."""

    due: tuple[Point, ...] = ()


class SharedServices:
    """Orders and repeats the `alive` hooks of hook services after a change.

    `switch` finds the formers, and `update` follows their releases.

    :param systems: the reconcilers, by system.
    """

    def __init__(
        self, systems: Mapping[str, SystemReconciler], orphaned: OrphanedResources
    ) -> None:
        self._systems = systems
        self._orphaned = orphaned
        self._before = self._settings()  # as of the last `switch`
        # Each of these is by system.
        self._formers: dict[str, set[Point]] = {}  # those that may stop its service
        self._waiting: dict[str, set[str]] = {}  # its data points that have only new VIPs
        self._due: dict[str, set[str]] = {}

    def memory(self) -> SharedServicesMemory:
        """Return the starts that are due or failing; the state database has the formers."""
        for name in self._formers.keys() & self._systems.keys():
            self._note_releases(name)  # no pass may have followed the last one
        due = {(name, datum) for name, data in self._due.items() for datum in data}
        for name, reconciler in self._hook_services():
            for datum, holding in reconciler.holdings.items():
                if holding.service.repair is ServiceRepair.START:
                    due.add((name, datum))
        return SharedServicesMemory(tuple(sorted(due)))

    def resume(self, memory: SharedServicesMemory) -> None:
        """Take over the starts that the previous run has not completed."""
        for name, datum in memory.due:
            self._due.setdefault(name, set()).add(datum)

    def switch(self) -> None:
        """Find the formers, once the reconcilers have started or applied a new configuration."""
        before = self._before
        self._before = self._settings()
        services = dict(self._hook_services())
        for name in (self._formers.keys() | self._due.keys()) - services.keys():
            self._forget(name)
        records = list(self._former_records()) if services else []
        for name, reconciler in services.items():
            if formers := _formers_of(reconciler, records):
                self._formers.setdefault(name, set()).update(formers)
        if not self._formers:
            return
        known = {slot.resource for system in before for slot in slots(system)}
        for name in self._formers:
            system = services[name].system
            not_new = {slot.datum for slot in slots(system) if slot.resource in known}
            if new := set(system.data) - not_new:
                self._waiting.setdefault(name, set()).update(new)

    def concerns(self, system: str) -> bool:
        """Return whether any data point of a system waits."""
        return system in self._waiting

    def obstacle(self, system: str, datum: str) -> str | None:
        """Return why a data point waits, or None if it does not."""
        if datum in self._waiting.get(system, ()):
            return "this node must first run the down hook of an earlier configuration"
        return None

    def update(self) -> None:
        """End the waits that are over, and start the services that are due; call in every pass."""
        for name in sorted(self._formers.keys() | self._due.keys()):
            reconciler = self._systems[name]
            is_stopping = any(map(self._is_stopping, self._formers.get(name, ())))
            reconciler.expect_stop(is_stopping)
            self._note_releases(name)
            if not is_stopping:
                reconciler.mark(sorted(self._waiting.pop(name, ())))
                self._start_due(name)

    def _forget(self, name: str) -> None:
        """Forget a system that is gone, or no longer has a hook service."""
        self._formers.pop(name, None)
        self._waiting.pop(name, None)
        self._due.pop(name, None)
        if name in self._systems:
            self._systems[name].expect_stop(False)

    def _settings(self) -> list[System]:
        return [reconciler.system for reconciler in self._systems.values()]

    def _hook_services(self) -> Iterator[tuple[str, SystemReconciler]]:
        for name, reconciler in self._systems.items():
            if reconciler.system.provider and reconciler.system.has_timed_hooks:
                yield name, reconciler

    def _former_records(self) -> Iterator[Held]:
        yield from self._orphaned.left()
        for reconciler in self._systems.values():
            for holding in reconciler.holdings.values():
                if holding.outdated is not None:
                    yield holding.outdated

    def _holding(self, point: Point) -> Holding:
        """Return the local state of a data point, which is blank if it has none."""
        name, datum = point
        reconciler = self._systems.get(name)
        holding = None if reconciler is None else reconciler.holdings.get(datum)
        return holding or Holding()

    def _is_left(self, former: Point) -> bool:
        """Return whether a point's `down` is still to run, or runs despite a forced release."""
        holding = self._holding(former)
        return (
            former in self._orphaned
            or holding.outdated is not None
            or holding.hook.activity is Activity.DOWN
        )

    def _is_stopping(self, former: Point) -> bool:
        """Return whether the first `down` of `former` is running or about to run."""
        if former in self._orphaned:
            return former not in self._orphaned.errors
        holding = self._holding(former)
        if not self._is_left(former) or holding.failed_event == "down":
            return False
        return holding.phase is not None or holding.hook.is_running  # a cleanup may never run

    def _note_releases(self, name: str) -> None:
        """Forget a system's released formers, and make the starts due that they may have undone."""
        formers = self._formers.pop(name, set())
        left = set(filter(self._is_left, formers))
        if left:
            self._formers[name] = left
        if left == formers:
            return
        due = self._due.setdefault(name, set())
        for datum, holding in self._systems[name].holdings.items():
            if holding.phase is Phase.HELD or holding.hook.activity is Activity.ALIVE:
                due.add(datum)

    def _start_due(self, name: str) -> None:
        """Start a system's due services, and keep those due that cannot start yet."""
        reconciler = self._systems[name]
        for datum in sorted(self._due.pop(name, ())):
            if self._holding((name, datum)).phase not in SERVING:
                continue  # its next acquisition runs `alive` anyway
            if not reconciler.start_service(datum):
                self._due.setdefault(name, set()).add(datum)


def _formers_of(reconciler: SystemReconciler, records: Iterable[Held]) -> set[Point]:
    """Return the formers that may stop a system's service.

    A system that holds nothing yet may be the new name of any other with the same `down` hook.
    """
    name = reconciler.system.name
    down = reconciler.hooks["down"].recorded
    may_be_renamed = Phase.HELD not in reconciler.claims().values()
    return {
        (record.system, record.datum)
        for record in records
        if record.system == name or (may_be_renamed and record.down == down)
    }
