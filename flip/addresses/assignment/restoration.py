"""Brings back the VIPs that have expired on a node without quorum (R13).

A data point waits here from its expiry until the reconciler has decided on it, which needs quorum.
Without quorum, the gate probes for its addresses as it does before an announcement (R10). If a
neighbour answers and no other host has them, the node holds the data point again. If another host
has, the data point is left to the reconciler, even if that host disappears later: it is the owner
now, and may only be stalled.

The VIPs of a daemon that is killed expire too. A `BootRecord` therefore lists the data points that
this run would restore, and the next run begins by waiting for those. A reboot ends the record, as
it would have ended VIPs without a lease.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial

import msgspec
from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.evidence import LinkEvidence
from flip.addresses.vips.exemptions import LeaseExemptions
from flip.addresses.vips.managed import Assignment, ManagedAddresses
from flip.base.abbreviation import few
from flip.base.boot_records import BootRecord
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.timers import Timers
from flip.errors import HookFailed
from flip.kernel.interface import Address, Kernel
from flip.reconciler.per_system.system import SystemReconciler

INTERVAL = 1.0  # seconds between two reviews of the waiting data points
SAVE_DELAY = 0.5  # seconds, which keep the record out of a failover

_log = Logger()


class Restoration:
    """A `flip.addresses.neighbours.passive_link.OwnerObserver` that restores expired VIPs.

    :param systems: the reconciler of each system.
    :param has_quorum: returns whether this node has quorum at this moment.
    :param assignment_of: returns a data point's addresses; raises `HookFailed` without an
        interface.
    :param look_for: replaces the addresses for which the gate probes.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        record: BootRecord,
        managed: ManagedAddresses,
        exemptions: LeaseExemptions,
        systems: Mapping[str, SystemReconciler],
        *,
        has_quorum: Callable[[], bool],
        assignment_of: Callable[[Point], Assignment],
        look_for: Callable[[Iterable[Address]], None],
    ) -> None:
        self._kernel = kernel
        self._record = record
        self._managed = managed
        self._exemptions = exemptions
        self._systems = systems
        self._has_quorum = has_quorum
        self._assignment_of = assignment_of
        self._look_for = look_for
        self._timers = Timers(clock)
        self._waiting = dict.fromkeys(_decoded(record.load()))
        self._contested: set[Point] = set()  # held ones, for which another host answers too
        # While this node has no quorum, the addresses of the waiting data points.
        self._points: dict[Address, Point] = {}
        self._addresses: dict[Point, Sequence[Address]] = {}
        self._unanswered: set[Address] = set()  # until the rest of their group is unanswered too

    def start(self) -> None:
        """Begin with what the previous run has left, once the reconciler has claimed it."""
        if self._waiting:
            self._timers.start(0, self._review)

    def stop(self) -> None:
        """Stop restoring, and complete the record."""
        if self._timers.pending(self._save):
            self._save()
        self._timers.stop()

    def expired(self, points: Iterable[Point]) -> None:
        """Wait for data points that this node held until their lifetime ended."""
        for point in points:
            if point in self._contested:
                self._contested.remove(point)  # another host has answered for it already
            else:
                self._waiting[point] = None
        self._timers.start(0, self._review)

    def held_changed(self) -> None:
        """Bring the record up to date after an acquisition or a release."""
        self._timers.ensure(SAVE_DELAY, self._save)

    def quorum_changed(self) -> None:
        """Forget the other owners once the reconciler can decide on them."""
        if self._contested and self._has_quorum():
            self._contested.clear()
            self.held_changed()

    def answered(self, address: Address) -> None:
        """Give up the data point of an address that another host has."""
        held = self._managed.owner(address)
        if held is not None and held.point not in self._contested:
            self._contested.add(held.point)
            self._timers.start(0, self._save)
        point = self._points.get(address)
        if point is not None and point in self._waiting:
            del self._waiting[point]
            self._timers.start(0, self._save)

    def unanswered(self, addresses: Sequence[Address]) -> None:
        """Restore the waiting data points of which no other host has any address."""
        for address in addresses:
            held = self._managed.owner(address)
            if held is not None and held.point in self._contested:
                self._contested.remove(held.point)  # this node is the only owner again
                self.held_changed()
        awaited = [address for address in addresses if address in self._points]
        self._unanswered.update(awaited)
        restored = []
        for point in dict.fromkeys(self._points[address] for address in awaited):
            if self._unanswered.issuperset(self._addresses[point]):
                self._unanswered.difference_update(self._addresses[point])
                if self._restore(point):
                    _, datum = point
                    restored.append(datum)
        if restored:
            _log.info(
                "restoring {data} without quorum: this node was the owner until the kernel lease"
                " ended, and no other host answers",
                data=few(restored),
            )

    def _restore(self, point: Point) -> bool:
        """Have the reconciler hold a data point again; return whether it still allows that."""
        if point not in self._waiting or not self._is_open(point):
            return False
        name, datum = point
        del self._waiting[point]
        self._systems[name].expired.restore(datum)
        return True

    def _is_open(self, point: Point) -> bool:
        name, datum = point
        return name in self._systems and self._systems[name].expired.is_open(datum)

    def _review(self) -> None:
        """Drop the data points that are decided, and have the gate probe for the others."""
        decided = [point for point in self._waiting if not self._is_open(point)]
        for point in decided:
            del self._waiting[point]
        if decided:
            self.held_changed()
        self._addresses = {} if self._has_quorum() else self._restorable_addresses()
        self._points = {
            address: point for point, addresses in self._addresses.items() for address in addresses
        }
        self._unanswered.intersection_update(self._points)
        self._look_for(self._points)
        if self._waiting:
            self._timers.start(INTERVAL, self._review)

    def _restorable_addresses(self) -> dict[Point, Sequence[Address]]:
        """Return the addresses to probe for each waiting data point that probes can bring back."""
        addresses: dict[Point, Sequence[Address]] = {}
        self._exemptions.update()
        evidence_on = cache(partial(LinkEvidence.of, self._kernel))
        for point in self._waiting:
            name, _ = point
            system = self._systems[name].system
            with suppress(HookFailed):  # its interface is not detected at present
                assignment = self._assignment_of(point)
                is_permitted = evidence_on(assignment.interface).permits_restoring(
                    system, assignment
                )
                if is_permitted and not self._exemptions.covers(point, assignment):
                    addresses[point] = assignment.probed
        return addresses

    def _save(self) -> None:
        held = [point for point in self._managed.by_point if point not in self._contested]
        points = [*held, *self._waiting]
        self._record.save(msgspec.json.encode(points) if points else b"")


def _decoded(content: bytes) -> list[Point]:
    """Return the data points of a record; none if it is empty or damaged."""
    try:
        return msgspec.json.decode(content, type=list[tuple[str, str]])
    except msgspec.DecodeError:
        return []
