"""Schedules lifetime renewals, grouping the intact addresses of each system into one batch."""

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

WORTH = 0.25  # minimum seconds by which a renewal must extend a lifetime


class RenewalScheduler:
    """Periodically makes an `AddressMaintainer` renew the held addresses.

    The lifetimes of an exclusive system are derived from its grants. Every reply from a lease voter
    extends the grants, but the kernel only needs an update before the lifetime would end.

    :param systems: the names of the systems that use this provider, already known to `lifetimes`.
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
        self._managed = keeping
        self._lifetimes = lifetimes
        self._maintainer = maintainer
        self._loops: dict[str, LoopingCall] = {}
        self._exact: dict[str, IDelayedCall] = {}  # one extra renewal timer per system
        self._deadlines: defaultdict[str, set[float]] = defaultdict(set)  # as of the last renewal
        self._started = False
        self.switch(systems)

    def switch(self, systems: Iterable[str]) -> None:
        """Apply a new configuration; call after `Lifetimes.switch`."""
        for kept in [one for each in self._managed.together.values() for one in each]:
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
        """Start the renewal loops."""
        self._started = True
        for name, loop in self._loops.items():
            pause = self._lifetimes.pause(name)
            if not loop.running or loop.interval != pause:
                _stop(loop)
                loop.start(pause, now=False)

    def stop(self) -> None:
        """Stop all renewals."""
        self._started = False
        for loop in self._loops.values():
            _stop(loop)
        for call in self._exact.values():
            call.cancel()
        self._exact.clear()

    def extend(self, points: Collection[Point]) -> None:
        """Restore the missing addresses of data points whose grants were extended."""
        if self._managed.incomplete:
            self._maintainer.renew([point for point in points if point in self._managed.incomplete])

    def _renewing(self, system: str) -> Callable[[], None]:
        return lambda: self._renew(system, WORTH)

    def _renew(self, system: str, worth: float) -> None:
        now, keeping = self._clock.seconds(), self._managed
        self._lifetimes.look(now)
        self._gather(system, now)
        for kept in list(keeping.together[system]):
            first = self._lifetimes.first(system, (one.point for one in kept.each))
            if first is None or self._maintainer.has_run_out(kept, now):
                self._break_up(kept)
            elif self._gains(kept, first, now, worth):
                self._maintainer.renew_together(kept, first)
        each = [keeping[point] for point in keeping.apart[system]]
        if gaining := [one.point for one in each if self._gains(one, one.point, now, worth)]:
            self._maintainer.renew(gaining)
        if self._lifetimes.exclusive(system):
            self._schedule_exact(system, now)

    def _gather(self, system: str, now: float) -> None:
        """Group as many of a system's data points as possible for joint renewal.

        Data points acquired since the last renewal form a new group. Groups are merged only when no
        more arrive, because packing a renewal takes longer than executing it, and a thousand data
        points may arrive per second.
        """
        keeping = self._managed
        left = (one if one.whole else keeping.rest(one) for one in keeping.together[system])
        together = keeping.together[system] = [one for one in left if one is not None]
        apart = [keeping[point] for point in keeping.apart[system]]
        intact = tuple(one for one in apart if self._maintainer.is_well(one, now))
        if intact:
            keeping.join(system, intact)
        elif len(together) > 1 and all(
            self._maintainer.is_well(one.each[0], now) for one in together
        ):
            keeping.merge(system)

    def _break_up(self, kept: LifetimeGroup) -> None:
        rest = self._managed.rest(kept)
        for one in () if rest is None else rest.each:
            self._managed.part(one)
        self._managed.together[kept.each[0].point[0]].remove(kept)

    def _gains(
        self, kept: ManagedPoint | LifetimeGroup, point: Point, now: float, worth: float
    ) -> bool:
        """Return whether a renewal would extend the lifetime by more than `worth` seconds.

        Return False while a renewal is in flight. If the kernel took longer than the renewal
        interval, renewals would otherwise pile up and delay the releases queued behind them.
        """
        if kept.term.asked > -math.inf:
            return False
        try:
            valid = self._lifetimes.valid(point, now)
        except HookFailed:
            return False  # too late: the kernel expires it, and the reconciler releases it
        ends = kept.term.ends
        return valid is None or ends is None or now + valid > ends + worth

    def _schedule_exact(self, system: str, now: float) -> None:
        """Schedule an extra renewal if the lease voters have stopped extending a deadline.

        Lifetimes are whole seconds and can end up to a second before the deadline, so the renewal
        is timed for when a whole number of seconds is left.
        """
        deadlines = self._lifetimes.ends(system)
        silent, self._deadlines[system] = deadlines & self._deadlines[system], deadlines
        times = [self._lifetimes.exact(end, now) for end in silent]
        first = min((time for time in times if time is not None), default=None)
        if first is not None and system not in self._exact:
            self._exact[system] = self._clock.callLater(first - now, self._renew_exact, system)

    def _renew_exact(self, system: str) -> None:
        del self._exact[system]
        self._renew(system, EARLY)


def _stop(loop: LoopingCall) -> None:
    if loop.running:
        loop.stop()
