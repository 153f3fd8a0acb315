"""A simulated watchdog device, which behaves like that of Linux and resets its machine."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from flip.guard.drivers import SOFTDOG
from flip.guard.fence import IN_USE, Arming, Inspection, UnusableDevice
from flip.simulation.clock import Clock

DEVICE = "/dev/simulated-watchdog"
TIMEOUT = 60  # seconds; what the driver starts with
# The error text of each defect. A "coarse" device works, but refuses a shorter timeout.
DEFECTS = {
    "missing": "does not exist",
    "nowayout": "is nowayout",
    "busy": IN_USE,
    "coarse": "",
}


class Watchdog:
    """One machine's watchdog device.

    :param reset: is called when the device expires.
    :ivar defect: a key of `DEFECTS`, which has no effect until the device is disarmed; or None.
    :ivar identity: the driver's name for the device.
    :ivar countdowns: how often the timeout passes before the reset.
    :ivar hidden_shortest: a least timeout that the driver enforces but does not publish.
    :ivar expiry: the time of the reset on the machine's clock; None while the device is disarmed.
    :ivar holder: the handle that has the device open.
    :ivar arming: the record, in the node's state directory, that flip has armed the device.
    """

    def __init__(self, clock: Clock, reset: Callable[[], None]) -> None:
        self.defect: str | None = None
        self.expiry: float | None = None
        self.holder: WatchdogHandle | None = None
        self.arming: Arming | None = None
        self.timeout = TIMEOUT
        self.identity = SOFTDOG
        self.countdowns = 1
        self.hidden_shortest = 1
        self._clock = clock
        self._reset = reset

    @property
    def delay(self) -> int:
        """The seconds from a keepalive to the reset."""
        return self.countdowns * self.timeout

    @property
    def armed(self) -> bool:
        return self.expiry is not None

    @property
    def shortest(self) -> int:
        """The least timeout that the driver publishes, in seconds; see also `hidden_shortest`."""
        return TIMEOUT if self.defect == "coarse" and self.timeout == TIMEOUT else 1

    def feed(self) -> None:
        """Start the countdown, or start it again."""
        self.expiry = self._clock.seconds() + self.delay
        self._clock.after(self.delay, partial(self._expire, self.expiry))

    def lose_power(self) -> None:
        """Return to the state after a boot."""
        self.expiry = self.holder = self.arming = None
        self.timeout = TIMEOUT

    def _expire(self, expiry: float) -> bool:
        if expiry != self.expiry:
            return False  # fed or disarmed since this timer was set
        self._reset()
        return True


class WatchdogHandle:
    """One process's `flip.guard.fence.WatchdogDevice`.

    :param at_end: the callbacks for the end of the process, which closes the device.
    """

    def __init__(self, device: Watchdog, at_end: list[Callable[[], object]] | None = None) -> None:
        self._device = device
        if at_end is not None:
            at_end.append(partial(self.close, disarm=False))

    def inspect(self, path: str) -> Inspection:
        device = self._device
        if device.defect in ("missing", "nowayout") and not device.armed:
            raise UnusableDevice(f"{path} {DEFECTS[device.defect or '']}")
        active = device.armed or device.defect == "busy"
        return Inspection(active, device.timeout, device.shortest, device.identity)

    def open(self, path: str) -> None:
        device = self._device
        if device.holder is not None or (device.defect == "busy" and not device.armed):
            raise UnusableDevice(f"{path} {IN_USE}")
        device.holder = self
        device.feed()

    def set_timeout(self, seconds: int) -> int:
        self._device.timeout = max(seconds, self._device.shortest, self._device.hidden_shortest)
        self.feed()
        return self._device.timeout

    def feed(self) -> None:
        assert self._device.holder is self
        self._device.feed()

    def close(self, *, disarm: bool) -> None:
        device = self._device
        if device.holder is self:
            device.holder = device.expiry = None
            if not disarm:  # as in Linux, a plain close counts as a last keepalive
                device.feed()

    def recorded(self) -> Arming | None:
        return self._device.arming

    def record(self, arming: Arming | None) -> None:
        self._device.arming = arming
