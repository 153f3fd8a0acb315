"""Presents the wanted and the held data points in the form that conflict detection uses."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from flip.addresses.neighbours.announcer import Announcer
from flip.addresses.vips.detection import InterfaceDetector
from flip.addresses.vips.managed import Assignment, ManagedAddresses, assignment
from flip.base.points import Point
from flip.reconciler.reconciler import Reconciler


class ReconcilerPoints(NamedTuple):
    """The reconciler as a `flip.addresses.neighbours.conflicts.WantedPoints`."""

    reconciler: Reconciler
    detector: InterfaceDetector

    def inherited(self, system: str, member: str) -> Iterable[str]:
        """Return the data points that fail over to this node if a peer is down."""
        return self.reconciler.systems[system].placement.inherited(member)

    def pending(self, system: str, datum: str) -> bool:
        """Return whether this node wants a data point but does not hold it yet."""
        yielded = (system, datum) in self.reconciler.cluster_view.yielded
        return not yielded and self.reconciler.systems[system].pending(datum)

    def configured(self, system: str, datum: str) -> tuple[tuple[str, ...], str]:
        """Return a data point's members, and its config as JSON, with an interface."""
        members, config = self.reconciler.systems[system].configured(datum)
        return self.detector.completed((system, datum), members, config)

    def assignment(self, point: Point) -> Assignment:
        """Return the addresses that this node would add for a data point."""
        return assignment(*self.configured(*point))

    def mark(self, system: str, datum: str) -> None:
        """Schedule the reconciliation of a data point."""
        self.reconciler.systems[system].mark((datum,))

    def mark_all(self, system: str) -> None:
        """Schedule the reconciliation of all data points of a system."""
        self.reconciler.systems[system].mark_all()


class AnnouncedPoints(NamedTuple):
    """A `flip.addresses.neighbours.conflicts.HeldPoints`."""

    managed: ManagedAddresses
    announcer: Announcer

    def holds(self, point: Point) -> bool:
        """Return whether this node holds a data point."""
        return point in self.managed

    def remind(self, point: Point) -> None:
        """Announce a data point once."""
        self.announcer.remind(self.managed[point].assignment.addresses)

    def reclaim(self, point: Point) -> None:
        """Restart a data point's announcements."""
        self.announcer.announce([self.managed[point]])
