"""The part of the address provider that the reconciler calls, and so needs before it is built."""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractContextManager
from functools import partial
from typing import Protocol

from twisted.internet.interfaces import IReactorTime

from flip.addresses.detection import InterfaceDetector
from flip.addresses.guard import KernelGuard
from flip.addresses.lifetimes import Lifetimes
from flip.addresses.maintainer import AddressMaintainer, PointObserver
from flip.addresses.managed import ManagedAddresses, ManagedPoint
from flip.addresses.provider import AddressProvider
from flip.addresses.renewals import RenewalScheduler
from flip.alarms import AlarmCode, ReportAlarm
from flip.config import System
from flip.guard.interface import Point
from flip.kernel.interface import Kernel


class HostObserver(PointObserver, Protocol):
    """Receives the changes of `HostAddresses`."""

    def acquired(self, points: Sequence[Point]) -> None:
        """Handle newly acquired data points, after their calls have returned."""

    def detected(self, moved: Sequence[Point]) -> None:
        """Handle newly detected interfaces, given the held data points that must move."""


class HostAddresses:
    """Adds, renews and removes this host's VIPs. It knows nothing about the cluster.

    :param systems: this node's systems that use the provider, by name.
    :param recorded: the data points that the previous run held, according to the journal.
    :param batch: returns a context in which the journal writes of many results become one.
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
    ) -> None:
        self.kernel = kernel
        self.systems = systems
        self._observers = observers = _Observers()
        self.managed = managed = ManagedAddresses()
        self.detector = InterfaceDetector(clock, kernel, systems, managed, observers.detected)
        self.lifetimes = lifetimes = Lifetimes(systems, rng)
        self.provider = AddressProvider(
            clock,
            kernel,
            managed,
            lifetimes,
            observers,
            recorded,
            batch=batch,
            acquired=observers.acquired,
            config_of=self.detector.config_of,
        )
        not_renewed = partial(set_address_alarm, alarm, AlarmCode.ADDRESS_NOT_RENEWED)
        self.maintainer = AddressMaintainer(
            clock, kernel, managed, lifetimes, observer=observers, alarm=not_renewed
        )
        self.renewals = RenewalScheduler(clock, systems, managed, lifetimes, self.maintainer)
        self.guard = KernelGuard(self.provider, lifetimes, self.renewals)

    def observe(self, observer: HostObserver) -> None:
        """Register an observer for all later changes."""
        self._observers.append(observer)

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        self.systems = systems
        self.lifetimes.switch(systems)
        self.renewals.switch(systems)
        self.detector.switch(systems)

    def stop(self) -> None:
        """Fail the queued calls, and stop renewing."""
        self.provider.stop()
        self.detector.stop()
        self.renewals.stop()
        self.maintainer.stop()


def set_address_alarm(alarm: ReportAlarm, code: AlarmCode, problem: str | None) -> None:
    """Raise an alarm about the provider as a whole, or clear it if `problem` is None."""
    alarm(code, problem and f"addresses: {problem}")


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

    def detected(self, moved: Sequence[Point]) -> None:
        for observer in self:
            observer.detected(moved)
