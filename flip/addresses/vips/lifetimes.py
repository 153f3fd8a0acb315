"""Computes valid lifetimes, which bound how long a VIP survives once flip stops renewing it.

See docs/reference/lease-timing.md for the arithmetic, and docs/internals/leases.md for the safety
argument for exclusive systems.

- In an ordinary system, the lifetime is the kernel lease, or infinite without one. See
  `flip.addresses.vips.exemptions` for the data points that the default lease does not cover.
- In an exclusive system, each data point has a deadline, which follows from the lease voters'
  grants. Its addresses must expire by an end that is earlier by `sweep`: the time that the kernel
  needs to remove the addresses of all systems with that lease, which expire together.
- With `shared_lease`, a system's addresses expire together with one loopback address, its anchor,
  so that one renewal covers them all.

In an exclusive system, these times follow each other::

    renewal --lifetime--> expiry --rounding--> end --sweep--> deadline --margin--> a peer's grant

The kernel's requests call the lifetime `valid`, and the end `by`.
"""

from __future__ import annotations

import math
import random
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from ipaddress import IPv4Network
from typing import NamedTuple

from flip.addresses.vips.evidence import LinkEvidence
from flip.addresses.vips.exemptions import LeaseExemptions
from flip.base.points import Point
from flip.cluster.leases.lease import LeaseTerms
from flip.config import System
from flip.config.sections.address_settings import sweep
from flip.errors import HookFailed

LEAD = 0.05  # seconds by which a timer fires early, so as not to miss a whole-second boundary
SHORTEST = 1  # second; 0 would be invalid
RENEWALS = 3  # per kernel lease
GRANTED = 4  # renewals per period that a grant covers, the same rate as for the grants
SPREAD = 0.25  # maximum seconds between the deadlines of data points that are renewed together
ANCHORS = IPv4Network("127.128.0.0/10")  # the loopback addresses from which anchors are picked

# The `valid`, `by` and `anchor` arguments of `flip.addresses.vips.managed.Assignment.additions`.
Terms = tuple[int | None, float | None, str | None]


class RequestedLifetime(NamedTuple):
    """A finite lifetime, and when it was submitted to the kernel layer."""

    submitted_at: float
    valid: int
    by: float | None

    def end(self, confirmed_at: float) -> float:
        """Return the earliest end of the lifetime that the kernel has received.

        A request that waits until `valid` no longer fits is sent with the whole seconds that are
        left until `by`. A millisecond of delay can thus cost almost a second.
        """
        requested = self.submitted_at + self.valid
        if self.by is None or confirmed_at + self.valid <= self.by:
            return requested
        return min(requested, self.by - SHORTEST)


class Lifetimes:
    """The valid lifetimes and deadlines of all data points' addresses.

    :param systems: the systems that use this provider, by name.
    :param rng: picks anchors. They are random so that this process does not renew addresses of an
        earlier run or of a different cluster.
    :param has_own_ipv4: see `LeaseExemptions`, also for `evidence_on`.
    :ivar exemptions: the data points whose lifetime is infinite, whatever `valid` returns.
    :ivar anchors: the anchor address of each system with `shared_lease`.
    :ivar unshared: the systems whose addresses must not use their anchor, because the host's
        settings do not allow it. `flip.addresses.diagnosis.links` maintains this.
    :ivar until: kernel leases last at least until this time, to cover a graceful restart.
        `flip.addresses.service` sets it.
    """

    def __init__(
        self,
        systems: Mapping[str, System],
        rng: random.Random,
        has_own_ipv4: Callable[[str], bool] = lambda interface: True,
        evidence_on: Callable[[str], LinkEvidence] = lambda interface: LinkEvidence(is_probed=True),
    ) -> None:
        self._rng = rng
        self.exemptions = LeaseExemptions(has_own_ipv4, evidence_on)
        self.anchors: dict[str, str] = {}
        self.unshared: set[str] = set()
        self.until = -math.inf
        self._expiring: set[str] = set()  # unrenewable anchors, as of the last `update_sharing`
        # By system, and then by data point.
        self._deadlines: defaultdict[str, dict[str, float]] = defaultdict(dict)
        self._distinct: dict[str, list[float]] = {}  # cache of sorted distinct deadlines
        self.switch(systems)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        self.exemptions.switch(systems)
        self._leases = {  # the kernel lease, by system
            name: system.addressing.kernel_lease
            for name, system in systems.items()
            if system.addressing is not None
        }
        self._intervals = {name: lease / RENEWALS for name, lease in self._leases.items()}
        for name, system in systems.items():
            if system.exclusive:
                covered_by_grant = LeaseTerms.of(system).permit  # seconds
                self._intervals[name] = covered_by_grant / GRANTED
        self._voter_leases = {  # the `lease` setting, by exclusive system
            name: system.lease for name, system in systems.items() if system.exclusive
        }
        self._armed_by_lease: Counter[float | None] = Counter()  # data points with a deadline
        for name, deadlines in self._deadlines.items():
            self._count_armed(name, len(deadlines))
        self.anchors = {
            name: self.anchors.get(name) or str(ANCHORS[self._rng.randrange(ANCHORS.num_addresses)])
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.shared_lease
        }

    def cohorts(self) -> dict[str, str]:
        """Map each system to the first one whose addresses always get the same lifetime.

        Those are the systems with the same kernel lease. One with grants or an anchor stands alone.
        """
        first_by_lease: dict[float, str] = {}
        cohorts = {}
        for name, lease in self._leases.items():
            stands_alone = self.exclusive(name) or name in self.anchors
            cohorts[name] = name if stands_alone else first_by_lease.setdefault(lease, name)
        return cohorts

    def arm(self, system: str, data: Iterable[str], deadline: float) -> None:
        """Set the release deadline of data points; a margin later a peer may be granted them."""
        deadlines = self._deadlines[system]
        armed_before = len(deadlines)
        deadlines.update(dict.fromkeys(data, deadline))
        self._count_armed(system, len(deadlines) - armed_before)
        self._distinct.pop(system, None)

    def disarm(self, point: Point) -> None:
        """Drop the deadline of a released data point."""
        system, datum = point
        if self._deadlines[system].pop(datum, None) is not None:
            self._count_armed(system, -1)
        self._distinct.pop(system, None)

    def _count_armed(self, system: str, difference: int) -> None:
        self._armed_by_lease[self._voter_leases.get(system)] += difference

    @property
    def armed(self) -> int:
        """The number of data points that have a deadline."""
        return sum(map(len, self._deadlines.values()))

    def armed_by_system(self) -> dict[str, int]:
        """Return that number for each system that has such data points."""
        return {system: len(data) for system, data in self._deadlines.items() if data}

    def update_sharing(self, now: float) -> None:
        """Decide which addresses can have and share a lifetime; call before sending any.

        An anchor cannot be renewed while the grants of one of its addresses end within a second.
        Each address then gets its own lifetime, so that the others do not expire with it.
        """
        self.exemptions.update()
        self._expiring = {
            system
            for system in self.anchors
            if min(self.ends(system), default=math.inf) - now < SHORTEST
        }

    def _is_unshared(self, system: str) -> bool:
        return system in self._expiring or system in self.unshared

    def _anchor(self, system: str) -> str | None:
        return None if self._is_unshared(system) else self.anchors.get(system)

    def ends(self, system: str) -> set[float]:
        """Return the distinct times by which an exclusive system's addresses must expire."""
        return {deadline - self._sweep(system) for deadline in self._sorted_deadlines(system)}

    def _sorted_deadlines(self, system: str) -> list[float]:
        if system not in self._distinct:
            self._distinct[system] = sorted(set(self._deadlines[system].values()))
        return self._distinct[system]

    def _end(self, point: Point) -> float:
        """Return when a data point must expire; a shared lifetime uses the earliest deadline."""
        system, datum = point
        deadline = self._deadlines[system].get(datum)
        if deadline is None:
            return -math.inf  # it has no grants, so it must not be present at all
        shared = self._anchor(system) is not None
        return (self._sorted_deadlines(system)[0] if shared else deadline) - self._sweep(system)

    def _sweep(self, system: str) -> float:
        return sweep(self._armed_by_lease[self._voter_leases.get(system)])

    def interval(self, system: str) -> float:
        """Return a system's renewal interval in seconds, or 0 if its lifetimes are infinite."""
        return self._intervals.get(system, 0.0)

    def exclusive(self, system: str) -> bool:
        """Return whether a system's lifetimes are derived from its grants."""
        return system in self._voter_leases

    def valid(self, point: Point, now: float) -> int | None:
        """Return the valid lifetime, in whole seconds, for an address added now; None: infinite.

        :raises HookFailed: an exclusive data point's grants end too soon.
        """
        system, _ = point
        if system not in self._voter_leases:
            lease = self._leases.get(system)
            return math.floor(max(lease, self.until - now)) if lease else None
        left = self._end(point) - now
        if left < SHORTEST:
            raise HookFailed(
                "address: the lease expires in less than 1 s"
                if left > 0
                else "address: no valid lease"
            )
        # Grants from before a change to a shorter lease can last longer than that lease. The margin
        # only allows for lifetimes up to the present one.
        return math.floor(min(left, self._voter_leases[system]))

    def by(self, point: Point) -> float | None:
        """Return the time by which a data point's addresses must expire, or None if unbounded."""
        system, _ = point
        return self._end(point) if system in self._voter_leases else None

    def bounds(self, point: Point) -> tuple[float | None, str | None]:
        """Return the `by` and `anchor` values for adding a data point's addresses."""
        system, _ = point
        return self.by(point), self._anchor(system)

    def terms(self, now: float) -> Callable[[Point], Terms]:
        """Return a function that computes `valid` and `bounds` for one batch of data points.

        Only in an exclusive system do they depend on the data point.
        """
        common: dict[str, Terms] = {}

        def terms(point: Point) -> Terms:
            system, _ = point
            point_terms = common.get(system)
            if point_terms is None:
                point_terms = self.valid(point, now), *self.bounds(point)
                if not self.exclusive(system):
                    common[system] = point_terms
            return point_terms

        return terms

    def first(self, system: str, points: Iterator[Point]) -> Point | None:
        """Return the data point whose deadline bounds a joint renewal, which is the earliest.

        Return None if they must be renewed separately: the system's lifetime is not shared at
        present, or their ends are more than `SPREAD` apart.

        :param points: at least one; consumed only as far as necessary.
        """
        if self._is_unshared(system):
            return None
        if system in self.anchors or len(self._sorted_deadlines(system)) <= 1:
            return next(points)  # `_end` is the same for all of them
        points_by_end = {self._end(point): point for point in points}
        earliest = min(points_by_end)
        spread = max(points_by_end) - earliest
        return points_by_end[earliest] if spread <= SPREAD else None

    def exact(self, deadline: float, now: float) -> float | None:
        """Return when to renew so that the lifetime expires just before `deadline`, one of `ends`.

        Lifetimes are whole seconds, so they can end up to a second early unless they are set at the
        returned time. Return None if `now` is already such a time, or it is too late to renew.
        For example, with 2.6 s left, the result is 0.55 s from now, when a lifetime of 2 s fits.
        """
        left = deadline - now
        if left < SHORTEST:
            return None
        fraction = left - math.floor(left)
        # The timer aims at `LEAD` before the boundary; within `LEAD` of that aim is close enough.
        return None if fraction <= 2 * LEAD else now + fraction - LEAD
