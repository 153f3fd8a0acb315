"""Detects external removal of held addresses, and restores them."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.addresses.maintainer import AddressMaintainer
from flip.addresses.managed import ManagedAddresses, ManagedPoint
from flip.guard.interface import Point
from flip.kernel.addressing.subnet_routes import has_route
from flip.kernel.interface import Address, Assigned, Kernel, Link, is_macvlan
from flip.log import few

FIRST_PAUSE, LONGEST_PAUSE = 0.1, 10.0  # backoff in seconds for an address that keeps vanishing
CALM = 10.0  # seconds that an address must stay for the backoff to reset
STAYED = 1.0  # seconds that an address must stay for SHARE to apply
SHARE = 0.1  # caps the backoff at this fraction of the time that the address stayed
QUIET = 60.0  # minimum seconds between two events about one data point


class Repair:
    """A `flip.kernel.interface.AddressObserver` that restores removed addresses, with backoff.

    :param restored: called with the intact data points on a link that came up, to announce them.
    :param note: records an event for operators, given its kind and message.
    :param vanished: called with each data point that had an address removed.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        keeping: ManagedAddresses,
        maintainer: AddressMaintainer,
        *,
        restored: Callable[[Sequence[ManagedPoint]], None],
        note: Callable[[str, str], None],
        vanished: Callable[[Point], None] = lambda point: None,
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._managed = keeping
        self._maintainer = maintainer
        self._restored = restored
        self._note = note
        self._on_vanished = vanished
        self._vanished: list[Address] = []
        self._again: dict[Point, tuple[int, float]] = {}  # consecutive removals, restore time
        self._noted: dict[Point, float] = {}
        self._calls: set[IDelayedCall] = set()

    def stop(self) -> None:
        """Cancel all pending repairs."""
        for call in self._calls:
            call.cancel()
        self._calls.clear()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Mark a held address as present, regardless of what added it."""
        kept = self._managed.owner(address)
        if kept is not None and kept.missing:
            self._managed.miss(kept, kept.missing - {address})

    def vanished(self, address: Address) -> None:
        """Mark a held address as missing; removals in one event-loop iteration form one event."""
        kept = self._managed.owner(address)
        if kept is None:
            return
        self._managed.miss(kept, kept.missing | {address})
        self._vanished.append(address)
        if len(self._vanished) == 1:
            self._later(0.0, self._repair)

    def link_changed(self, name: str, link: Link | None) -> None:
        """Restore the missing addresses of a link that is up, and announce the others."""
        if link is None or (is_macvlan(name) and self._repair_macvlan(link)) or not link.up:
            return
        here = self._on(name)
        whole = [kept for kept in here if not kept.missing]
        # With keep_addr_on_down, an IPv6 address outlives the route to its subnet.
        due = [
            kept for kept in here if kept.missing or any(map(has_route, kept.assignment.addresses))
        ]
        self._maintainer.renew([kept.point for kept in due])
        self._restored(whole)

    def _repair_macvlan(self, link: Link) -> bool:
        """Treat the addresses of a macvlan that was set down or given another MAC as removed.

        Return whether there are any.
        """
        broken = False
        for kept in self._on(link.name):
            macvlan, parent = (
                kept.assignment.macvlan,
                self._kernel.links().get(kept.assignment.interface),
            )
            if macvlan and parent and parent.up and not (link.up and link.mac == macvlan.mac):
                broken = True
                for address in sorted(set(kept.assignment.addresses) - kept.missing):
                    self.vanished(address)
        return broken

    def _on(self, name: str) -> list[ManagedPoint]:
        """Return the held data points that are on an interface, directly or through a macvlan."""
        return [
            kept
            for kept in self._managed
            if name in (kept.assignment.interface, kept.assignment.addresses[0].interface)
        ]

    def _repair(self) -> None:
        vanished, self._vanished = self._vanished, []
        now = self._clock.seconds()
        expired: list[Point] = []
        waits: dict[float, list[Point]] = {}
        unreported: list[Address] = []
        for address in vanished:
            kept = self._managed.owner(address)
            if kept is None or address not in kept.missing:
                continue
            link = self._kernel.links().get(kept.assignment.interface)
            if self._maintainer.has_run_out(kept, now):
                expired.append(kept.point)
            elif link is not None and link.up:
                pause = self._pause(kept.point, now)
                waits.setdefault(pause, []).append(kept.point)
                if now - self._noted.get(kept.point, -QUIET) >= QUIET:
                    self._noted[kept.point] = now
                    unreported.append(address)
        self._report(unreported)
        self._maintainer.expire(expired)
        for pause, points in waits.items():
            self._later(pause, partial(self._maintainer.renew, points))
            for point in dict.fromkeys(points):
                self._on_vanished(point)

    def _pause(self, point: Point, now: float) -> float:
        """Return the delay before restoring: none at first, then exponential backoff.

        A program that removes the address immediately will keep doing so. If it is only removed
        occasionally, the delay is capped so that the address stays available most of the time.
        """
        times, back = self._again.get(point, (0, -math.inf))
        stayed = now - back
        times = times + 1 if stayed < CALM else 1
        pause = 0.0 if times <= 1 else min(LONGEST_PAUSE, FIRST_PAUSE * 2.0 ** (times - 2))
        if stayed >= STAYED:
            pause = min(pause, SHARE * stayed)
        self._again[point] = times, now + pause
        return pause

    def _report(self, addresses: Sequence[Address]) -> None:
        by_damage: dict[str | None, list[Address]] = {}
        for address in addresses:
            by_damage.setdefault(self._kernel.replacement(address.interface), []).append(address)
        for damage, some in by_damage.items():
            text = f"another process removed {few(some)}; restoring"
            if damage is not None:
                text = f"flip replaced the macvlan of {few(some)}, because {damage}; restoring"
            self._note(
                "address-removed",
                f"{text} (reported at most once every {QUIET:.0f} s per data point)",
            )

    def _later(self, seconds: float, act: Callable[[], object]) -> None:
        def go() -> None:
            self._calls.discard(call)
            act()

        call = self._clock.callLater(seconds, go)
        self._calls.add(call)
