"""Hears what others did to the addresses that this node keeps, and has it undone."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from functools import partial

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.addresses.maintainer import AddressMaintainer
from flip.addresses.managed import ManagedAddresses, ManagedPoint
from flip.guard.interface import Point
from flip.kernel.interface import Address, Assigned, Kernel, Link
from flip.log import few

FIRST_PAUSE, LONGEST_PAUSE = 0.1, 10.0  # seconds, when an address keeps vanishing
CALM = 10.0  # seconds that it has to stay for that to be forgotten
STAYED = 1.0  # seconds from which on it was worth it: then the pause is at most
SHARE = 0.1  # of the time for which it stayed
QUIET = 60.0  # seconds between two events about it


class Repair:
    """An observer of the kernel (`flip.kernel.interface.AddressObserver`).

    :param restored: called with what is there again when a link came up.
    :param note: called with what an operator may ask about: a kind, and a sentence.
    :param vanished: called with each data point of which something was removed.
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
        self._keeping = keeping
        self._maintainer = maintainer
        self._restored = restored
        self._note = note
        self._tell = vanished
        self._vanished: list[Address] = []
        self._again: dict[Point, tuple[int, float]] = {}  # how often in a row, when put back
        self._noted: dict[Point, float] = {}
        self._calls: set[IDelayedCall] = set()

    def stop(self) -> None:
        """Repair nothing any more."""
        for call in self._calls:
            call.cancel()
        self._calls.clear()

    def appeared(self, address: Address, assigned: Assigned) -> None:
        """Whoever put it: it is there."""
        kept = self._keeping.owner(address)
        if kept is not None:
            self._keeping.miss(kept, kept.missing - {address})

    def vanished(self, address: Address) -> None:
        """Gather what vanishes in this turn: a thousand addresses are one event."""
        kept = self._keeping.owner(address)
        if kept is None:
            return
        self._keeping.miss(kept, kept.missing | {address})
        self._vanished.append(address)
        if len(self._vanished) == 1:
            self._later(0.0, self._look)

    def link_changed(self, name: str, link: Link | None) -> None:
        """Put back what went with the link, and tell the neighbours of all that is on it."""
        if link is None or not link.up:
            return
        here = [kept for kept in self._keeping if kept.assignment.interface == name]
        whole = [kept for kept in here if not kept.missing]
        self._maintainer.renew([kept.point for kept in here if kept.missing])
        self._restored(whole)

    def _look(self) -> None:
        vanished, self._vanished = self._vanished, []
        now = self._clock.seconds()
        over: list[Point] = []
        waits: dict[float, list[Point]] = {}
        news: list[Address] = []
        for address in vanished:
            kept = self._keeping.owner(address)
            if kept is None or address not in kept.missing:
                continue
            link = self._kernel.links().get(address.interface)
            if self._maintainer.has_run_out(kept, now):
                over.append(kept.point)
            elif link is not None and link.up:
                pause = self._pause(kept.point, now)
                waits.setdefault(pause, []).append(kept.point)
                if now - self._noted.get(kept.point, -QUIET) >= QUIET:
                    self._noted[kept.point] = now
                    news.append(address)
        self._report(news)
        self._maintainer.expire(over)
        for pause, points in waits.items():
            self._later(pause, partial(self._maintainer.renew, points))
            for point in dict.fromkeys(points):
                self._tell(point)

    def _pause(self, point: Point, now: float) -> float:
        """At once for the first time, then after ever longer pauses while it keeps vanishing.

        Whoever removes it as soon as it is there will do so again; who comes by now and then
        must not keep it away for half of the time.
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
        if not addresses:
            return
        self._note(
            "address-removed",
            f"somebody else removed {few(addresses)}: put back (this is told once"
            f" in {QUIET:.0f} s for each)",
        )

    def _later(self, seconds: float, act: Callable[[], object]) -> None:
        def go() -> None:
            self._calls.discard(call)
            act()

        call = self._clock.callLater(seconds, go)
        self._calls.add(call)
