"""The watchdog device as the daemon and the guard see it, and the timeouts that suit a lease.

A fenced system relies on the device to reset the host if a release is late. Once armed, the device
resets the host unless it gets a keepalive within its timeout. The last part of a lease must hold
two such delays, because closing the device also sends a keepalive. Leases are in seconds here,
except where stated.

The timeout is the value that is set in the driver. The driver's delay from the last keepalive to
the reset is one timeout or, with some drivers, two. Despite their names, `wanted_timeout` and
`longest_timeout` return delays.

Earlier versions took the timeout for the delay. An *inherited lease* is one with which such a
version ran on this node and device. A lease that is too short for the delay (`shortfall`) keeps the
node from owning the system (`objection`), unless it is inherited and long enough for the timeout;
it then only causes a warning.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import NamedTuple, Protocol

from flip.base.points import Point
from flip.guard.drivers import BY_IDENTITY, Driver, driver_of

SERVING = 1 / 3  # the part of a fenced lease after which the release starts
RESET_DELAY = 0.5  # seconds from the expiry of the device until the host has stopped
KEEPALIVES = 6  # per timeout of the device
LEFTOVER = -math.inf  # the end of an earlier run's lease, which is not known
RECORD = "watchdog"  # the file in the state directory that holds the `Arming`
IN_USE = "is in use by a different program, such as systemd (RuntimeWatchdogSec=) or another node"


def wanted_timeout(lease: float) -> int:
    """Return the delay until a reset that suits a lease, in whole seconds.

    Two delays of a quarter each fit into the part of the lease that follows `SERVING`.
    `Driver.timeout_for` converts the delay to the timeout to request.
    """
    return max(1, int(lease / 4))


def longest_timeout(lease: float) -> float:
    """Return the longest delay with which the device can be fed until the release starts."""
    return (lease * (1 - SERVING) - RESET_DELAY) / 2


def required_lease(delay: int) -> int:
    """Return the shortest `lease`, in milliseconds, for a reset that takes `delay` seconds.

    This is the inverse of `longest_timeout`, rounded up to a multiple of 1000: a delay of 6 s needs
    18.75 s, which gives 19000.
    """
    return math.ceil((2 * delay + RESET_DELAY) / (1 - SERVING)) * 1000


def too_coarse(path: str, timeout: int, lease: float) -> str | None:
    """Return why a lease is too short for a delay of `timeout` seconds, or None if it is not."""
    if timeout <= longest_timeout(lease):
        return None
    return (
        f"{path} may take {timeout} s to reset the host, which requires a lease of at least"
        f" {required_lease(timeout)}"
    )


class UnusableDevice(Exception):
    """The watchdog device cannot be used; the message starts with the path at fault."""


class Inspection(NamedTuple):
    """What is known about a device without opening it.

    :ivar active: whether it is counting down.
    :ivar timeout: in seconds, like `shortest`, the least that the driver accepts (0 if unknown).
    :ivar identity: the driver's name for the device; `version` is 0 if the kernel reports none.
    """

    active: bool
    timeout: int
    shortest: int = 0
    identity: str = ""
    version: int = 0

    @property
    def driver(self) -> Driver:
        """The timing of the device's driver."""
        return driver_of(self.identity, self.version)

    @property
    def delay(self) -> int:
        """The most seconds from a keepalive to the reset, with the shortest timeout."""
        # The kernel may report a minimum, and flip knows one for each driver.
        shortest_timeout = max(self.shortest, self.driver.shortest)
        return self.driver.countdowns * shortest_timeout

    def shortfall(self, path: str, lease: float) -> str | None:
        """Return why the reset may come after the end of a lease, or None if it cannot."""
        name = self.identity if self.identity in BY_IDENTITY else "unknown driver"
        return too_coarse(f"{path} ({name})", self.delay, lease)

    def objection(self, path: str, lease: float, *, inherited: bool) -> str | None:
        """Return why a node must not own anything under a lease, or None if it may.

        :param inherited: whether an earlier version, which took every driver as punctual, ran with
            this device and lease. Its verdict then stands, so that an upgrade causes no outage.
        """
        if inherited and self.shortest <= longest_timeout(lease):
            return None
        return self.shortfall(path, lease)


class Arming(NamedTuple):
    """The record that this node has armed a device since the host started.

    :ivar points: the fenced data points that may be active.
    """

    path: str
    points: frozenset[Point]


class DeviceState(NamedTuple):
    """The state of the watchdog device, which the guard reports whenever it changes.

    :ivar timeout: the seconds that the driver has reported, or 0.
    :ivar wanted: the request (`wanted_timeout`) that this timeout answers, or 0.
    :ivar problem: why the device cannot be used, or None.
    """

    armed: bool = False
    timeout: int = 0
    wanted: int = 0
    problem: str | None = None


class WatchdogDevice(Protocol):
    """One process's access to the host's watchdog devices, and to its node's `Arming`.

    All methods but `close` and `recorded` may raise `UnusableDevice`.
    """

    def inspect(self, path: str) -> Inspection:
        """Check, without opening it, that a device may be opened and can be disarmed again."""

    def open(self, path: str) -> None:
        """Open a device, which arms it."""

    def set_timeout(self, seconds: int) -> int:
        """Request a timeout, and return the one that the driver reports."""

    def feed(self) -> None:
        """Send a keepalive."""

    def close(self, *, disarm: bool) -> None:
        """Close the device. Unless it is disarmed, this is a keepalive."""

    def recorded(self) -> Arming | None:
        """Return the record, or None if there is none or it cannot be read."""

    def record(self, arming: Arming | None) -> None:
        """Replace or remove the record, which outlives this process but not the host's uptime."""


def evident_problems(
    path: str,
    leases: Mapping[str, float],
    inspect: Callable[[str], Inspection],
    ours: Callable[[], bool],
) -> dict[str, str]:
    """Return why a device cannot protect each system, as far as is known without opening it.

    It is not known here which leases are inherited, so each is given the benefit of the doubt.
    `short_leases` returns those that would otherwise be refused.

    :param leases: by system.
    :param ours: returns whether this node has armed the device.
    """
    was_ours = ours()  # before and after, because the node may be arming or disarming it
    try:
        inspection = inspect(path)
    except UnusableDevice as error:
        return dict.fromkeys(leases, str(error))
    if inspection.active and not was_ours and not ours():
        return dict.fromkeys(leases, f"{path} {IN_USE}")
    return {
        name: reason
        for name, lease in leases.items()
        if (reason := inspection.objection(path, lease, inherited=True))
    }


def short_leases(
    path: str, leases: Mapping[str, float], inspect: Callable[[str], Inspection]
) -> dict[str, str]:
    """Return the `Inspection.shortfall` of each system that has one; none without a device."""
    try:
        inspection = inspect(path)
    except UnusableDevice:
        return {}
    return {
        name: reason
        for name, lease in leases.items()
        if (reason := inspection.shortfall(path, lease))
    }
