"""The daemon's knowledge of the watchdog device: its settings, its state, and the leases."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from flip.guard.device_keeper import DeviceKeeper
from flip.guard.fence import (
    IN_USE,
    LEFTOVER,
    DeviceState,
    Point,
    UnusableDevice,
    WatchdogDevice,
    too_coarse,
    wanted_timeout,
)
from flip.log import Logger
from flip.observers import call_each

_log = Logger()


class DeviceAccess(NamedTuple):
    """A process's access to the watchdog device.

    :ivar locate: returns the device's path, given the setting `watchdog_device`.
    """

    device: WatchdogDevice
    locate: Callable[[str | None], str]


class Fencing:
    """The fenced systems of a node, which a guard protects with the watchdog device.

    An earlier run may have left the device armed. Its leases have no known end, so nothing feeds
    the device until those data points are released.

    :ivar keeper: has all leases, and feeds the device while no guard does.
    :ivar path: the device; None while no system of this node is fenced.
    :ivar wanted: the timeout to request, in seconds; 0 if nothing has ever been fenced.
    :ivar state: as last reported by a guard.
    """

    def __init__(self, clock: Callable[[], float], access: DeviceAccess) -> None:
        self.keeper = DeviceKeeper(clock, access.device)
        self.path: str | None = None
        self.state = DeviceState()
        self._device, self._locate = access
        self._leases: Mapping[str, float] = {}
        self.wanted = 0
        self._observers: list[Callable[[], None]] = []
        if (left := self._device.recorded()) is not None:
            self._want(self._present_timeout(left.path))
            self.keeper.extend(dict.fromkeys(left.points, LEFTOVER))
            _log.warn(
                "the previous run left {path} armed: this host is reset unless its fenced data"
                " points are released within seconds",
                path=left.path,
            )

    @property
    def armed(self) -> bool:
        """True if any process of this node has armed the device, and none has disarmed it."""
        return bool(self.wanted) and self._device.recorded() is not None

    @property
    def timeout(self) -> int:
        """The device's timeout in seconds, or less."""
        return min(self.state.timeout or self.wanted, self.wanted)

    @property
    def leftovers(self) -> list[Point]:
        """The data points for which an earlier run has left the device armed."""
        return sorted(point for point, end in self.keeper.ends.items() if end == LEFTOVER)

    def switch(self, configured: str | None, leases: Mapping[str, float]) -> None:
        """Apply a configuration: `watchdog_device`, and the lease of each fenced system."""
        before, self._leases = self.path, leases
        self.path = self._locate(configured) if leases else None
        if leases:
            self._want(wanted_timeout(min(leases.values())))
        if self.path is not None and self.path != before and not self.armed:
            self.state = DeviceState(problem=self._inspect(self.path))

    def reported(self, state: DeviceState) -> None:
        """Handle a guard's report."""
        if state.armed != self.state.armed:
            text = f"armed with a timeout of {state.timeout} s" if state.armed else "disarmed"
            _log.info("the watchdog device is {text}", text=text)
        self.state = state
        call_each(self._observers)

    def on_change(self, observer: Callable[[], None]) -> None:
        """Call `observer` when the result of `problems` may have changed through a report."""
        self._observers.append(observer)

    def problems(self) -> dict[str, str]:
        """Return the fenced systems that the device cannot protect, each with the reason."""
        state, path = self.state, self.path or ""
        timeout = state.timeout if state.wanted == self.wanted else 0
        found = {
            system: state.problem or too_coarse(path, timeout, lease)
            for system, lease in self._leases.items()
        }
        return {system: problem for system, problem in found.items() if problem}

    def foresee(self, configured: str | None, lease: float) -> str | None:
        """Return what a guard's use of the device has revealed against a different lease."""
        state, path = self.state, self._locate(configured)
        if path != self.path:
            return None
        shortest = state.timeout if state.timeout > state.wanted > 0 else 0
        return state.problem or too_coarse(path, shortest, lease)

    def _want(self, timeout: int) -> None:
        self.wanted = timeout
        self.keeper.use(None, timeout)

    def _present_timeout(self, path: str) -> int:
        try:
            return max(1, self._device.inspect(path).timeout)
        except UnusableDevice:
            return 1

    def _inspect(self, path: str) -> str | None:
        """Return what is evidently wrong with a device, before a guard has tried it."""
        try:
            return f"{path} {IN_USE}" if self._device.inspect(path).active else None
        except UnusableDevice as error:
            return str(error)
