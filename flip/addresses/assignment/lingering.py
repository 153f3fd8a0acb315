"""Lets released VIPs linger on their interface, with a last lifetime.

That is for networks that ignore announcements, in which a second copy of a VIP draws no traffic.
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.jobs import AddressJob
from flip.addresses.vips.managed import Assignment, ManagedAddresses
from flip.base.points import Point
from flip.kernel.interface import AddAddress, Address, Kernel, RemoveAddress


class LingeringVips:
    """The data points that linger.

    :ivar seconds: returns for how long a held data point lingers after its release; 0: not at all.
    """

    def __init__(self, clock: IReactorTime, kernel: Kernel, managed: ManagedAddresses) -> None:
        self.seconds: Callable[[Point], int] = lambda point: 0
        self._clock = clock
        self._kernel = kernel
        self._managed = managed
        self._lingering: dict[Point, tuple[Assignment, float]] = {}  # with the end

    def begin(self, job: AddressJob, present: Collection[Address]) -> list[AddAddress]:
        """Return the changes that replace the release of a held data point; none if it must go."""
        seconds = self.seconds(job.point)
        if not seconds or not all(address in present for address in job.assignment.addresses):
            return []
        self._lingering[job.point] = job.assignment, self._clock.seconds() + seconds
        return job.assignment.additions(seconds, by=None, anchor=None)

    def forget(self, point: Point) -> None:
        """Leave a data point to the provider, which is about to add or remove it."""
        self._lingering.pop(point, None)

    def points(self) -> list[Point]:
        """Return the data points that linger now."""
        now = self._clock.seconds()
        return [point for point, (_, end) in self._lingering.items() if now < end]

    def remove(self, point: Point) -> None:
        """End the lingering of a data point. If the kernel refuses, its addresses expire."""
        parsed, _ = self._lingering.pop(point)
        unused = (address for address in parsed.addresses if self._managed.owner(address) is None)
        self._kernel.apply([RemoveAddress(address, parsed.resets) for address in unused])
