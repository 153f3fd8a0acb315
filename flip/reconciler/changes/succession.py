"""Keeps a resource on one node while a change moves it to a different data point (R2).

Claims name a system and a data point. After a rename, a move or a regrouping, the next owner's
claim therefore does not conflict with that of the node which is still releasing the resource.

When a system becomes replicated, new replicas wait too, because an owner that has yet to apply the
change would yield to them (R7).

A change that moves a resource loses one slot (see `flip.config.resources`), and gains a different
one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import repeat

from flip.base.points import Point
from flip.cluster.wire.claims import Phase
from flip.config import Config
from flip.config.declarations import ONE_OWNER
from flip.config.resources import ResourceSlot, changed_slots, resource_of, slots, unit_resource
from flip.reconciler.changes.waiting_points import WaitingPoints
from flip.reconciler.cluster.cluster_view import ClusterView
from flip.reconciler.per_system.system import SystemReconciler


class Succession:
    """Blocks a data point while a peer claims one that formerly had the same resource."""

    def __init__(
        self, config: Config, systems: Mapping[str, SystemReconciler], cluster_view: ClusterView
    ) -> None:
        self._config = config
        self._systems = systems
        self._cluster_view = cluster_view
        self._lost: set[ResourceSlot] = set()  # until no peer can be releasing them
        # An index of `_lost` by former data point, which `_examine_all` rebuilds. It may still have
        # released slots. Whatever adds to `_lost` must reset `_peers`, to force that rebuild.
        self._lost_in: dict[Point, list[ResourceSlot]] = {}
        self._blocked: WaitingPoints[ResourceSlot] = WaitingPoints()
        self._touched: set[Point] = set()  # former data points whose claims have changed
        self._peers: object = None  # their state at the last examination; None forces a full one
        self._replicating: set[str] = set()  # until no peer runs an earlier configuration
        self._informed = False  # whether the changes that preceded this run have been inferred
        self._examined: int | None = None  # the version of the cluster view at the last `mark`
        cluster_view.add_obstacle(self._obstacle, self._blocked.concerns)
        cluster_view.on_claims_changed(self._claims_changed)
        # Without `always`, an obstacle applies only to systems with a single owner.
        cluster_view.add_obstacle(self._sole_owner, self._replicating.__contains__, always=True)

    def switch(self, config: Config) -> None:
        """Apply a new configuration. A release can outlast several of them."""
        before = self._config
        self._config = config
        lost, gained = changed_slots(before.systems, config.systems)
        self._lost = (self._lost | lost) - gained
        self._block(gained)
        for name in before.systems.keys() & self._systems.keys():
            if before.systems[name].type in ONE_OWNER and not self._systems[name].single_owner:
                self._replicating.add(name)
        self._examined = None
        self._peers = None

    def mark(self) -> None:
        """Queue the data points that are no longer blocked; call after the initial sync."""
        if self._examined == self._cluster_view.version:
            return  # a pass follows every hook, and thousands of data points may be waiting
        self._examined = self._cluster_view.version
        if not self._informed:
            self._informed = not self._cluster_view.unknown()
            self._infer()
        elif self._cluster_view.newest.received is not None:
            self._infer()  # this node is outdated, so `switch` has not seen the changes
        if self._replicating and not self._cluster_view.ranks.differing():
            self._replicating.clear()
        for system, datum in self._examine():
            if not any(self._awaited(system, datum)):
                self._blocked.remove((system, datum))
                if system in self._systems:
                    self._systems[system].mark((datum,))

    def _claims_changed(self, system: str, data: Iterable[str]) -> None:
        if self._lost_in:
            self._touched.update(self._lost_in.keys() & zip(repeat(system), data))

    def _examine(self) -> list[Point]:
        """Forget the slots that no peer has any more; return the data points that may be free."""
        view = self._cluster_view
        touched = self._touched
        self._touched = set()
        peers = view.absent(), view.unknown(), view.ranks.unaligned()  # inputs of `_holders`
        if peers == self._peers:
            return self._examine_touched(touched)
        self._peers = peers
        return self._examine_all()

    def _examine_touched(self, touched: Iterable[Point]) -> list[Point]:
        """Examine only the slots of the former data points whose claims have changed."""
        changed = [slot for point in touched for slot in self._lost_in[point]]
        released = [slot for slot in changed if not any(self._holders(slot))]
        self._lost.difference_update(released)
        if not self._lost:
            self._lost_in = {}
        return self._blocked.dependents(released)

    def _examine_all(self) -> list[Point]:
        """Examine every lost slot, and rebuild their index."""
        self._lost = {slot for slot in self._lost if any(self._holders(slot))}
        self._lost_in = {}
        for slot in self._lost:
            self._lost_in.setdefault((slot.system, slot.datum), []).append(slot)
        return list(self._blocked)

    def _infer(self) -> None:
        """Assume that each claimed data point which is no longer configured has been renamed.

        Its former settings are unknown, so it may have had any of the configured units.
        """
        self._peers = None
        systems = self._config.systems
        units = {unit for system in systems.values() for unit in system.units}
        lost = {
            ResourceSlot(resource, name, datum)
            for name, datum in self._cluster_view.claimed()
            if name not in systems or datum not in systems[name].points
            for resource in (resource_of(datum), *(unit_resource(unit, datum) for unit in units))
        }
        if lost:
            self._lost |= lost
            self._block(slot for system in systems.values() for slot in slots(system))

    def _block(self, gained: Iterable[ResourceSlot]) -> None:
        """Make the data point of each gained slot wait for the lost slots with its resource."""
        lost_by_resource: dict[str, list[ResourceSlot]] = {}
        for former in self._lost:
            lost_by_resource.setdefault(former.resource, []).append(former)
        for slot in sorted(gained):
            for former in lost_by_resource.get(slot.resource, ()):
                self._blocked.add((slot.system, slot.datum), former)

    def _awaited(self, system: str, datum: str) -> Iterator[tuple[str, ResourceSlot]]:
        """Yield each peer that may have a resource of a data point, with its former slot."""
        for former in sorted(self._blocked.formers((system, datum))):
            if former in self._lost:
                yield from zip(self._holders(former), repeat(former))

    def _obstacle(self, system: str, datum: str) -> str | None:
        """Return which peer must first release a resource of a data point, or None."""
        # A data point may be unknown here only because this node is outdated. If the newest
        # configuration lists it, it is not a former name, and is not waited for.
        is_listed = self._cluster_view.newest.is_listed
        for id, former in self._awaited(system, datum):
            if not is_listed(former.system, former.datum):
                return f"{id} must first release {former.datum} of {former.system}"
        return None

    def _sole_owner(self, system: str, datum: str) -> str | None:
        """Return why a new replica waits for a peer that still runs an earlier configuration."""
        if system not in self._replicating:
            return None
        view = self._cluster_view
        for id in view.present_claimants(system, datum):
            if id in view.ranks.differing():
                return f"{id} must first apply the configuration"
        return None

    def _holders(self, former: ResourceSlot) -> Iterator[str]:
        """Yield the present peers that may still have a resource in its former data point."""
        view = self._cluster_view
        system = self._config.systems.get(former.system)
        # A data point that has only lost a member is released, and then claimed again.
        remains = system is not None and former.datum in system.points
        for id, phase in view.present_claimants(former.system, former.datum).items():
            if not remains or phase is Phase.RELEASING or id in view.ranks.unaligned():
                yield id
        yield from sorted(view.unknown())
