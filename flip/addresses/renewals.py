"""When the lifetimes of addresses are renewed: those of a system together, while all is well."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import LoopingCall

from flip.addresses.lifetimes import Lifetimes
from flip.addresses.maintainer import EARLY, AddressMaintainer
from flip.addresses.managed import LifetimeGroup, ManagedAddresses, ManagedPoint
from flip.errors import HookFailed
from flip.guard.interface import Point
from flip.membership.repeat import repeating

WORTH = 0.25  # seconds by which a renewal must prolong a lifetime


class RenewalScheduler:
    """Has an `AddressMaintainer` renew what is kept.

    The lifetimes of an exclusive system follow from its grants. Each answer of each voter moves
    them on, but the kernel needs to be told only before it would end them.

    :param systems: by name, those with this provider; the lifetimes go by them already.
    """

    def __init__(
        self,
        clock: IReactorTime,
        systems: Iterable[str],
        keeping: ManagedAddresses,
        lifetimes: Lifetimes,
        maintainer: AddressMaintainer,
    ) -> None:
        self._clock = clock
        self._keeping = keeping
        self._lifetimes = lifetimes
        self._maintainer = maintainer
        self._loops: dict[str, LoopingCall] = {}
        self._exact: dict[str, IDelayedCall] = {}  # one more look, by system
        self._deadlines: defaultdict[str, set[float]] = defaultdict(set)  # at the last look
        self._started = False
        self.switch(systems)

    def switch(self, systems: Iterable[str]) -> None:
        """Go by another configuration; the lifetimes do so already."""
        for kept in [one for each in self._keeping.together.values() for one in each]:
            self._break_up(kept)
        loops, self._loops = self._loops, {}
        for name in filter(self._lifetimes.pause, systems):
            title = f"renewing the addresses of {name}"
            known = loops.pop(name) if name in loops else None
            self._loops[name] = known or repeating(self._clock, self._renewing(name), title)
        for loop in loops.values():
            _stop(loop)
        if self._started:
            self.start()

    def start(self) -> None:
        """Begin to renew."""
        self._started = True
        for name, loop in self._loops.items():
            pause = self._lifetimes.pause(name)
            if not loop.running or loop.interval != pause:
                _stop(loop)
                loop.start(pause, now=False)

    def stop(self) -> None:
        """Renew nothing any more."""
        self._started = False
        for loop in self._loops.values():
            _stop(loop)
        for call in self._exact.values():
            call.cancel()
        self._exact.clear()

    def extend(self, points: Collection[Point]) -> None:
        """The right to these goes on: what the kernel has ended meanwhile is put back."""
        if self._keeping.incomplete:
            self._maintainer.renew([point for point in points if point in self._keeping.incomplete])

    def _renewing(self, system: str) -> Callable[[], None]:
        return lambda: self._renew(system, WORTH)

    def _renew(self, system: str, worth: float) -> None:
        now, keeping = self._clock.seconds(), self._keeping
        self._lifetimes.look(now)
        self._gather(system, now)
        for kept in list(keeping.together[system]):
            first = self._lifetimes.first(system, (one.point for one in kept.each))
            if first is None or self._maintainer.has_run_out(kept, now):
                self._break_up(kept)
            elif self._gains(kept, first, now, worth):
                self._maintainer.renew_together(kept, first)
        each = [keeping[point] for point in keeping.apart[system]]
        gaining = [one.point for one in each if self._gains(one, one.point, now, worth)]
        self._maintainer.renew(gaining)
        if self._lifetimes.exclusive(system):
            self._be_exact(system, now)

    def _gather(self, system: str, now: float) -> None:
        """Have as many of a system's data points as possible renewed as one.

        What came since the last time is one lifetime more, until no others come: to pack a renewal
        takes longer than to have it carried out, and a thousand may come in each second.
        """
        keeping = self._keeping
        left = (one if one.whole else keeping.rest(one) for one in keeping.together[system])
        together = keeping.together[system] = [one for one in left if one is not None]
        apart = [keeping[point] for point in keeping.apart[system]]
        well = tuple(one for one in apart if self._maintainer.is_well(one, now))
        if well:
            keeping.join(system, well)
        elif len(together) > 1 and all(
            self._maintainer.is_well(one.each[0], now) for one in together
        ):
            keeping.merge(system)

    def _break_up(self, kept: LifetimeGroup) -> None:
        rest = self._keeping.rest(kept)
        for one in () if rest is None else rest.each:
            self._keeping.part(one)
        self._keeping.together[kept.each[0].point[0]].remove(kept)

    def _gains(
        self, kept: ManagedPoint | LifetimeGroup, point: Point, now: float, worth: float
    ) -> bool:
        """Whether its addresses would last longer by that much if they were renewed.

        What is being renewed is not asked for again: a kernel that takes longer than from one
        renewal to the next would get ever more of them to do, and what this node lets go of
        would wait behind all of them.
        """
        if kept.term.asked > -math.inf:
            return False
        try:
            valid = self._lifetimes.valid(point, now)
        except HookFailed:
            return False  # too late: the kernel ends it, and the keeper lets go of it, too
        ends = kept.term.ends
        return valid is None or ends is None or now + valid > ends + worth

    def _be_exact(self, system: str, now: float) -> None:
        """Look once more when whole seconds are left, if the voters do not answer any more.

        The kernel counts those only, so its lifetimes end up to one before the deadline.
        """
        deadlines = self._lifetimes.ends(system)
        silent, self._deadlines[system] = deadlines & self._deadlines[system], deadlines
        times = [self._lifetimes.exact(end, now) for end in silent]
        first = min((time for time in times if time is not None), default=None)
        if first is not None and system not in self._exact:
            self._exact[system] = self._clock.callLater(first - now, self._look_again, system)

    def _look_again(self, system: str) -> None:
        del self._exact[system]
        self._renew(system, EARLY)


def _stop(loop: LoopingCall) -> None:
    if loop.running:
        loop.stop()
