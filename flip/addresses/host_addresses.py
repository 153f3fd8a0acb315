"""The half of the address provider that changes this host's addresses.

The reconciler calls it, so `flip.addresses.on_demand` builds it first. The other half,
`flip.addresses.service`, needs the reconciler, and follows this one as a `HostObserver`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Protocol

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.addresses.assignment.expiry_window import ExpiryWindow
from flip.addresses.assignment.maintainer import AddressMaintainer, PointObserver
from flip.addresses.assignment.provider import AddressProvider, Results
from flip.addresses.assignment.renewals import RenewalScheduler
from flip.addresses.vips.detection import InterfaceDetector
from flip.addresses.vips.evidence import LinkEvidence
from flip.addresses.vips.lifetimes import Lifetimes
from flip.addresses.vips.managed import ManagedAddresses, ManagedPoint
from flip.base.alarms import AlarmCode
from flip.base.points import Point
from flip.base.raised_alarm import ReportAlarm
from flip.config import System
from flip.guard.interface import CommonDeadline, Deadline, ForcedRelease, GuardHealth
from flip.kernel.interface import Kernel
from flip.process.programs.call import HookCall, HookResult


class KernelGuard:
    """A `flip.guard.interface.Guard` that relies on valid lifetimes instead of a process.

    A guard releases exclusive resources by their deadline, even if the daemon is dead or stalled.

    It never reports a forced release: while the daemon runs, the reconciler releases in time, and
    otherwise there is no daemon to report to.

    :param window: lets the lease watchdog, if it runs, keep the kernel from being late.
    """

    fencing = None  # it has no watchdog device

    def __init__(
        self,
        provider: AddressProvider,
        lifetimes: Lifetimes,
        renewals: RenewalScheduler,
        window: ExpiryWindow | None = None,
    ) -> None:
        self._window = window
        self._provider = provider
        self._lifetimes = lifetimes
        self._renewals = renewals

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a call; `alive` fails if less than a second is left until its deadline."""
        return self._provider.run(call)

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[Results]:
        """Run several calls; with the next two methods, this implements `Provider`."""
        return self._provider.run_all(calls)

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Return the data points whose addresses may be missing."""
        return self._provider.doubtful(system, data)

    def has_expired(self, system: str, datum: str) -> bool:
        """Return whether a held data point's addresses have expired unnoticed."""
        return self._provider.has_expired(system, datum)

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """Set the deadlines that bound these data points' lifetimes; restore expired addresses."""
        if isinstance(deadlines, CommonDeadline):  # the keys of `downs` are its data points
            self._arm(deadlines.system, deadlines.downs, deadlines.at)
        else:
            for (system, datum), deadline in deadlines.items():
                self._arm(system, (datum,), deadline.at)
        self._renewals.extend(deadlines)

    def _arm(self, system: str, data: Iterable[str], deadline: float) -> None:
        self._lifetimes.arm(system, data, deadline)
        if self._window is not None:
            self._window.cover(deadline)

    def disarm(self, points: Iterable[Point]) -> None:
        """Drop the deadlines of released data points."""
        for point in points:
            self._lifetimes.disarm(point)
        if self._window is not None:
            self._window.close_if_unused()

    def armed_by_system(self) -> dict[str, int]:
        """Return the number of data points with a deadline, for each system that has any."""
        return self._lifetimes.armed_by_system()

    def kill(self, point: Point) -> None:
        """Fail a queued `alive`; a request already sent to the kernel cannot be cancelled."""
        self._provider.cancel(point)

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        """Ignore the observer, because this guard never reports a forced release."""

    def on_trouble(self, observer: Callable[[str | None], None]) -> None:
        """Ignore the observer, because the addresses cannot outlive the kernel."""

    def on_absence(self, observer: Callable[[bool], None]) -> None:
        """Ignore the observer, because the kernel is never absent."""

    @property
    def condition(self) -> GuardHealth:
        """The guard's current health."""
        return GuardHealth(
            pid=None,
            ready=self._provider.ready,
            armed=self._lifetimes.armed,
            restarts=0,
            trouble=None,
        )

    def start(self) -> None:
        """Do nothing, because there is no process to start."""

    def stop(self) -> Deferred[None]:
        """Succeed at once; the kernel keeps counting down the lifetimes."""
        return succeed(None)


class HostObserver(PointObserver, Protocol):
    """Receives the changes of `HostAddresses`."""

    def acquired(self, points: Sequence[Point]) -> None:
        """Handle newly acquired data points, after their calls have returned."""

    def released(self, point: Point) -> None:
        """Handle a data point that this node has just stopped holding."""

    def detected(self, moved: Sequence[Point]) -> None:
        """Handle newly detected interfaces, given the held data points that must move."""


class HostAddresses:
    """Adds, renews and removes this host's VIPs. It knows nothing about the cluster.

    :param systems: this node's systems that use the provider, by name.
    :param recorded: the data points that the previous run held, according to the journal.
    :param batch: returns a context in which the journal writes of many results become one.
    :param watch_expiry: tells the lease watchdog when exclusive VIPs may expire.
    :ivar guard: the guard for the exclusive systems.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        systems: Mapping[str, System],
        recorded: Collection[Point],
        *,
        rng: random.Random,
        batch: Callable[[], AbstractContextManager[None]],
        alarm: ReportAlarm,
        watch_expiry: Callable[[float | None, float], None] = lambda begin, end: None,
    ) -> None:
        self.kernel = kernel
        self.systems = systems
        self._observers = observers = _Observers()
        self.managed = managed = ManagedAddresses()
        self.detector = InterfaceDetector(clock, kernel, systems, managed, observers.detected)
        self.lifetimes = lifetimes = Lifetimes(
            systems, rng, kernel.has_own_ipv4, partial(LinkEvidence.of, kernel)
        )
        self.provider = AddressProvider(
            clock,
            kernel,
            managed,
            lifetimes,
            announcer=observers,
            recorded=recorded,
            batch=batch,
            acquired=observers.acquired,
            config_of=self.detector.config_of,
            released=observers.released,
        )
        not_renewed = partial(set_address_alarm, alarm, AlarmCode.ADDRESS_NOT_RENEWED)
        self.maintainer = AddressMaintainer(
            clock, kernel, managed, lifetimes, observer=observers, alarm=not_renewed
        )
        self.renewals = RenewalScheduler(clock, systems, managed, lifetimes, self.maintainer)
        self._window = ExpiryWindow(clock, managed, lifetimes, watch_expiry)
        self.guard = KernelGuard(self.provider, lifetimes, self.renewals, self._window)

    def observe(self, observer: HostObserver) -> None:
        """Register an observer for all later changes."""
        self._observers.append(observer)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        self.systems = systems
        self.lifetimes.switch(systems)  # first, because the renewals take their intervals from it
        self.renewals.switch(systems)
        self.detector.switch(systems)

    def stop(self) -> None:
        """Fail the queued calls, and stop renewing."""
        self.provider.stop()
        self.detector.stop()
        self.renewals.stop()
        self.maintainer.stop()
        self._window.stop()


def set_address_alarm(alarm: ReportAlarm, code: AlarmCode, problem: str | None) -> None:
    """Raise an alarm about the provider as a whole, or clear it if `problem` is None."""
    alarm(code, f"addresses: {problem}" if problem else problem)


class _Observers(list[HostObserver]):
    """A `HostObserver` that forwards to any number of them."""

    def announce(self, points: Sequence[ManagedPoint]) -> None:
        for observer in self:
            observer.announce(points)

    def lost(self, points: Sequence[Point]) -> None:
        for observer in self:
            observer.lost(points)

    def vanished(self, point: Point) -> None:
        for observer in self:
            observer.vanished(point)

    def acquired(self, points: Sequence[Point]) -> None:
        for observer in self:
            observer.acquired(points)

    def released(self, point: Point) -> None:
        for observer in self:
            observer.released(point)

    def detected(self, moved: Sequence[Point]) -> None:
        for observer in self:
            observer.detected(moved)
