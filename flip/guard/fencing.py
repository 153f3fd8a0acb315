"""The daemon's knowledge of the watchdog device: its settings, its state, and the leases.

`RemoteGuard` owns a `Fencing`. It passes in the configuration and the guard's reports, and callers
ask which fenced systems the device cannot protect.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple

from flip.base.log import Logger
from flip.base.observers import call_each
from flip.base.points import Point
from flip.guard.device_keeper import DeviceKeeper
from flip.guard.fence import (
    IN_USE,
    LEFTOVER,
    DeviceState,
    Inspection,
    UnusableDevice,
    WatchdogDevice,
    wanted_timeout,
)
from flip.guard.notes import CRITICAL, INFO, without_severity

_log = Logger()


def log_note(note: str) -> None:
    """Log a note of a guard, or of the daemon in its place."""
    text = without_severity(note)
    prefix = note.removesuffix(text)
    log = {CRITICAL: _log.critical, INFO: _log.info}.get(prefix, _log.warn)
    log("lease watchdog: {text}", text=text)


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
    :ivar wanted: the delay from a keepalive to the reset to aim at, in seconds; 0 if nothing has
        ever been fenced. For a device that was left armed, it starts as that device's timeout.
    :ivar state: as last reported by a guard or, for a new path, as far as `switch` can tell.
    :ivar is_inherited: returns whether an earlier version ran with a `watchdog_device` and a lease;
        such a lease may be shorter. `flip.reconciler.supervision.fence_supervisor` sets this
        function.
    """

    def __init__(self, clock: Callable[[], float], access: DeviceAccess) -> None:
        self.keeper = DeviceKeeper(clock, access.device, note=log_note)
        self.path: str | None = None
        self.state = DeviceState()
        self._device, self._locate = access
        self._leases: Mapping[str, float] = {}
        self.wanted = 0
        self.is_inherited: Callable[[str | None, float], bool] = lambda configured, lease: False
        self._configured: str | None = None
        # By path: the configured device, and any that is armed.
        self._inspections: dict[str, Inspection] = {}
        self._observers: list[Callable[[], None]] = []
        arming = self._device.recorded()
        if arming is not None:
            self._want_delay(self._present_timeout(arming.path))
            self.keeper.extend(dict.fromkeys(arming.points, LEFTOVER))
            _log.critical(
                "the previous run left {path} armed: this host is reset unless its fenced data"
                " points are released within seconds",
                path=arming.path,
            )

    @property
    def armed(self) -> bool:
        """True if any process of this node has armed the device, and none has disarmed it."""
        return bool(self.wanted) and self._device.recorded() is not None

    @property
    def timeout(self) -> int:
        """The device's timeout in seconds, but at most `wanted`, which is also used until known."""
        return min(self.state.timeout or self.wanted, self.wanted)

    @property
    def leftovers(self) -> list[Point]:
        """The data points for which an earlier run has left the device armed."""
        return sorted(point for point, end in self.keeper.ends.items() if end == LEFTOVER)

    def switch(self, configured: str | None, leases: Mapping[str, float]) -> None:
        """Apply a configuration: `watchdog_device`, and the lease of each fenced system."""
        former_path = self.path
        self._leases = leases
        self._configured = configured
        self.path = self._locate(configured) if leases else None
        if leases:
            self._want_delay(wanted_timeout(min(leases.values())))
        if self.path is not None and self.path != former_path and not self.armed:
            self.state = DeviceState(problem=self._evident_problem(self.path))
        self._inspect_drivers()

    def reported(self, state: DeviceState) -> None:
        """Handle a guard's report."""
        if state.armed != self.state.armed:
            text = f"armed with a timeout of {state.timeout} s" if state.armed else "disarmed"
            _log.info("the watchdog device is {text}", text=text)
        self.state = state
        self._inspect_drivers()
        call_each(self._observers)

    def on_change(self, observer: Callable[[], None]) -> None:
        """Call `observer` when the result of `problems` may have changed through a report."""
        self._observers.append(observer)

    def problems(self) -> dict[str, str]:
        """Return the fenced systems that the device cannot protect, each with the reason."""
        return {
            system: problem
            for system, lease in self._leases.items()
            if (problem := self.foresee(self._configured, lease))
        }

    def shortfalls(self) -> dict[str, str]:
        """Return the systems that this node may own although a reset can be late, with reasons."""
        excluded = self.problems()
        reasons = {}
        for path, inspection in self._inspections.items():
            for system, lease in self._leases.items():
                if system not in excluded and (reason := inspection.shortfall(path, lease)):
                    reasons[system] = reason
        return reasons

    def foresee(self, configured: str | None, lease: float) -> str | None:
        """Return why the device in use cannot protect a lease of this length, or None.

        :param configured: the setting `watchdog_device`. Nothing is known against a device that is
            not in use.
        """
        path = self._locate(configured)
        if path != self.path:
            return None
        if self.state.problem:
            return self.state.problem
        if path not in self._inspections:
            return None  # nothing is known about its driver
        inherited = self.is_inherited(configured, lease)
        return self._inspections[path].objection(path, lease, inherited=inherited)

    def _inspect_drivers(self) -> None:
        """Inspect the devices in use, whose driver may have been loaded or replaced."""
        if self.path is None:
            return
        arming = self._device.recorded()
        paths = {self.path} if arming is None else {self.path, arming.path}
        self._inspections = {
            path: inspection for path, inspection in self._inspections.items() if path in paths
        }
        for path in sorted(paths):
            with suppress(UnusableDevice):  # a guard reports that
                self._inspections[path] = self._with_real_minimum(self._device.inspect(path))

    def _with_real_minimum(self, inspection: Inspection) -> Inspection:
        """Add a minimum that the driver does not publish, if it has rounded a request up.

        If a guard has requested 1 s and got 5 s, for example, the shortest timeout is 5 s.
        """
        request = inspection.driver.timeout_for(self.state.wanted)
        was_rounded_up = 0 < request < self.state.timeout  # 0: no guard has set a timeout yet
        if was_rounded_up and self.state.timeout == inspection.timeout:  # it still has that timeout
            return inspection._replace(shortest=inspection.timeout)
        return inspection

    def _want_delay(self, delay: int) -> None:
        self.wanted = delay
        # Without a path, this keeper never arms the device, but only takes it over from a guard.
        self.keeper.use(path=None, timeout=delay)

    def _present_timeout(self, path: str) -> int:
        """Return a device's timeout in seconds, but at least 1, because 0 means "never fenced"."""
        try:
            return max(1, self._device.inspect(path).timeout)
        except UnusableDevice:
            return 1

    def _evident_problem(self, path: str) -> str | None:
        """Return what is evidently wrong with a device, before a guard has tried it."""
        try:
            return f"{path} {IN_USE}" if self._device.inspect(path).active else None
        except UnusableDevice as error:
            return str(error)
