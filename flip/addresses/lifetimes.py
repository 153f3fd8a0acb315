"""For how long the kernel may keep an address if nothing is heard of flip any more.

docs/guides/virtual-ips.md has the arithmetic, docs/internals/leases.md the argument for exclusive systems.
"""

from __future__ import annotations

import math
import random
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import IPv4Network

from flip.config import System
from flip.config.address_settings import KERNEL_DELAY, sweep
from flip.errors import HookFailed
from flip.guard.interface import Point

# How late the kernel may be to end a lifetime. It looks again no sooner than 1 s after its last
# look (ADDRCONF_TIMER_FUZZ_MAX), and rounds that up to a jiffy that suits it; any other address
# that is put or ends makes it look. 0.1 s is left for our own way to the kernel (`AddAddress.by`).
LATENESS = KERNEL_DELAY / 1000
LEAD = 0.05  # seconds before a second is over, for a timer that is not to miss it
SHORTEST = 1  # second; 0 would be invalid
RENEWALS = 3  # within a kernel lease
GRANTED = 4  # renewals within the time for which a grant permits to serve, as of the grants
SPREAD = 0.25  # seconds between the deadlines of data points that are renewed as one
ANCHORS = IPv4Network("127.128.0.0/10")


class Lifetimes:
    """The lifetimes of all data points' addresses.

    :param systems: by name, those with this provider.
    :param rng: picks anchors. What an earlier process has left must not be renewed by this one,
        nor what is another cluster's.
    :ivar anchors: the anchor address of each system with `shared_lease`.
    """

    def __init__(self, systems: Mapping[str, System], rng: random.Random) -> None:
        self._rng = rng
        self.anchors: dict[str, str] = {}
        self._parted: set[str] = set()  # systems whose anchor cannot be renewed: see `look`
        self._deadlines: defaultdict[str, dict[str, float]] = defaultdict(dict)
        self._distinct: dict[str, list[float]] = {}  # in order, until one of them changes
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Go by another configuration."""
        self._leases = {
            name: system.addressing.kernel_lease
            for name, system in systems.items()
            if system.addressing is not None
        }
        self._pauses = {name: lease / RENEWALS for name, lease in self._leases.items()}
        for name, system in systems.items():
            if system.exclusive:
                self._pauses[name] = (system.lease - LATENESS) / GRANTED
        self._exclusive = {name for name, system in systems.items() if system.exclusive}
        self.anchors = {
            name: self.anchors.get(name) or str(ANCHORS[self._rng.randrange(ANCHORS.num_addresses)])
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.shared_lease
        }

    def arm(self, system: str, data: Iterable[str], deadline: float) -> None:
        """When the right to these has to be given up; `LATENESS` later others may be granted it."""
        self._deadlines[system].update(dict.fromkeys(data, deadline))
        self._distinct.pop(system, None)

    def disarm(self, point: Point) -> None:
        """Nothing of it is here any more."""
        self._deadlines[point[0]].pop(point[1], None)
        self._distinct.pop(point[0], None)

    @property
    def armed(self) -> int:
        """How many data points have a deadline."""
        return sum(map(len, self._deadlines.values()))

    def look(self, now: float) -> None:
        """See which lifetimes can be shared, before the kernel is told of any.

        An anchor cannot be renewed while the grants of one address end within a second. So that
        the others do not end with that one, each has a lifetime of its own meanwhile.
        """
        self._parted = {
            system
            for system in self.anchors
            if min(self.ends(system), default=math.inf) - now < SHORTEST
        }

    def _anchor(self, system: str) -> str | None:
        return None if system in self._parted else self.anchors.get(system)

    def ends(self, system: str) -> set[float]:
        """When the addresses of an exclusive system have to end."""
        return {deadline - self._sweep(system) for deadline in self._in_order(system)}

    def _in_order(self, system: str) -> list[float]:
        if system not in self._distinct:
            self._distinct[system] = sorted(set(self._deadlines[system].values()))
        return self._distinct[system]

    def _end(self, point: Point) -> float:
        """Where they have one lifetime, that is the shortest of all that may be here."""
        system, datum = point
        deadline = self._deadlines[system].get(datum)
        if deadline is None:
            return -math.inf
        shared = self._anchor(system) is not None
        return (self._in_order(system)[0] if shared else deadline) - self._sweep(system)

    def _sweep(self, system: str) -> float:
        return sweep(len(self._deadlines[system]))

    def pause(self, system: str) -> float:
        """Seconds from one renewal of a system's lifetimes to the next; 0: they never end."""
        return self._pauses.get(system, 0.0)

    def exclusive(self, system: str) -> bool:
        """Whether a system's lifetimes follow from its grants."""
        return system in self._exclusive

    def valid(self, point: Point, now: float) -> int | None:
        """The whole seconds that an address may have that is put now; None: it stays for ever.

        :raises HookFailed: an exclusive data point's grants end too soon.
        """
        if point[0] not in self._exclusive:
            return self._leases.get(point[0]) or None
        left = self._end(point) - now
        if left < SHORTEST:
            raise HookFailed(
                "address: its grants end within a second" if left > 0 else "address: not granted"
            )
        return math.floor(left)

    def by(self, point: Point) -> float | None:
        """When its addresses have to end, however late the kernel is told; None: whenever."""
        return self._end(point) if point[0] in self._exclusive else None

    def bounds(self, point: Point) -> tuple[float | None, str | None]:
        """`by` and `anchor` of what puts its addresses."""
        return self.by(point), self._anchor(point[0])

    def first(self, system: str, points: Iterator[Point]) -> Point | None:
        """Of data points of a system the one that speaks for all; None: they differ too much."""
        if system in self._parted:
            return None
        if system in self.anchors or len(self._in_order(system)) <= 1:
            return next(points)
        ends = {self._end(point): point for point in points}
        return ends[min(ends)] if max(ends) - min(ends) <= SPREAD else None

    def exact(self, deadline: float, now: float) -> float | None:
        """When to renew what ends at a deadline so that no part of a second is lost.

        The kernel's whole seconds end up to one before the deadline; they end just before it
        when they are counted from this moment on. None: it is so, until a new deadline.
        """
        left = deadline - now
        if left < SHORTEST:
            return None
        beyond = left - math.floor(left)
        return None if beyond <= 2 * LEAD else now + beyond - LEAD
