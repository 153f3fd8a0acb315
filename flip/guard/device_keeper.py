"""The use of the watchdog device, free of I/O so that the simulator can share it.

An armed device resets the host unless it is fed with a keepalive within its timeout. The driver's
delay until that reset is one or two timeouts (`flip.guard.drivers`). A data point counts as active
from the start of `alive` until `down` succeeds. The *arming record* is a file that tells the next
process that this node has armed the device, and for which data points.

The rule (E12 in docs/internals/leases.md) is that a keepalive is sent only if the reset that it
allows still precedes the end of every lease under which something may be active here. With nothing
active, the device is disarmed. Opening the device and setting its timeout count as keepalives.
Linux also sends one when the device is closed without being disarmed, as when its holder dies, so
each allows twice the driver's delay.

An inherited lease (see `flip.guard.fence`) may be too short for this, and the rule would then reset
a healthy host. Keepalives then continue until the release is due, and the device is closed while
one delay still fits. No flag marks such a lease: `_last_keepalive` takes the later of both limits.

For example, a lease runs from 0 to 24 s, with its release due at 8 s. A TCO timer gets a timeout of
3 s, so its delay is 6 s. If the lease is not renewed and `down` hangs:

    11.5 s  the last keepalive: 24 - 0.5 (`RESET_DELAY`) - 2 * 6
    14 s    the device is closed, 0.5 s before a timeout has passed; Linux sends a keepalive
    20 s    the device expires, and the host has stopped by 20.5 s
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from enum import Enum, auto

from flip.base.abbreviation import few
from flip.base.points import Point
from flip.guard.drivers import PUNCTUAL
from flip.guard.fence import (
    IN_USE,
    KEEPALIVES,
    LEFTOVER,
    RESET_DELAY,
    Arming,
    DeviceState,
    Inspection,
    UnusableDevice,
    WatchdogDevice,
)
from flip.guard.notes import CRITICAL

INSPECTION = 2.0  # seconds between inspections of a device that is not armed
RETRY = 0.05  # seconds between attempts to open a device that this node has left armed


class _State(Enum):
    """The state of the device, as far as this process knows; see `DeviceKeeper`."""

    DISARMED = auto()
    OPEN = auto()
    LEFT_ARMED = auto()


class DeviceKeeper:
    """Arms, feeds and disarms the watchdog device in one process.

    Only the holder of the takeover lock opens the device, because no other process knows what is
    active. A process that has it open may keep using it: no `alive` can start elsewhere meanwhile.
    (That lock lets only one of a node's guards, or the daemon in their place, run hooks.)

    The device is in one of three states:

    - Disarmed: there is no record. The device is inspected every `INSPECTION` seconds. A new path
      or timeout is tried once, by arming and disarming it, to learn what the driver makes of it.
    - Open: this process has armed it, and the record exists.
    - Left armed: the record exists, but this process does not have the device open. It opens the
      device if the rule allows a keepalive. Otherwise the host is reset, unless the releases end.

    Every active data point is in `ends`. The owner calls `act` after each event, and at `due`.

    :param device: None if no system will ever be fenced.
    :param note: logs a line without blocking; it announces a reset when the keepalives end.
    :ivar ends: when the lease of each fenced data point ends, in seconds on the node's clock.
    :ivar keep_open: whether to hold the device until the reset, so that no other program feeds it.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        device: WatchdogDevice | None,
        report: Callable[[DeviceState], None] = lambda state: None,
        note: Callable[[str], None] = lambda note: None,
    ) -> None:
        self.ends: dict[Point, float] = {}
        self.keep_open = False
        self._clock = clock
        self._optional_device = device
        self._report = report
        self._note = note
        self._reset_announced = False
        # The settings.
        self._path: str | None = None  # the configured device
        self._wanted_delay = 0  # the delay to aim at (`wanted_timeout`); 0 until a system is fenced
        # The data points.
        self._deadlines: dict[Point, float] = {}  # when the release of each is due
        self._active: set[Point] = set()  # from the start of `alive` until `down` succeeds
        # The record and the device.
        self._recorded: Arming | None = None  # the record as last read or written, if any
        self._open = False
        self._record_was_read = False  # at least once
        self._record_is_current = False  # it was read since this process took the lock
        self._timeout = 0  # in seconds, as the driver reports it
        self._driver = PUNCTUAL  # of the device that was last inspected
        # The path and the wanted delay for which `_timeout` was last set.
        self._timeout_set_for: tuple[str, int] | None = None
        self._fed_at = -math.inf
        self._next_attempt = -math.inf  # the earliest time to inspect, open or retry the device
        # For `report`.
        self._problem: str | None = None  # the last error, until a keepalive succeeds
        self._reported: DeviceState | None = None

    @property
    def _device(self) -> WatchdogDevice:
        assert self._optional_device is not None
        return self._optional_device

    @property
    def _state(self) -> _State:
        if self._open:
            return _State.OPEN
        return _State.DISARMED if self._recorded is None else _State.LEFT_ARMED

    @property
    def holds_device(self) -> bool:
        """True while this process has the device open."""
        return self._open

    @property
    def needs_lock(self) -> bool:
        """True if the record must be read, or the device opened, which requires the lock."""
        if not self._wanted_delay or self._open:
            return False
        if not self._record_was_read:
            return True  # an earlier process may have left the device armed
        if self._state is _State.LEFT_ARMED:  # it is opened as soon as that is safe
            return self._may_feed(self._timeout, self._active)
        if self._path is None or self._has_timeout_for(self._path):
            return False
        return self._clock() >= self._next_attempt  # new settings are to be tried

    def _has_timeout_for(self, path: str) -> bool:
        """Return whether the timeout was last set on this device, for the present wanted delay."""
        return self._timeout_set_for == (path, self._wanted_delay)

    def use(self, path: str | None, timeout: int) -> None:
        """Set the device for the next arming, or None.

        :param timeout: the delay to aim at, in seconds. The driver's timeout is derived from it.
        """
        if (path, timeout) != (self._path, self._wanted_delay):
            self._path = path
            self._wanted_delay = timeout
            self._next_attempt = -math.inf

    def retire(self) -> None:
        """Stop inspecting and trying the device, because nothing more will be acquired."""
        self._path = None

    def extend(self, ends: Mapping[Point, float]) -> None:
        """Note the ends of leases. A data point is fenced from its first one until `forget`."""
        for point, end in ends.items():
            self.ends[point] = max(end, self.ends.get(point, end))

    def serve_until(self, deadlines: Iterable[tuple[Point, float]]) -> None:
        """Note when releases are due. Data points that are not fenced are ignored."""
        for point, deadline in deadlines:
            if point in self.ends:
                self._deadlines[point] = max(deadline, self._deadlines.get(point, deadline))

    def forget(self, points: Iterable[Point]) -> None:
        """Drop the leases of data points, which the caller knows to be no longer active."""
        for point in points:
            self.ends.pop(point, None)
            self._deadlines.pop(point, None)
            self._deactivate(point)

    def released(self, point: Point) -> None:
        """Note that `down` has succeeded, and disarm the device if nothing else is active."""
        self._deactivate(point)
        if self._open and not self._active:
            self._disarm()

    def admit(self, point: Point) -> str | None:
        """Arm the device for an `alive`; return why that must not start, or None if it may.

        The caller must hold the takeover lock.
        """
        if point not in self.ends:
            return None  # it is not fenced
        points = frozenset((*self._active, point))
        try:
            if not self._open:
                self._open_device(points)
            arming = self._recorded if self._open else None  # None if the rule forbade opening
            if arming is None or not self._may_feed(self._timeout, points):
                return "the watchdog device would not reset this host before a lease ends"
            self._feed()
            self._record(Arming(arming.path, points))
        except UnusableDevice as error:
            self._failed(error)
            return f"the watchdog device is not armed: {error}"
        self._active.add(point)
        return None

    def act(self, *, locked: bool) -> None:
        """Do what is due, given whether this process holds the takeover lock."""
        if not self._wanted_delay:
            return
        if locked and not self._record_is_current and not self._open:
            self._read_record()
        try:
            if not self._open and self._clock() >= self._next_attempt:
                self._open_or_inspect(locked=locked)
            if self._open:
                self._tend()
        except UnusableDevice as error:
            self._failed(error)
        if self._open and not self._active:  # this also ends a trial
            self._disarm()
        self._report_changes()
        self._announce_reset()

    def _announce_reset(self) -> None:
        """Log that the rule has ended the keepalives, or that the reset is called off.

        `due` wakes this process for the first keepalive that it must omit, so most of a timeout is
        left. journald writes a critical line to the disk at once.
        """
        overdue = [
            point
            for point in self._active
            # The daemon announces the leftovers when it starts.
            if self.ends[point] != LEFTOVER and not self._may_feed(self._timeout, (point,))
        ]
        if overdue and not self._reset_announced:
            self._reset_announced = True
            names = few([f"{system}/{datum}" for system, datum in sorted(overdue)])
            text = (
                "the watchdog device will reset this host within seconds, unless the release of"
                f" {names} ends first: the lease was not renewed"
            )
            self._note(CRITICAL + text)
        elif self._reset_announced and not overdue and self._state is not _State.LEFT_ARMED:
            self._reset_announced = False
            self._note("the reset of this host is called off")

    def _report_changes(self) -> None:
        wanted_delay = 0
        if self._timeout_set_for is not None:
            _, wanted_delay = self._timeout_set_for
        is_armed = self._recorded is not None
        state = DeviceState(is_armed, self._timeout, wanted_delay, self._problem)
        if self._record_was_read and state != self._reported:  # until then, `is_armed` is a guess
            self._reported = state
            self._report(state)

    def due(self, *, locked: bool) -> float | None:
        """Return when `act` must be called next, or None if only an event can create work."""
        if self._open:
            if self._may_feed(self._timeout, self._active):
                return max(self._fed_at + self._timeout / KEEPALIVES, self._next_attempt)
            return self._closing_time()
        if self.needs_lock:
            return self._next_attempt if locked else None
        is_inspecting = self._path is not None and self._state is _State.DISARMED
        return self._next_attempt if is_inspecting else None

    def unlocked(self) -> None:
        """Note that the takeover lock was given up, so that others may change the record."""
        self._record_is_current = False

    def hand_over(self) -> None:
        """Leave the device, as it is, to the next holder of the lock.

        This process then counts it as disarmed, until it takes the lock and reads the record again.
        """
        if self._open:
            self._close()
        self._active.clear()
        self._reset_announced = False
        self._recorded = None
        self._record_was_read = True  # so that this process does not ask for the lock to read it
        self._record_is_current = False

    def _deactivate(self, point: Point) -> None:
        if point in self._active:
            self._active.remove(point)
            self._next_attempt = -math.inf  # the rule may now allow opening the device

    def _may_feed(self, timeout: float, points: Iterable[Point]) -> bool:
        """Return whether a keepalive may be sent now: the rule of this module."""
        now = self._clock()
        return all(now <= self._last_keepalive(timeout, point) for point in points)

    def _last_keepalive(self, timeout: float, point: Point) -> float:
        """Return the latest time at which a data point's lease allows a keepalive."""
        latest_expiry = self.ends[point] - RESET_DELAY  # of the device
        # One delay for this keepalive, and one for the keepalive that closing the device sends.
        by_rule = latest_expiry - 2 * self._driver.countdowns * timeout
        # For an inherited lease: feed until the release is due, while one delay still fits. No
        # driver's delay exceeds two timeouts. Under a lease that is long enough for its driver,
        # `by_rule` is not before the release, so this changes nothing.
        by_exception = min(self._deadlines.get(point, -math.inf), latest_expiry - 2 * timeout)
        return max(by_rule, by_exception)

    def _closing_time(self) -> float | None:
        """Return when to close a device that may no longer be fed, or None to keep it open.

        Closing sends a last keepalive, which gives the release one more delay. It happens shortly
        before the device would expire, unless the reset would then follow the end of a lease. A
        device that stays open gets no further keepalive, and resets the host.
        """
        end = min(self.ends[point] for point in self._active)
        latest_close = end - RESET_DELAY - self._driver.countdowns * self._timeout
        if self.keep_open or self._clock() > latest_close:
            return None
        first_expiry = self._fed_at + self._timeout
        margin = self._timeout / KEEPALIVES  # in case this process wakes up late
        return min(first_expiry, latest_close) - margin

    @property
    def _timeout_to_request(self) -> int:
        return self._driver.timeout_for(self._wanted_delay)

    def _read_record(self) -> None:
        """Read whether an earlier process has armed the device, and adopt its active points."""
        self._recorded = self._device.recorded()
        self._record_was_read = True
        self._record_is_current = True
        if self._recorded is not None:
            # The daemon sends an end for each recorded data point that it has not yet released.
            self._active |= self._recorded.points & self.ends.keys()
            self._next_attempt = -math.inf

    def _open_or_inspect(self, *, locked: bool) -> None:
        """Take over a device that this node has armed, try out a new one, or inspect it."""
        if self.needs_lock:  # with the lock, `act` has read the record, so opening is what is left
            if locked:
                self._open_device(self._active)
        elif self._state is _State.DISARMED and self._path is not None:
            self._next_attempt = self._clock() + INSPECTION
            self._inspect(self._path)

    def _inspect(self, path: str) -> Inspection:
        inspection = self._device.inspect(path)
        if inspection.active and self._recorded is None:
            raise UnusableDevice(f"{path} {IN_USE}")
        self._driver = inspection.driver
        return inspection

    def _open_device(self, points: Iterable[Point]) -> None:
        """Open and feed the device; it stays closed if the rule forbids that for `points`."""
        path = self._path if self._recorded is None else self._recorded.path
        if path is None:
            raise UnusableDevice("no system is fenced any more")
        inspection = self._inspect(path)
        if inspection.active:  # it is counting down, and keeps the timeout that it has
            self._timeout = inspection.timeout
            expected_timeout = inspection.timeout
        else:
            expected_timeout = self._timeout_to_request
        if not self._may_feed(expected_timeout, points):
            self._next_attempt = self._clock() + RETRY
            return
        self._arm(path, inspection)

    def _arm(self, path: str, inspection: Inspection) -> None:
        """Write the record, open the device, set its timeout if it was disarmed, and feed it."""
        if self._recorded is None:  # first, so that a successor never finds it armed without one
            self._record(Arming(path, frozenset(self._active)))
        try:
            self._device.open(path)
        except UnusableDevice:
            if not inspection.active:  # it is still disarmed
                self._erase_record()
            raise
        self._open = True
        self._timeout = inspection.timeout
        self._next_attempt = -math.inf
        if not inspection.active:
            self._set_timeout(path)
        self._feed()

    def _tend(self) -> None:
        """Feed the open device when that is due and allowed, or else close it in time."""
        assert self._recorded is not None
        path = self._recorded.path
        now = self._clock()
        if not self._active:
            return
        if not self._may_feed(self._timeout, self._active):
            closing = self._closing_time()
            if closing is not None and now >= closing:
                self._close()
            return
        # New settings apply at once only if they do not raise the timeout. A longer one waits for
        # the next arming, because the driver may round it up beyond what the leases allow.
        is_not_longer = self._timeout_to_request <= self._timeout
        if is_not_longer and not self._has_timeout_for(path):
            self._set_timeout(path)
            self._feed()
        elif now >= self._fed_at + self._timeout / KEEPALIVES:
            self._feed()
        with suppress(UnusableDevice):  # a record that lists too much is safe
            self._record(Arming(path, frozenset(self._active)))

    def _set_timeout(self, path: str) -> None:
        self._timeout_set_for = path, self._wanted_delay
        self._timeout = self._device.set_timeout(self._timeout_to_request)

    def _feed(self) -> None:
        now = self._clock()
        self._device.feed()
        self._fed_at = now
        self._problem = None

    def _close(self) -> None:
        self._open = False
        self._device.close(disarm=False)

    def _disarm(self) -> None:
        self._open = False
        self._next_attempt = self._clock() + INSPECTION
        self._device.close(disarm=True)
        self._erase_record()

    def _record(self, arming: Arming) -> None:
        if arming != self._recorded:
            self._device.record(arming)
            self._recorded = arming

    def _erase_record(self) -> None:
        self._recorded = None
        with suppress(UnusableDevice):
            self._device.record(None)

    def _failed(self, error: UnusableDevice) -> None:
        """Schedule the next attempt after an error, and keep the error for the next report."""
        state = self._state
        if state is _State.LEFT_ARMED:  # no problem yet: a predecessor may be about to close it
            self._next_attempt = self._clock() + RETRY
        elif state is _State.OPEN:
            self._next_attempt = self._clock() + RETRY
            self._problem = str(error)
        else:
            self._next_attempt = self._clock() + INSPECTION
            self._problem = str(error)
            self._timeout_set_for = None  # try the device again
