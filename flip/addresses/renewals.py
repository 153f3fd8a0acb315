"""Schedules lifetime renewals, grouping the intact addresses of each system into one batch.

`flip.addresses.managed` describes the groups. A data point is *intact* if none of its addresses is
missing or expired, and no renewal of it is in flight or failing.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable
from functools import partial

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall

from flip.addresses.lifetimes import Lifetimes
from flip.addresses.maintainer import EARLY, AddressMaintainer
from flip.addresses.managed import LifetimeGroup, ManagedAddresses, ManagedPoint
from flip.errors import HookFailed
from flip.guard.interface import Point
from flip.membership.repeat import repeating
from flip.timers import Timers

MIN_GAIN = 0.25  # minimum seconds by which a renewal must extend a lifetime
_EXACT_MIN_GAIN = EARLY  # the same for `_schedule_exact`; less is within the kernel's imprecision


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
        managed: ManagedAddresses,
        lifetimes: Lifetimes,
        maintainer: AddressMaintainer,
    ) -> None:
        self._clock = clock
        self._managed = managed
        self._lifetimes = lifetimes
        self._maintainer = maintainer
        # By system. Unlike a plain `LoopingCall`, these may be stopped while they are not running.
        self._loops: dict[str, LoopingCall] = {}
        self._timers = Timers(clock)
        # By exclusive system, the times by which its addresses had to expire at the last renewal.
        self._previous_ends: defaultdict[str, set[float]] = defaultdict(set)
        # The exclusive systems whose addresses may expire before the next periodic renewal.
        self._expiring: set[str] = set()
        self._started = False
        self.switch(systems)

    def switch(self, systems: Iterable[str]) -> None:
        """Apply a new configuration; call after `Lifetimes.switch`."""
        for group in [group for groups in self._managed.groups.values() for group in groups]:
            self._managed.dissolve(group)
        loops = self._loops
        self._loops = {}
        for name in systems:
            if not self._lifetimes.interval(name):
                continue  # its lifetimes are infinite
            title = f"renewing the addresses of {name}"
            renew = partial(self._renew, name, MIN_GAIN)
            existing = loops.pop(name, None)
            self._loops[name] = existing or repeating(self._clock, renew, title)
        for loop in loops.values():  # those that no system has kept
            loop.stop()
        self._expiring = set(filter(self._lifetimes.exclusive, self._expiring))
        if self._started:
            self.start()

    def start(self) -> None:
        """Start the renewal loops."""
        self._started = True
        for name, loop in self._loops.items():
            interval = self._lifetimes.interval(name)
            if loop.running and loop.interval != interval:
                loop.stop()
                # The kernel's lifetimes suit the old interval, and may end before a new one has.
                self._timers.ensure(0, self._renew, name, MIN_GAIN)
            if not loop.running:
                loop.start(interval, now=False)

    def stop(self) -> None:
        """Stop all renewals."""
        self._started = False
        for loop in self._loops.values():
            loop.stop()
        self._timers.clear()

    def extend(self, points: Collection[Point]) -> None:
        """Restore missing addresses, and renew expiring ones, after their grants were extended."""
        for system in sorted(self._expiring):
            if self._lifetimes.ends(system) != self._previous_ends[system]:
                self._timers.ensure(0, self._renew, system, MIN_GAIN)
        if self._managed.incomplete:
            self._maintainer.renew([point for point in points if point in self._managed.incomplete])

    def _renew(self, system: str, min_gain: float) -> None:
        """Renew a system's groups and other data points, if they gain over `min_gain` seconds."""
        now = self._clock.seconds()
        managed = self._managed
        self._lifetimes.update_sharing(now)
        self._gather(system, now)
        for group in list(managed.groups[system]):
            # The member whose lifetime suits them all; None if they need different lifetimes.
            first = self._lifetimes.first(system, (held.point for held in group.each))
            if first is None or self._maintainer.has_expired(group, now):
                managed.dissolve(group)
            elif self._gains(group, first, now, min_gain):
                self._maintainer.renew_group(group, first)
        ungrouped = [managed[point] for point in managed.ungrouped[system]]
        gaining = [held.point for held in ungrouped if self._gains(held, held.point, now, min_gain)]
        if gaining:
            self._maintainer.renew(gaining)
        if self._lifetimes.exclusive(system):
            self._schedule_exact(system, now)
            self._note_expiry(system, now)

    def _note_expiry(self, system: str, now: float) -> None:
        """Record whether new grants must reach the kernel before the next periodic renewal."""
        # A lifetime is rounded down, and is not sent at all unless it gains `MIN_GAIN`.
        lifetimes = (math.floor(end - now) - MIN_GAIN for end in self._lifetimes.ends(system))
        if min(lifetimes, default=math.inf) <= self._lifetimes.interval(system) + EARLY:
            self._expiring.add(system)
        else:
            self._expiring.discard(system)

    def _gather(self, system: str, now: float) -> None:
        """Group as many of a system's data points as possible for joint renewal.

        Data points acquired since the last renewal form a new group. Groups are merged only when no
        more arrive, because packing a renewal takes longer than executing it, and a thousand data
        points may arrive per second.
        """
        managed = self._managed
        managed.prune_groups(system)
        groups = managed.groups[system]
        is_intact = self._maintainer.is_intact
        ungrouped = [managed[point] for point in managed.ungrouped[system]]
        intact = tuple(held for held in ungrouped if is_intact(held, now))
        if intact:
            managed.join(system, intact)
        elif len(groups) > 1 and all(is_intact(group.each[0], now) for group in groups):
            managed.merge(system)  # a group shares one term, so its first data point stands for all

    def _gains(
        self, held: ManagedPoint | LifetimeGroup, point: Point, now: float, min_gain: float
    ) -> bool:
        """Return whether a renewal would extend the lifetime by more than `min_gain` seconds.

        Return False while a renewal is in flight. If the kernel took longer than the renewal
        interval, renewals would otherwise pile up and delay the releases queued behind them.
        Also return False if the grants end too soon, in which case `renew_group` would raise.
        """
        if held.term.asked > -math.inf:
            return False
        try:
            valid = self._lifetimes.valid(point, now)
        except HookFailed:
            return False  # too late: the kernel expires it, and the reconciler releases it
        ends = held.term.ends
        return valid is None or ends is None or now + valid > ends + min_gain

    def _schedule_exact(self, system: str, now: float) -> None:
        """Schedule an extra renewal if the lease voters have stopped extending a deadline.

        Lifetimes are whole seconds and can end up to a second before the deadline, so the renewal
        is timed for when a whole number of seconds is left.
        """
        ends = self._lifetimes.ends(system)
        not_extended = ends & self._previous_ends[system]  # every new grant moves its end
        self._previous_ends[system] = ends
        times = [self._lifetimes.exact(end, now) for end in not_extended]
        first = min((time for time in times if time is not None), default=None)
        if first is not None:
            self._timers.ensure(first - now, self._renew, system, _EXACT_MIN_GAIN)
