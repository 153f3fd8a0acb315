"""The address provider's parts as the `flip.holdings.address` package offered them.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

import math
import random
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any

from flip.adapters import addresses
from flip.adapters.addresses import Callback, _bundle, _ignore
from flip.addresses.assignment.maintainer import EARLY
from flip.addresses.assignment.renewals import MIN_GAIN, RenewalScheduler
from flip.addresses.diagnosis.links import LinkMonitor
from flip.addresses.neighbours.announcer import Announcer
from flip.addresses.neighbours.conflicts import ConflictDetector
from flip.addresses.vips.lifetimes import Lifetimes
from flip.addresses.vips.managed import Assignment, LifetimeTerm, ManagedAddresses, ManagedPoint
from flip.alarms import AlarmCode
from flip.config import System
from flip.kernel.interface import Address
from flip.log import Logger
from flip.points import Point

_log = Logger()


def _term_field(name: str) -> property:
    return property(
        lambda self: getattr(self.term, name), lambda self, to: setattr(self.term, name, to)
    )


asked = _term_field("asked")
ends = _term_field("ends")


class Kept(ManagedPoint):
    """A `ManagedPoint` with the fields of its lifetime term."""

    asked = asked
    ends = ends

    def __init__(
        self,
        point: Point,
        assignment: Assignment,
        ends: float | None = None,
        asked: float = -math.inf,
        missing: frozenset[Address] = frozenset(),
    ) -> None:
        super().__init__(point, assignment, LifetimeTerm(ends, asked), missing)


class PointLifetimes(Lifetimes):
    """Lifetimes whose `exact` also takes a data point."""

    def exact(self, point: Point | float, now: float) -> float | None:
        """Return when to renew so that the lifetime ends just before the deadline."""
        return super().exact(_deadline(self, point) if isinstance(point, tuple) else point, now)


def _deadline(lifetimes: Lifetimes, point: Point) -> float:
    return lifetimes._deadlines[point[0]].get(point[1], -math.inf)


def service(
    self: Any,
    clock: Any,
    kernel: Any,
    systems: Mapping[str, System],
    recorded: Collection[Point],
    *,
    together: Callback,
    note: Callable[[str, str], None],
    trouble: Callable[[str | None], None],
) -> None:
    """Initialize an `AddressService` that reports all of its alarms as one text."""
    active: dict[tuple[AlarmCode, str], str] = {}

    def alarm(code: AlarmCode, message: str | None, subject: str = "") -> None:
        before = dict(active)
        if message is None:
            active.pop((code, subject), None)
        else:
            active[code, subject] = message.removeprefix("addresses: ")
        if active != before:
            trouble("; ".join(active.values()) or None)

    reports: dict[str, Callback] = {"note": note, "ended": note, "trouble": alarm}
    addresses.service(
        self, clock, kernel, systems, recorded, rng=random.Random(0), together=together, **reports
    )


def announcer(
    self: Announcer,
    clock: Any,
    kernel: Any,
    systems: Mapping[str, System],
    holds: Callable[[Address], bool],
) -> None:
    """Initialize an `Announcer` for which no address is disputed."""
    Announcer.__init__(self, clock, kernel, systems, holds, lambda address: False)


def conflicts(
    self: ConflictDetector,
    clock: Any,
    kernel: Any,
    roster: Any,
    systems: Mapping[str, System],
    *,
    inherited: Callback,
    pending: Callback,
    configured: Callback,
    mark: Callback,
    note: Callback,
) -> None:
    """Initialize a `ConflictDetector` that probes only the addresses it has yet to acquire."""
    ConflictDetector.__init__(
        self,
        clock,
        kernel,
        roster,
        systems,
        wanted=_bundle(inherited=inherited, pending=pending, configured=configured, mark=mark),
        held=_bundle(holds=lambda point: False, remind=_ignore, reclaim=_ignore),
        events=_bundle(warn=note, note=note),
    )


def links(
    self: LinkMonitor,
    kernel: Any,
    systems: Mapping[str, System],
    eligibility: Any,
    recovered: Callable[[str], None],
) -> None:
    """Initialize a `LinkMonitor` that logs its events."""
    addresses.link_monitor(
        self,
        _bundle(seconds=time.monotonic),
        kernel,
        systems,
        eligibility,
        recovered,
        note=lambda kind, text: _log.warn("{text}", text=text),
        ended=lambda kind, text: _log.info("{text}", text=text),
    )


def upkeep(
    self: Any,
    clock: Any,
    kernel: Any,
    systems: Mapping[str, System],
    managed: ManagedAddresses,
    lifetimes: Lifetimes,
    *,
    restored: Callback,
    lost: Callback,
    trouble: Callback,
) -> None:
    """Initialize an `AddressMaintainer` that has its own `RenewalScheduler`."""
    addresses.maintainer(
        self, clock, kernel, managed, lifetimes, restored=restored, lost=lost, trouble=trouble
    )
    self._renewals = RenewalScheduler(clock, systems, managed, lifetimes, self)

    # This instance attribute hides the class's `stop`, so that the scheduler stops too.
    def stop() -> None:
        self._renewals.stop()
        type(self).stop(self)

    self.stop = stop


def start(self: Any) -> None:
    """Start the periodic renewals."""
    self._renewals.start()


def extend(self: Any, points: Iterable[Point]) -> None:
    """Renew the systems of data points whose deadlines have moved, where that gains time."""
    points = list(points)
    self._renewals.extend(points)
    for system in dict.fromkeys(name for name, _ in points):
        self._renewals._renew(system, MIN_GAIN)
    be_exact(self, points)


def be_exact(self: Any, points: Iterable[Point]) -> None:
    """Schedule a renewal for when a whole number of seconds is left until a deadline."""
    now = self._clock.seconds()
    lifetimes = self._lifetimes
    renewals = self._renewals
    for point in points:
        if point in self._managed and (at := lifetimes.exact(_deadline(lifetimes, point), now)):
            renewals._timers.by(at, renewals._renew, point[0], EARLY)
