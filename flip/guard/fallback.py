"""Forced releases that the daemon runs itself when no guard can run them in time.

When a deadline passes, the guard (the lease watchdog process) may be dead, still starting or
starved of CPU. A daemon that notices this is running, so it can run `down`; `RemoteGuard` decides
when. It takes the lock like any guard (`LockWaiter`), so it waits until the previous guard has died
and that guard's hooks have exited. As the holder of the lock, it also tends the watchdog device, so
that the loss of a guard alone resets no host.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.points import Point
from flip.base.timers import Timers
from flip.guard.fencing import Fencing, log_note
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.running import KILLING, SLACK, extended, grace
from flip.guard.takeover import POLL, LockWaiter, TakeoverLock
from flip.process.programs.call import HookCall, HookResult, pause
from flip.process.programs.runner import Runner

UNRESPONSIVE = "the lease watchdog is not running or does not respond, so the daemon runs the hook"
TENDING = 0.05  # seconds between looks at the watchdog device
BATCH = 8  # hooks started per event-loop iteration


class _Failures(NamedTuple):
    """The consecutive failures of a data point's `down`, and the time of the next attempt."""

    attempts: int = 0
    retry_at: float = -math.inf


class FallbackGuard:
    """Runs `down` hooks in the daemon in place of the guard.

    :param longest: the longest hook timeout of all exclusive systems, in seconds.
    :param report: called at each stage of a release.
    """

    def __init__(
        self,
        clock: IReactorTime,
        runner: Runner,
        lock: TakeoverLock,
        longest: float,
        report: Callable[[ForcedRelease], None],
        fencing: Fencing | None = None,
    ) -> None:
        self._fencing = fencing
        self._standing_in = False  # whether it tends the watchdog device in place of a guard
        self._clock = clock
        self._runner = runner
        self._report = report
        self._lock = LockWaiter(lock)
        self.switch(longest)
        self._waiting: dict[Point, HookCall] = {}
        self._running: dict[Point, Deferred[HookResult]] = {}
        self._killing: set[Point] = set()  # the data points whose latest `down` kills its units
        self._failures: dict[Point, _Failures] = {}
        self._timers = Timers(clock)

    def switch(self, longest: float) -> None:
        """Set the longest hook timeout, in seconds."""
        self._lock.longest = longest

    def force_release(self, downs: Mapping[Point, HookCall]) -> None:
        """Release data points, except those whose `down` is running or in backoff.

        A failed `down` is not retried here: the caller repeats this call until the release ends.
        The first one that kills units waits for nothing, and replaces a running one.
        """
        now = self._clock.seconds()
        for point, down in downs.items():
            if not down.kills:
                self._killing.discard(point)
            elif point not in self._killing:
                self._make_way_for_kill(point)
            retry_at = self._failures.get(point, _Failures()).retry_at
            if point not in self._running and retry_at <= now:
                self._waiting[point] = down
        if self._waiting and not self._timers.pending(self._start_waiting):
            self._start_waiting()

    def _make_way_for_kill(self, point: Point) -> None:
        """End a data point's running `down` without a report, and its backoff."""
        log_note(KILLING.format(*point))
        self._killing.add(point)
        self._failures.pop(point, None)
        replaced = self._running.pop(point, None)
        if replaced is not None:
            replaced.cancel()  # systemd continues its job

    def drop_queued(self) -> None:
        """Leave the work to a guard again: drop queued releases and backoffs, and end `stand_in`.

        Hooks that are running continue.
        """
        self._waiting.clear()
        self._failures.clear()
        self._killing.clear()
        self._standing_in = False
        self._unlock_if_idle()

    def stand_in(self) -> None:
        """Tend the watchdog device, if it is armed, until `drop_queued` is called."""
        if not self._standing_in and self._fencing is not None and self._fencing.armed:
            self._standing_in = True
            self._tend()

    def _tend(self) -> None:
        """Feed or disarm an armed watchdog device, and repeat that until the lock is given up."""
        if self._fencing is None or not self._fencing.armed:
            self._standing_in = False
        else:
            if self._standing_in:
                self._lock.take(self._clock.seconds(), note=lambda text: None)
            if self._lock.held:  # also for a release, because no guard can feed the device then
                self._fencing.keeper.act(locked=True)
            self._timers.start(TENDING, self._tend)
        self._unlock_if_idle()

    def _start_waiting(self) -> None:
        now = self._clock.seconds()
        if self._waiting and self._lock.take(now, note=lambda text: None):
            for point in self._killing:
                self._lock.cut_short(point, now)
            unblocked = [
                point for point in self._waiting if self._lock.blocked_until(point, now) is None
            ]
            for point in unblocked[:BATCH]:
                self._start(point, self._waiting.pop(point))
        if self._waiting:
            self._timers.start(POLL, self._start_waiting)
        else:
            self._unlock_if_idle()

    def _unlock_if_idle(self) -> None:
        """Give up the lock unless a release waits or runs, or `stand_in` is in effect."""
        if self._waiting:
            return
        self._timers.cancel(self._start_waiting)
        if not (self._running or self._standing_in):
            self._timers.clear()  # this ends the repetition of `_tend`
            if self._fencing is not None:
                self._fencing.keeper.hand_over()  # closes the device, without disarming it
            self._lock.give_up()

    def _start(self, point: Point, down: HookCall) -> None:
        now = self._clock.seconds()
        failures = self._failures.get(point, _Failures()).attempts
        timeout = extended(down.timeout, failures)  # doubled after each failure
        if self._fencing is not None and self._fencing.armed:
            self._timers.ensure(0, self._tend)
        self._lock.extend(point, now + timeout + SLACK)  # the next holder waits for this hook
        # SIGKILL must be sent by `timeout`, but the runner sends SIGTERM first, and then waits for
        # a grace period.
        call = down._replace(timeout=timeout - grace(timeout))
        done = self._runner.run(call)
        self._running[point] = done
        self._report(ForcedRelease(point, ReleaseStage.BEGAN, UNRESPONSIVE))
        done.addCallbacks(self._ended, self._failed, callbackArgs=(point,), errbackArgs=(point,))

    def _ended(self, result: HookResult, point: Point) -> None:
        self._failures.pop(point, None)
        self._finish(point, ForcedRelease(point, ReleaseStage.ENDED, "", result.duration))

    def _failed(self, failure: Failure, point: Point) -> None:
        if point not in self._running:
            return  # see `_make_way_for_kill`
        failures = self._failures.get(point, _Failures()).attempts + 1
        self._failures[point] = _Failures(failures, self._clock.seconds() + pause(failures))
        self._finish(point, ForcedRelease(point, ReleaseStage.FAILED, failure.getErrorMessage()))

    def _finish(self, point: Point, step: ForcedRelease) -> None:
        del self._running[point]
        self._lock.ended(point)
        self._report(step)  # before unlocking, because a guard may have the same order queued
        self._tend()  # disarms the device after the last release, and unlocks
