"""How late each watchdog driver of Linux resets its host.

The *driver's delay* is the time from the last keepalive to the reset: the timeout times
`Driver.countdowns`. A driver is recognized by the identity and the firmware version that sysfs
reports.
"""

from __future__ import annotations

from typing import NamedTuple


class Driver(NamedTuple):
    """The timing of a watchdog driver, which Linux does not report.

    :ivar countdowns: how often the timeout may pass between the last keepalive and the reset.
    :ivar shortest: the least timeout that is known to work, in seconds.
    """

    countdowns: int
    shortest: int

    def timeout_for(self, delay: int) -> int:
        """Return the timeout to request so that the reset follows after about `delay` seconds.

        For `TCO`, delays of 10, 4 and 2 s give timeouts of 5, 3 and 2 s, and so resets after 10, 6
        and at least 4 s. The caller must check that the result suits the lease.
        """
        timeout = max(self.shortest, delay // self.countdowns)
        # Never more than the delay itself, even if that is below `shortest`.
        return min(delay, timeout)


PUNCTUAL = Driver(countdowns=1, shortest=1)
# Intel's TCO timer resets the host at its second expiry, and needs at least four ticks of 0.6 s.
TCO = Driver(countdowns=2, shortest=3)

SOFTDOG = "Software Watchdog"
ITCO = "iTCO_wdt"
BY_IDENTITY = {
    SOFTDOG: PUNCTUAL,
    "i6300ESB timer": PUNCTUAL,  # it has two stages, but the driver gives each half of the timeout
    "SP5100 TCO timer": PUNCTUAL,
    ITCO: TCO,
    "wdat_wdt": TCO,  # the firmware chooses the hardware, which is often the TCO timer
}
BY_VERSION = {
    (ITCO, 1): Driver(countdowns=1, shortest=5),  # only here does the driver halve the timeout
    (ITCO, 3): Driver(countdowns=2, shortest=4),  # a tick lasts 1 s
}


def driver_of(identity: str, version: int) -> Driver:
    """Return the timing of a driver. An unknown one counts as the slowest, the TCO timer."""
    return BY_VERSION.get((identity, version)) or BY_IDENTITY.get(identity, TCO)
