"""Restores held addresses, and their order, after other programs have changed them.

An address also vanishes when its lifetime runs out, which is reported as a different event.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.assignment.maintainer import AddressMaintainer, PointObserver
from flip.addresses.vips.managed import ManagedAddresses, ManagedPoint
from flip.base.abbreviation import few
from flip.base.durations import backoff
from flip.base.event_kinds import EventKind
from flip.base.points import Point
from flip.base.timers import Timers
from flip.kernel.addressing.subnet_routes import has_route
from flip.kernel.interface import Address, Assigned, Kernel, Link, is_macvlan

FIRST_PAUSE = 0.1  # seconds of backoff for an address that keeps vanishing
LONGEST_PAUSE = 10.0  # seconds
BACKOFF_RESET = 10.0  # seconds that an address must stay for the backoff to reset
MIN_UPTIME = 1.0  # seconds that an address must stay for UPTIME_SHARE to apply
UPTIME_SHARE = 0.1  # caps the backoff at this fraction of the time that the address stayed
EVENT_INTERVAL = 60.0  # minimum seconds between two events about one data point
_RATE_LIMIT = f"(reported at most once every {EVENT_INTERVAL:.0f} s per data point)"
RECHECK = 1.0  # seconds; an address that is still being acquired cannot be renewed yet


class _Removals(NamedTuple):
    """The recent removals of one data point's addresses.

    :ivar in_a_row: how many there were, each within `BACKOFF_RESET` of the previous restoration.
    :ivar restored_at: when the last restoration was due; in the future during the backoff.
    """

    in_a_row: int = 0
    restored_at: float = -math.inf


class Repair:
    """A `flip.kernel.interface.AddressObserver` that restores removed addresses, with backoff.

    :param note: records an event for operators, given its kind and message.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        managed: ManagedAddresses,
        maintainer: AddressMaintainer,
        *,
        observer: PointObserver,
        note: Callable[[EventKind, str], None],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._managed = managed
        self._maintainer = maintainer
        self._observer = observer
        self._note = note
        self._vanished: list[Address] = []  # since the last `_repair`
        self._removals: dict[Point, _Removals] = {}
        self._noted: dict[tuple[str, Point], float] = {}  # when each last had an event of a kind
        self._expired: list[Point] = []  # since the last `_report_expiries`
        self._timers = Timers(clock)

    def stop(self) -> None:
        """Cancel all pending repairs."""
        self._timers.stop()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Mark a held address as present, regardless of what added it."""
        held = self._managed.owner(address)
        if held is not None and held.missing:
            self._managed.set_missing(held, held.missing - {address})

    def vanished(self, address: Address) -> None:
        """Mark a held address as missing; removals in one event-loop iteration form one event."""
        held = self._managed.owner(address)
        if held is None:
            return
        is_rolled_back = address in held.missing
        if not is_rolled_back and self._may_have_expired(held):
            self.note_expiry([held.point])
        self._managed.set_missing(held, held.missing | {address})
        self._vanished.append(address)
        self._timers.ensure(0, self._repair)

    def note_expiry(self, points: Iterable[Point]) -> None:
        """Report data points whose lifetime ran out, in one event per event-loop iteration."""
        self._expired += [point for point in points if self._claim_event("address-expired", point)]
        if self._expired:
            self._timers.ensure(0, self._report_expiries)

    def link_changed(self, name: str, link: Link | None) -> None:
        """Restore the missing addresses of a link that is up, and announce the others."""
        if link is None:
            return
        if is_macvlan(name) and self._repair_macvlan(link):
            return
        if not link.up:
            return
        here = self._on(name)
        complete = [held for held in here if not held.missing]
        self._maintainer.renew([held.point for held in here if _needs_renewal(held)])
        self._observer.announce(complete)  # the maintainer announces those that it restores

    def _repair_macvlan(self, link: Link) -> bool:
        """Treat the addresses of a macvlan that was set down or given another MAC as removed.

        Return whether there are any.
        """
        broken = False
        for held in self._on(link.name):
            macvlan = held.assignment.macvlan
            parent = self._kernel.links().get(held.assignment.interface)
            if not (macvlan and parent and parent.up):
                continue  # a macvlan is rightly down while its parent is
            if not link.up or link.mac != macvlan.mac:
                broken = True
                for address in sorted(set(held.assignment.addresses) - held.missing):
                    self.vanished(address)
        return broken

    def _on(self, name: str) -> list[ManagedPoint]:
        """Return the held data points that are on an interface, directly or through a macvlan."""
        return [
            held
            for held in self._managed
            if name in (held.assignment.interface, held.assignment.addresses[0].interface)
        ]

    def _repair(self) -> None:
        """Schedule the restoration of the vanished addresses, unless they have simply expired."""
        vanished = self._vanished
        self._vanished = []
        now = self._clock.seconds()
        expired: list[Point] = []
        waits: dict[float, list[Point]] = {}
        counted: set[Point] = set()  # addresses that vanish together count as one removal
        unreported: list[Address] = []
        for address in vanished:
            held = self._managed.owner(address)
            if held is None or address not in held.missing or held.point in counted:
                continue
            counted.add(held.point)
            link = self._kernel.links().get(held.assignment.interface)
            if self._maintainer.has_expired(held, now):
                expired.append(held.point)
            elif link is not None and link.up:  # otherwise `link_changed` restores it
                pause = self._pause(held.point, now)
                waits.setdefault(pause, []).append(held.point)
                if not held.term.lapsed and self._claim_event("address-removed", held.point):
                    unreported.append(address)
        self._report(unreported)
        self._maintainer.expire(expired)
        for pause, points in waits.items():
            self._timers.start(pause, partial(self._maintainer.renew, points))
            for point in points:
                self._observer.vanished(point)

    def _pause(self, point: Point, now: float) -> float:
        """Return the delay before restoring: none at first, then exponential backoff.

        A program that removes the address immediately will keep doing so. If it is only removed
        occasionally, the delay is capped so that the address stays available most of the time.
        """
        earlier = self._removals.get(point, _Removals())
        uptime = now - earlier.restored_at  # negative during the backoff
        removals = earlier.in_a_row + 1 if uptime < BACKOFF_RESET else 1
        doublings = removals - 2  # the second removal in a row waits for `FIRST_PAUSE`
        pause = 0.0 if doublings < 0 else backoff(doublings, FIRST_PAUSE, LONGEST_PAUSE)
        if uptime >= MIN_UPTIME:
            pause = min(pause, UPTIME_SHARE * uptime)
        self._removals[point] = _Removals(in_a_row=removals, restored_at=now + pause)
        return pause

    def _may_have_expired(self, held: ManagedPoint) -> bool:
        # The notification of an expiry can follow the result of the renewal that came too late.
        return held.term.lapsed or self._maintainer.has_expired(held, self._clock.seconds())

    def _claim_event(self, kind: EventKind, point: Point) -> bool:
        """Return whether a data point may have an event now, and if so, count it."""
        now = self._clock.seconds()
        if now - self._noted.get((kind, point), -math.inf) < EVENT_INTERVAL:
            return False
        self._noted[kind, point] = now
        return True

    def _report_expiries(self) -> None:
        names = [datum for _, datum in self._expired]
        self._expired = []
        self._note(
            "address-expired",
            f"the lifetime of {few(names)} expired before flip could renew it; if this host is"
            f" overloaded, give flip more CPU time or a longer lease {_RATE_LIMIT}",
        )

    def _report(self, addresses: Sequence[Address]) -> None:
        """Record one event for each cause of the removals."""
        # The key is the damage for which flip replaced a macvlan; None means another process.
        by_damage: dict[str | None, list[Address]] = {}
        for address in addresses:
            damage = self._kernel.replacement(address.interface)
            by_damage.setdefault(damage, []).append(address)
        for damage, removed in by_damage.items():
            text = f"another process removed {few(removed)}; restoring"
            if damage is not None:
                text = f"flip replaced the macvlan of {few(removed)}, because {damage}; restoring"
            self._note("address-removed", f"{text} {_RATE_LIMIT}")


def _needs_renewal(held: ManagedPoint) -> bool:
    """Return whether a data point may lack an address or a subnet route after its link was down.

    With keep_addr_on_down, an IPv6 address outlives the route to its subnet.
    """
    return bool(held.missing) or any(map(has_route, held.assignment.addresses))


class OrderRepair:
    """Moves VIPs back behind the host's own address after the host reconfigures an interface.

    Renewing a misplaced address replaces it; see `flip.kernel.addressing.order`.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        managed: ManagedAddresses,
        maintainer: AddressMaintainer,
    ) -> None:
        self._kernel = kernel
        self._managed = managed
        self._maintainer = maintainer
        self._timers = Timers(clock)
        self._renewing = False
        self._due = False  # a check was requested during the running repair

    def schedule(self, delay: float = 0.0) -> None:
        """Check the order after `delay` seconds, or when the running repair has finished."""
        if self._renewing:
            self._due = True
        else:
            self._timers.start(delay, self._repair)

    def stop(self) -> None:
        """Stop repairing."""
        self._timers.stop()

    def _repair(self) -> None:
        if misplaced := self._kernel.misplaced():
            owners = filter(None, map(self._managed.owner, misplaced))
            self._renewing = True
            self._due = False
            renewed = self._maintainer.renew(dict.fromkeys(held.point for held in owners))
            renewed.addCallback(lambda _: self._repaired())

    def _repaired(self) -> None:
        self._renewing = False
        self.schedule(0.0 if self._due else RECHECK)
