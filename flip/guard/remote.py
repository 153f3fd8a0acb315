"""The daemon's side of the guard: sends orders, handles reports and covers for an absent guard.

The guard (lease watchdog) is a child process that runs the hooks of exclusive systems, and runs
`down` when a lease's deadline passes (E10 and E11 in docs/internals/leases.md). `RemoteGuard`
connects these parts:

- `GuardProcesses` starts the active guard, and a standby that replaces it if it stays silent.
- `ArmedDeadlines` and `OrderedHooks` record what has been sent, so that a new guard can be told.
- `FallbackGuard` runs `down` in the daemon itself. A lock lets only one process run hooks at a
  time.
- `_Monitor` notices that no guard responds, and decides when the standby and the fallback start.

A `GuardHandle` follows each order with a ping, whose response shows that the order was read. The
monitor runs only on demand, so `_Monitor.watch` must be called after a ping. Orders on which
nothing waits are sent without a ping, through `GuardHandle.link`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping
from typing import assert_never

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.observers import call_each
from flip.base.points import Point
from flip.base.timers import Timers
from flip.config import Config
from flip.errors import HookFailed
from flip.guard import messages
from flip.guard.deadlines import ArmedDeadlines
from flip.guard.fallback import FallbackGuard
from flip.guard.fence import KEEPALIVES, DeviceState
from flip.guard.fencing import DeviceAccess, Fencing, log_note
from flip.guard.handle import GuardHandle, GuardLink
from flip.guard.interface import PATIENCE, Deadline, ForcedRelease, GuardHealth, ReleaseStage
from flip.guard.messages import Ended, Kill, Note, Order, OutputLine, Report, Started
from flip.guard.ordered_hooks import OrderedHooks
from flip.guard.processes import GuardProcesses, ProcessCallbacks, WorkReport
from flip.guard.running import PASSED
from flip.guard.takeover import TakeoverLock
from flip.process.programs.call import HookCall, HookResult
from flip.process.programs.runner import Runner

STANDBY_AFTER = 5.0  # seconds without a response before a standby guard is started
ABSENCE = 10.0  # seconds without a responsive guard before other nodes should take over
CHECK_INTERVAL = 0.05  # seconds between deadline checks while no guard responds
# The backoff, in seconds, after a guard fails to start.
FIRST_PAUSE = 0.05
LONGEST_PAUSE = 5.0
_MOST_DOUBLINGS = 16  # of that pause; this only keeps the power from overflowing
_FEEDER_SILENCE = 3  # the guard may be silent for the watchdog device's timeout divided by this

_log = Logger()

Connect = Callable[[Callable[[Report], None], Callable[[], None]], GuardLink]


def longest_hook(config: Config) -> float | None:
    """Return the longest hook timeout of this node's guarded systems, or None if it has none."""
    systems = (config.systems[name] for name in config.me.systems)
    timeouts = (system.hook_timeout for system in systems if system.guarded)
    return max(timeouts, default=None)


def _restart_pause(failed_starts: int) -> float:
    """Return the seconds before the next start of a guard: 0.05, 0.1, 0.2 and so on, up to 5."""
    # Not `backoff`: a daemon imports this module when it first needs a guard, which may be after
    # an upgrade. The earlier `flip.base.durations` that it has loaded lacks that function.
    return min(LONGEST_PAUSE, FIRST_PAUSE * 2.0 ** min(failed_starts - 1, _MOST_DOUBLINGS))


class _Absence:
    """The time without a responsive guard, and the observers that hear when it is too long.

    :ivar seconds: the length of the present absence, not counting stalls of the daemon.
    :ivar observers: called with True when that reaches `ABSENCE`, and then with False at its end.
    """

    def __init__(self) -> None:
        self.seconds = 0.0
        self.observers: list[Callable[[bool], None]] = []
        self._counted_at = 0.0

    def count(self, now: float) -> None:
        """Add the time since the last check."""
        before = self.seconds
        # A longer gap between two checks is a stall of the daemon, or a time with a guard.
        self.seconds += min(now - self._counted_at, 2 * CHECK_INTERVAL)
        self._counted_at = now
        if before < ABSENCE <= self.seconds:
            call_each(self.observers, True)

    def end(self) -> None:
        """Note that the active guard has responded."""
        was_reported = self.seconds >= ABSENCE
        self.seconds = 0.0
        if was_reported:
            call_each(self.observers, False)


class _Monitor:
    """Checks that the active guard responds, and does what cannot wait while it does not.

    A guard counts as absent while it is missing, starting, or has left a ping unanswered for
    `PATIENCE` (0.2 s). It may only be starved of CPU, so the daemon takes over step by step:

        absent for   the daemon
        any time     runs `down` for each deadline that has passed, and kills overdue units
        `PATIENCE`   feeds the device; runs ordered `down` hooks if the guard is missing or starting
        `ABSENCE`    runs ordered `down` hooks in any case, and fails ordered `alive` hooks

    If there is nothing to release, a ping that is `STANDBY_AFTER` old starts a standby.
    """

    def __init__(
        self,
        clock: IReactorTime,
        processes: GuardProcesses,
        deadlines: ArmedDeadlines,
        ordered: OrderedHooks,
        fallback: FallbackGuard,
        fencing: Fencing | None,
    ) -> None:
        self.absence = _Absence()
        self._clock = clock
        self._processes = processes
        self._deadlines = deadlines
        self._ordered = ordered
        self._fallback = fallback
        self._fencing = fencing
        self._timers = Timers(clock)
        self._no_standby_before = 0.0

    def start(self) -> None:
        """Allow checks again after `stop`."""
        self._timers.stopped = False

    def stop(self) -> None:
        """End the checks, and call off the fallback."""
        self._timers.stop()
        # The last release may have left the device armed. Without a guard, the fallback tends it
        # once, which disarms it.
        self._keep_device_fed()
        self._fallback.drop_queued()

    def watch(self) -> None:
        """Check the guard every `CHECK_INTERVAL`, until it has answered all pings."""
        if not self._timers.pending(self._check):
            self._timers.ensure(CHECK_INTERVAL, self._check_after_io)

    def watch_feeding(self) -> None:
        """Ping the guard as often as it must feed the device, while there are fenced leases."""
        if self._fencing is not None:
            self._timers.ensure(self._fencing.timeout / KEEPALIVES, self._ping_feeder)

    def watch_kill(self, time: float) -> None:
        """Ping the guard when it must kill units, because no order shows then that it is silent."""
        if time < math.inf:
            self._timers.by(time, self._ping_for_kill)

    def _ping_for_kill(self) -> None:
        now = self._clock.seconds()
        times = (deadline.kill_at for deadline in self._deadlines.armed.values())
        self.watch_kill(min((time for time in times if time > now), default=math.inf))
        self._ping()

    def responded(self, active: GuardHandle) -> None:
        """End the absence, and call off the fallback."""
        self.absence.end()
        if not active.awaiting_pong:
            self._timers.cancel(self._check_after_io)
            self._timers.cancel(self._check)
        self._fallback.drop_queued()

    def _ping_feeder(self) -> None:
        if self._fencing is not None and self._fencing.keeper.ends:
            self.watch_feeding()
            self._ping()

    def _ping(self) -> None:
        if self._processes.active is not None:
            self._processes.active.ping()
        self.watch()

    def _check_after_io(self) -> None:
        # After a stall, timers run before I/O. Yield once, because a response may be waiting.
        self._timers.start(0, self._check)

    def _check(self) -> None:
        active = self._processes.active
        now = self._clock.seconds()
        if active is not None:
            active.update_ping_age(CHECK_INTERVAL)
        if active is None or not active.ready or active.ping_age >= PATIENCE:
            self._cover_absence(active, now)
            self.watch()
        elif active.awaiting_pong:
            self.watch()

    def _cover_absence(self, active: GuardHandle | None, now: float) -> None:
        """Take the steps in the table above; `active` is the absent guard, if there is one."""
        downs = self._deadlines.overdue(now)
        self.absence.count(now)
        if self.absence.seconds >= PATIENCE:
            self._keep_device_fed()
        if self.absence.seconds >= ABSENCE:
            self._refuse_alives()
            self._processes.report_absence()
        has_worked = active is not None and active.ready  # so it may only be starved of CPU
        longest_wait_for_downs = ABSENCE if has_worked else PATIENCE
        if self.absence.seconds >= longest_wait_for_downs:
            downs |= self._ordered.downs()  # they clean up after an earlier run, or unblock peers
        if downs:
            self._release_here(active, self._deadlines.with_kills(downs, now))
        elif active is not None:
            self._start_standby_if_due(active, now)

    def _keep_device_fed(self) -> None:
        """Let the fallback feed the device if no guard can; kill a guard that fails to."""
        active = self._processes.active
        if active is None or not active.ready or active.dismissed:
            self._fallback.stand_in()
        elif self._starves_device(active):
            # Its death frees the lock, which its replacement or the fallback needs for the device.
            self._processes.dismiss(active, "does not feed the watchdog device; restarting it")

    def _starves_device(self, guard: GuardHandle) -> bool:
        """Return whether a guard has been silent for too much of an armed device's timeout."""
        fencing = self._fencing
        if fencing is None:
            return False
        return guard.ping_age >= fencing.timeout / _FEEDER_SILENCE and fencing.armed

    def _refuse_alives(self) -> None:
        """Fail the ordered `alive` hooks, whose claims keep other nodes from taking over."""
        for ordered in self._ordered.alives():
            if self._processes.active is not None:
                self._processes.active.send(Kill(ordered.point))
            self._ordered.refuse(ordered, "the lease watchdog is unavailable")

    def _release_here(self, silent: GuardHandle | None, downs: Mapping[Point, HookCall]) -> None:
        """Run `down` hooks in the daemon, in place of a guard that is silent or missing."""
        if silent is not None and silent.ready and not silent.dismissed:
            # If it woke up, its hooks would race with the fallback's.
            problem = "missed a deadline; the daemon runs the down hooks itself and restarts it"
            self._processes.dismiss(silent, problem)
        self._fallback.force_release(downs)

    def _start_standby_if_due(self, active: GuardHandle, now: float) -> None:
        """Start a standby for a guard that seems stopped, not just slow."""
        seems_stopped = active.ready and active.ping_age >= STANDBY_AFTER
        if self._processes.standby is None and seems_stopped and now >= self._no_standby_before:
            self._no_standby_before = now + STANDBY_AFTER
            problem = f"no response for {active.ping_age:.0f} s; starting a standby"
            self._processes.start_standby(problem)


class RemoteGuard:
    """A `flip.guard.interface.Guard` that runs in a separate process.

    :param connect: starts a guard and returns the connection, or raises OSError. Its arguments are
        the callbacks for reports and for the loss of the connection.
    :param runner: runs hooks in this process.
    :param lock: this process's handle on the lock that it shares with the guards.
    :param longest: the longest hook timeout of all exclusive systems, in seconds.
    :param device: the daemon's access to the watchdog device.
    :ivar fencing: None without that access.
    """

    def __init__(
        self,
        clock: IReactorTime,
        connect: Connect,
        runner: Runner,
        lock: TakeoverLock,
        longest: float,
        device: DeviceAccess | None = None,
    ) -> None:
        self.fencing = None if device is None else Fencing(clock.seconds, device)
        self._host_stopping = False
        self._expiry: messages.WatchExpiry | None = None
        self._release_observers: list[Callable[[ForcedRelease], None]] = []
        self._problem_observers: list[Callable[[str | None], None]] = []
        self._deadlines = ArmedDeadlines(self.fencing)
        self._ordered = OrderedHooks()
        self._fallback = FallbackGuard(
            clock, runner, lock, longest, self._on_fallback_release, self.fencing
        )
        callbacks = ProcessCallbacks(
            spawned=self._send_state,
            died=self._guard_died,
            replaced=self._resend_orders,
            responded=lambda active: self._monitor.responded(active),
            reported=self._handle_report,
            problem_changed=self._report_problem,
        )
        self._processes = GuardProcesses(clock, connect, longest, _restart_pause, callbacks)
        self._monitor: _Monitor = _Monitor(
            clock, self._processes, self._deadlines, self._ordered, self._fallback, self.fencing
        )

    def switch(self, longest: float) -> None:
        """Raise the longest hook timeout. It never drops, because older hooks may still run."""
        self._processes.switch(longest)
        self._fallback.switch(self._processes.longest)

    def use_device(self, configured: str | None, leases: Mapping[str, float]) -> None:
        """Apply the settings of the fenced systems; see `Fencing.switch`."""
        if self.fencing is not None:
            self.fencing.switch(configured, leases)
            for handle in self._processes.handles():
                self._send_device_settings(handle)

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a hook; see `Guard.run`."""
        if call.event == "down":
            duration = self._deadlines.fallback_duration((call.system, call.datum))
            if duration is not None:  # the fallback has already run it
                return succeed(HookResult(duration))
        ordered = self._ordered.add(call)
        self._send_to_active(ordered.message)
        return ordered.done

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """Set deadlines; see `Guard.arm`."""
        claimed_again = self._deadlines.ignored_by_guard(deadlines)
        if claimed_again:  # acknowledge their forced release, so that the guard accepts them
            self.disarm(claimed_again)
        fenced_ends = self._deadlines.arm(deadlines)
        if fenced_ends:
            self._monitor.watch_feeding()
        for handle in self._processes.handles():
            handle.arm(deadlines, fenced_ends)
        kill_times = (self._deadlines.armed[point].kill_at for point in deadlines)
        self._monitor.watch_kill(min(kill_times, default=math.inf))
        self._monitor.watch()

    def disarm(self, points: Iterable[Point]) -> None:
        """Remove deadlines; see `Guard.disarm`."""
        points = tuple(points)
        self._deadlines.disarm(points)
        for handle in self._processes.handles():
            handle.disarm(points)
        self._monitor.watch()

    def kill(self, point: Point) -> None:
        """Kill an `alive`; see `Guard.kill`."""
        for ordered in self._ordered.alives():
            if ordered.point == point:
                ordered.killed = True
                if self._processes.active is None:
                    self._ordered.refuse(ordered, "cancelled")
        self._send_to_active(Kill(point))

    def watch_expiry(self, begin: float | None, end: float) -> None:
        """Name the window in which exclusive VIPs may expire; see `messages.WatchExpiry`."""
        self._expiry = messages.WatchExpiry(begin, end)
        for handle in self._processes.handles():
            self._send_expiry(handle)
        self._monitor.watch()

    def host_stopping(self) -> None:
        """Let the guard exit at the end of the host's shutdown, even if a `down` still fails."""
        self._host_stopping = True
        if self.fencing is not None:
            self.fencing.keeper.keep_open = True
        for handle in self._processes.handles():
            handle.link.send(messages.HostStopping())

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        """Call `observer` at each stage of a forced release, by a guard or by the fallback."""
        if observer not in self._release_observers:  # it may also come through a `ServiceGuard`
            self._release_observers.append(observer)

    def on_trouble(self, observer: Callable[[str | None], None]) -> None:
        """Call `observer` with each problem of the guard, and with None when it has recovered."""
        self._problem_observers.append(observer)

    def on_absence(self, observer: Callable[[bool], None]) -> None:
        """Call `observer` with True after `ABSENCE` without a guard, and False on its return."""
        self._monitor.absence.observers.append(observer)

    @property
    def condition(self) -> GuardHealth:
        """The guard's current state."""
        active = self._processes.active
        pid = None if active is None else active.link.pid
        ready = active is not None and active.ready
        armed = len(self._deadlines.armed)
        return GuardHealth(pid, ready, armed, self._processes.restarts, self._processes.problem)

    def start(self) -> None:
        """Start a guard; see `Guard.start`."""
        self._monitor.start()
        self._processes.start()

    def stop(self) -> Deferred[None]:
        """Disconnect from the guard; see `Guard.stop`."""
        self._processes.stop()
        self._monitor.stop()  # needs to see whether there is still a guard to feed the device
        return self._processes.disconnect()

    def _send_to_active(self, order: Order) -> None:
        if self._processes.active is not None:
            self._processes.active.send(order)
            self._monitor.watch()

    def _send_state(self, handle: GuardHandle) -> None:
        """Tell a new guard the settings and deadlines, before it gets any order to run a hook."""
        if self._host_stopping:
            handle.link.send(messages.HostStopping())
        self._send_device_settings(handle)
        handle.arm(self._deadlines.armed)
        self._send_expiry(handle)

    def _send_expiry(self, handle: GuardHandle) -> None:
        if self._expiry is not None:
            handle.send(self._expiry)
            handle.link.flush()  # the daemon may add a VIP and stall before its next I/O

    def _send_device_settings(self, handle: GuardHandle) -> None:
        """Send the watchdog device's settings, and the ends of all fenced leases."""
        fencing = self.fencing
        if fencing is not None and fencing.wanted:
            ends = tuple(fencing.keeper.ends.items())
            handle.send(messages.UseDevice(fencing.path, fencing.wanted, ends))
            self._monitor.watch()

    def _guard_died(self, dead: GuardHandle) -> None:
        self._deadlines.guard_died()
        self._ordered.guard_died(dead.link.kill_session)

    def _resend_orders(self) -> None:
        """Send the open orders to a new active guard, if there is one."""
        if self._processes.active is not None:
            for ordered in self._ordered.all():
                self._processes.active.send(ordered.message)
        self._monitor.watch()

    def _handle_report(self, report: WorkReport) -> None:
        match report:
            case Started(number, pid):
                self._ordered.started(number, pid)
            case OutputLine(system, event, datum, is_stderr, line):
                log = _log.warn if is_stderr else _log.info
                names = {"system": system, "event": event, "datum": datum}
                log("{system}: {event} {datum} output: {line}", **names, line=line)
            case Ended(number, failure, duration):
                self._finish_order(number, failure, duration)
            case ForcedRelease():
                if report.stage is ReleaseStage.ENDED:
                    self._deadlines.guard_released(report.point)
                self._on_release(report)
            case Note(text):
                log_note(text)
            case DeviceState():
                if self.fencing is not None:
                    self.fencing.reported(report)
            case _:
                assert_never(report)

    def _finish_order(self, number: int, failure: str | None, duration: float) -> None:
        """Fire the result of an ordered hook, unless that has already been done."""
        ordered = self._ordered.close(number)
        if ordered is None:
            return
        if failure is not None:
            ordered.done.errback(HookFailed(failure))
            return
        if ordered.call.event == "down" and self._deadlines.is_fenced_leftover(ordered.point):
            self.disarm((ordered.point,))  # it has no claim whose end would disarm it
        ordered.done.callback(HookResult(duration))

    def _on_fallback_release(self, step: ForcedRelease) -> None:
        """Handle a stage of a fallback release, and resolve the data point's open orders."""
        if step.stage is ReleaseStage.BEGAN and self._processes.active is not None:
            self._processes.active.send(Kill(step.point))  # in case the guard wakes up
        elif step.stage is ReleaseStage.ENDED:
            self._deadlines.fallback_released(step.point, step.duration)
            for handle in self._processes.handles():
                handle.disarm((step.point,))  # so that no guard repeats the release
        self._resolve_orders(step)
        self._on_release(step)

    def _resolve_orders(self, step: ForcedRelease) -> None:
        """Fail each ordered `alive` of a data point; a completed release answers each `down`."""
        for ordered in self._ordered.all():
            if ordered.point != step.point:
                continue
            if ordered.call.event == "alive":
                self._ordered.refuse(ordered, PASSED)
            elif step.stage is ReleaseStage.ENDED:
                self._finish_order(ordered.number, failure=None, duration=step.duration)

    def _on_release(self, step: ForcedRelease) -> None:
        """Pass on a stage of a forced release, by a guard or by the fallback."""
        if step.stage is ReleaseStage.FAILED:
            system, datum = step.point
            _log.error(
                "{system}: down {datum} failed in the lease watchdog: {reason}; retrying",
                system=system,
                datum=datum,
                reason=step.details,
            )
        elif step.stage is ReleaseStage.ENDED:
            self._deadlines.drop_deadline(step.point)
        call_each(self._release_observers, step)

    def _report_problem(self, problem: str | None) -> None:
        if problem is None:
            _log.info("lease watchdog recovered")
        call_each(self._problem_observers, problem)  # a problem is logged as an alarm
