"""Schedules lifetime renewals: one timer per interval, and one batch per cohort of systems.

`flip.addresses.vips.managed` describes cohorts and their groups. A data point is *intact* if none
of its addresses is missing or expired, and no renewal of it is in flight or failing. One that is
exempt from the default lease joins no group, and is renewed only to take its lifetime away.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Collection, Iterable
from functools import partial
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import LoopingCall

from flip.addresses.assignment.maintainer import EARLY, AddressMaintainer
from flip.addresses.vips.lifetimes import SHORTEST, Lifetimes
from flip.addresses.vips.managed import LifetimeGroup, ManagedAddresses, ManagedPoint
from flip.base.observers import isolated
from flip.base.points import Point
from flip.base.timers import Timers
from flip.cluster.membership.repeat import repeating
from flip.errors import HookFailed

MIN_GAIN = 0.25  # minimum seconds by which a renewal must extend a lifetime
_EXACT_MIN_GAIN = EARLY  # the same for `_schedule_exact`; less is within the kernel's imprecision


class _RenewalSettings(NamedTuple):
    interval: float
    anchor: str | None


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
        # By interval. Unlike a plain `LoopingCall`, these may be stopped while they do not run.
        self._loops: dict[float, LoopingCall] = {}
        self._cohorts_by_interval: dict[float, list[str]] = {}
        self._cohorts: dict[str, str] = {}  # by system
        self._settings: dict[str, _RenewalSettings] = {}  # by system, as of the last `switch`
        self._timers = Timers(clock)
        # By exclusive system, the times by which its addresses had to expire at the last renewal.
        self._previous_ends: defaultdict[str, set[float]] = defaultdict(set)
        # The exclusive systems whose addresses may expire before the next periodic renewal.
        self._expiring: set[str] = set()
        self._exemptions_revision = lifetimes.exemptions.revision  # that the groups follow
        self._started = False
        self.switch(systems)

    def switch(self, systems: Iterable[str]) -> None:
        """Apply a new configuration; call after `Lifetimes.switch`."""
        lifetimes = self._lifetimes
        previous = self._settings
        self._settings = {
            name: _RenewalSettings(lifetimes.interval(name), lifetimes.anchors.get(name))
            for name in systems
            if lifetimes.interval(name)  # otherwise its lifetimes are infinite
        }
        changed = [name for name, new in self._settings.items() if previous.get(name) != new]
        self._cohorts = lifetimes.cohorts()
        self._managed.set_cohorts(self._cohorts, changed)
        self._expiring = set(filter(lifetimes.exclusive, self._expiring))
        self._switch_loops()
        if self._started:
            self.start()
            # The kernel's lifetimes suit the old interval, and may end before a new one has.
            for name in changed:
                self._timers.ensure(0, self._renew, self._cohorts[name], MIN_GAIN)

    def _switch_loops(self) -> None:
        """Keep one loop for each interval that is in use."""
        self._cohorts_by_interval = {}
        for name, settings in self._settings.items():
            if self._cohorts[name] == name:
                self._cohorts_by_interval.setdefault(settings.interval, []).append(name)
        for interval in self._loops.keys() - self._cohorts_by_interval.keys():
            self._loops.pop(interval).stop()
        for interval in self._cohorts_by_interval.keys() - self._loops.keys():
            renew = partial(self._renew_due, interval)
            self._loops[interval] = repeating(self._clock, renew, "renewing addresses")

    def start(self) -> None:
        """Start the renewal loops."""
        self._started = True
        for interval, loop in self._loops.items():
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
        if self._expiring:
            self._timers.ensure(0, self._renew_extended)
        managed = self._managed
        if managed.incomplete:
            incomplete = (managed[point] for point in points if point in managed.incomplete)
            idle = [held.point for held in incomplete if held.term.asked == -math.inf]
            self._maintainer.renew(idle)

    def _renew_due(self, interval: float) -> None:
        self._renew_cohorts(self._cohorts_by_interval[interval], MIN_GAIN)

    def _renew_extended(self) -> None:
        """Renew the expiring systems that have new grants."""
        extended = [
            system
            for system in sorted(self._expiring)
            if self._lifetimes.ends(system) != self._previous_ends[system]
        ]
        self._renew_cohorts(extended, MIN_GAIN)

    def _renew(self, system: str, min_gain: float) -> None:
        """Renew the cohort of one system."""
        self._renew_cohorts([self._cohorts.get(system, system)], min_gain)

    def _renew_cohorts(self, cohorts: Iterable[str], min_gain: float) -> None:
        self._lifetimes.update_sharing(self._clock.seconds())
        self._follow_exemptions()
        renew = isolated(self._renew_cohort)
        for cohort in cohorts:
            renew(cohort, min_gain)

    def _follow_exemptions(self) -> None:
        """Dissolve all groups if some of their members may have become exempt."""
        revision = self._lifetimes.exemptions.revision
        if revision != self._exemptions_revision:
            self._exemptions_revision = revision
            self._managed.set_cohorts(self._cohorts, changed=self._settings)

    def _renew_cohort(self, system: str, min_gain: float) -> None:
        """Renew a cohort's groups and other data points, if they gain over `min_gain` seconds.

        :param system: the one that the cohort is named after.
        """
        now = self._clock.seconds()
        managed = self._managed
        self._gather(system, now)
        for group in list(managed.groups[system]):
            # The member whose lifetime suits them all; None if they need different lifetimes.
            first = self._lifetimes.first(system, (held.point for held in group.each))
            if first is None or self._maintainer.has_expired(group, now):
                managed.dissolve(group)
            elif self._gains(group, first, now, min_gain):
                self._maintainer.renew_group(group, first)
        ungrouped = [managed[point] for point in managed.ungrouped[system]]
        gaining = [held.point for held in ungrouped if self._is_due(held, now, min_gain)]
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
        """Group as many of a cohort's data points as possible for joint renewal.

        Data points acquired since the last renewal form a new group. Groups are merged only when no
        more arrive, because packing a renewal takes longer than executing it, and a thousand data
        points may arrive per second.
        """
        managed = self._managed
        managed.prune_groups(system)
        groups = managed.groups[system]
        is_intact = self._maintainer.is_intact
        ungrouped = [managed[point] for point in managed.ungrouped[system]]
        leased = (held for held in ungrouped if not self._maintainer.is_exempt(held))
        intact = tuple(held for held in leased if is_intact(held, now))
        if intact:
            managed.join(system, intact)
        elif len(groups) > 1 and all(is_intact(group.each[0], now) for group in groups):
            managed.merge(system)  # a group shares one term, so its first data point stands for all

    def _is_due(self, held: ManagedPoint, now: float, min_gain: float) -> bool:
        """Return whether a data point outside the groups needs a renewal."""
        if self._maintainer.is_exempt(held):
            return held.term.ends is not None
        return self._gains(held, held.point, now, min_gain)

    def _gains(
        self, held: ManagedPoint | LifetimeGroup, point: Point, now: float, min_gain: float
    ) -> bool:
        """Return whether a renewal would extend the lifetime by more than `min_gain` seconds.

        A lifetime from a longer kernel lease needs a renewal too, which shortens it.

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
        if valid is None or ends is None:
            return True
        is_too_long = ends > now + valid + SHORTEST and not self._lifetimes.exclusive(point[0])
        return is_too_long or now + valid > ends + min_gain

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
