"""The daemon's side of the guard: sends orders, handles reports and replaces failed guards.

The guard (lease watchdog) is a child process that runs the hooks of exclusive systems, and runs
`down` when a lease's deadline passes. Three things can take that role (E10 and E11 in
docs/internals/leases.md):

- The *active* guard receives all orders.
- A *standby* is started while the active guard is silent. It receives the deadlines and settings,
  but no hook orders, and replaces the active guard if it responds first.
- The *fallback* runs `down` in the daemon itself when no guard can do so in time.

A lock lets only one of the three run hooks at a time. `GuardHandle` follows each order with a ping,
whose response shows that the order was read. Orders on which nothing waits are sent without one,
through `GuardHandle.link`. Whatever sends a ping must also call `_schedule_check`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import assert_never

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.config import Config
from flip.errors import HookFailed
from flip.guard import messages
from flip.guard.fallback import FallbackGuard
from flip.guard.fence import KEEPALIVES, LEFTOVER, DeviceState
from flip.guard.fencing import DeviceAccess, Fencing
from flip.guard.handle import GuardHandle, GuardLink
from flip.guard.interface import PATIENCE, Deadline, ForcedRelease, GuardHealth, Point, ReleaseStage
from flip.guard.messages import (
    Begin,
    Ended,
    GuardPong,
    Kill,
    Note,
    OutputLine,
    Report,
    Run,
    Started,
)
from flip.guard.running import PASSED
from flip.guard.takeover import TakeoverLock
from flip.log import Logger
from flip.observers import call_each
from flip.programs.call import HookCall, HookResult
from flip.programs.runner import Runner
from flip.timers import Timers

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


@dataclass(slots=True)
class _OrderedHook:
    """A hook that was requested from the guard and has not finished.

    :ivar pid: the hook's PID while a guard runs it.
    :ivar killed: whether the guard was ordered to kill the hook.
    """

    call: HookCall
    done: Deferred[HookResult] = field(default_factory=Deferred)
    pid: int | None = None
    killed: bool = False

    @property
    def point(self) -> Point:
        return self.call.system, self.call.datum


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


class RemoteGuard:
    """A `flip.guard.interface.Guard` that runs in a separate process.

    A guard counts as dead only when its connection has closed. Its replacement receives
    every deadline before any other order, and has no time limit for starting. An unresponsive guard
    may only be starved of CPU, so it is left alone until something depends on it. If a deadline
    passes meanwhile, the daemon, which is evidently running, performs the release itself.

    A new guard is told the settings, the deadlines in `_armed`, and the hooks in `_ordered`. A
    completed forced release moves its data point from `_armed` to one of these:

    - `_released_by_guard`, until the caller arms or disarms it, or that guard dies. The guard
      ignores new deadlines for it until it is disarmed there.
    - `_released_here`, until the caller arms or disarms it. The fallback has run `down`, and has
      disarmed it in the guards. A requested `down` succeeds without running.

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
        self._clock = clock
        self._connect = connect
        self._longest = longest
        self._host_stopping = False
        self._fallback = FallbackGuard(
            clock, runner, lock, longest, self._on_fallback_release, self.fencing
        )
        self._active: GuardHandle | None = None  # the guard that runs the hooks
        self._standby: GuardHandle | None = None  # started in case the active guard never responds
        self._no_standby_before = 0.0  # the earliest time at which to start another standby
        self._timers = Timers(clock)
        self._armed: dict[Point, Deadline] = {}
        self._released_by_guard: set[Point] = set()
        self._released_here: dict[Point, float] = {}  # with the seconds that `down` took
        self._ordered: dict[int, _OrderedHook] = {}  # by order number
        self._last_order_number = 0
        self._failed_starts = 0  # since a guard last responded
        self._restarts = 0
        self._problem: str | None = None
        self._absence = _Absence()
        self._release_observers: list[Callable[[ForcedRelease], None]] = []
        self._problem_observers: list[Callable[[str | None], None]] = []

    def switch(self, longest: float) -> None:
        """Raise the longest hook timeout. It never drops, because older hooks may still run."""
        self._longest = max(longest, self._longest)
        self._fallback.switch(self._longest)
        for handle in self._handles():
            handle.link.send(Begin(self._longest))

    def use_device(self, configured: str | None, leases: Mapping[str, float]) -> None:
        """Apply the settings of the fenced systems; see `Fencing.switch`."""
        if self.fencing is not None:
            self.fencing.switch(configured, leases)
            for handle in self._handles():
                self._send_device_settings(handle)

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a hook; see `Guard.run`."""
        if call.event == "down" and (call.system, call.datum) in self._released_here:
            return succeed(HookResult(self._released_here[call.system, call.datum]))
        self._last_order_number += 1
        ordered = _OrderedHook(call)
        self._ordered[self._last_order_number] = ordered
        if self._active is not None:
            self._active.send(Run(self._last_order_number, call))
            self._schedule_check()
        return ordered.done

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """Set deadlines; see `Guard.arm`."""
        claimed_again = self._released_by_guard.intersection(deadlines)
        if claimed_again:  # the guard ignores their deadlines until it has seen a `Disarm`
            self.disarm(sorted(claimed_again))
        self._armed.update(deadlines)
        for point in deadlines:
            self._released_here.pop(point, None)
        ends = self._extend_leases(deadlines)
        for handle in self._handles():
            handle.arm(deadlines, ends)
        self._schedule_check()

    def disarm(self, points: Iterable[Point]) -> None:
        """Remove deadlines; see `Guard.disarm`."""
        points = tuple(points)
        for point in points:
            self._armed.pop(point, None)
            self._released_by_guard.discard(point)
            self._released_here.pop(point, None)
        self._forget_leases(points)
        for handle in self._handles():
            handle.disarm(points)
        self._schedule_check()

    def kill(self, point: Point) -> None:
        """Kill an `alive`; see `Guard.kill`."""
        for number, ordered in list(self._ordered.items()):
            if ordered.point == point and ordered.call.event == "alive":
                ordered.killed = True
                if self._active is None:
                    self._fail(number, "cancelled")
        if self._active is not None:
            self._active.send(Kill(point))
            self._schedule_check()

    def host_stopping(self) -> None:
        """Let the guard exit at the end of the host's shutdown, even if a `down` still fails."""
        self._host_stopping = True
        if self.fencing is not None:
            self.fencing.keeper.keep_open = True
        for handle in self._handles():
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
        self._absence.observers.append(observer)

    @property
    def condition(self) -> GuardHealth:
        """The guard's current state."""
        active = self._active
        pid = None if active is None else active.link.pid
        ready = active is not None and active.ready
        return GuardHealth(pid, ready, len(self._armed), self._restarts, self._problem)

    def start(self) -> None:
        """Start a guard; see `Guard.start`."""
        self._timers.stopped = False  # it may start again after `stop`
        self._start()

    def stop(self) -> Deferred[None]:
        """Disconnect from the guard; see `Guard.stop`."""
        self._timers.stop()
        # The last release may have left the device armed. Without a guard, the fallback tends it
        # once, which disarms it, and is then called off.
        self._keep_device_fed()
        self._fallback.drop_queued()
        active = self._active
        self._active = None
        self._dismiss_standby()
        return succeed(None) if active is None else active.link.close()

    def _handles(self) -> list[GuardHandle]:
        return [handle for handle in (self._active, self._standby) if handle is not None]

    def _send_device_settings(self, handle: GuardHandle) -> None:
        fencing = self.fencing
        if fencing is not None and fencing.wanted:
            ends = tuple(fencing.keeper.ends.items())
            handle.send(messages.UseDevice(fencing.path, fencing.wanted, ends))
            self._schedule_check()

    def _extend_leases(self, deadlines: Mapping[Point, Deadline]) -> dict[Point, float]:
        """Note and return the ends of the fenced leases among some deadlines."""
        if self.fencing is None:
            return {}
        ends = {
            point: deadline.end for point, deadline in deadlines.items() if deadline.end is not None
        }
        if ends:
            self.fencing.keeper.extend(ends)
            self.fencing.keeper.serve_until((point, deadlines[point].at) for point in ends)
            self._timers.ensure(self.fencing.timeout / KEEPALIVES, self._ping_feeder)
        return ends

    def _forget_leases(self, points: Iterable[Point]) -> None:
        if self.fencing is not None:
            self.fencing.keeper.forget(points)

    def _ping_feeder(self) -> None:
        """Ping the guard as often as it must feed the watchdog device."""
        if self.fencing is not None and self.fencing.keeper.ends:
            self._timers.start(self.fencing.timeout / KEEPALIVES, self._ping_feeder)
            if self._active is not None:
                self._active.ping()
            self._schedule_check()

    def _keep_device_fed(self) -> None:
        """Take the watchdog device from a guard that does not respond, before it expires."""
        active = self._active
        if active is None or not active.ready or active.dismissed:
            self._fallback.stand_in()
        elif self._starves_device(active):
            # Its death frees the lock, which its replacement or the fallback needs for the device.
            self._set_problem("does not feed the watchdog device; restarting it")
            active.dismiss()

    def _starves_device(self, guard: GuardHandle) -> bool:
        """Return whether a guard has been silent for too much of an armed device's timeout."""
        fencing = self.fencing
        if fencing is None:
            return False
        return guard.ping_age >= fencing.timeout / _FEEDER_SILENCE and fencing.armed

    def _start(self) -> None:
        """Start a guard and send it all outstanding orders."""
        self._active = self._spawn()
        self._resend_orders()

    def _spawn(self) -> GuardHandle | None:
        """Start a guard and send it the deadlines; on failure, retry later and return None."""
        try:
            # The callbacks run in later iterations of the event loop, when `handle` is assigned.
            link = self._connect(
                lambda report: self._received(handle, report), lambda: self._lost(handle)
            )
        except OSError as error:
            self._set_problem(f"cannot be started: {error.strerror or error}")
            self._start_later()
            return None
        handle: GuardHandle = GuardHandle(self._clock, link, self._longest)
        if self._host_stopping:
            link.send(messages.HostStopping())
        self._send_device_settings(handle)  # includes the ends of all fenced leases
        handle.arm(self._armed)
        handle.ping()
        return handle

    def _start_later(self) -> None:
        """Count a failed start, and retry after a pause. `_check` retries a standby itself."""
        self._failed_starts += 1
        # Not `backoff`: a daemon imports this module when it first needs a guard, which may be
        # after an upgrade. The earlier `flip.durations` that it has loaded lacks that function.
        wait = min(
            LONGEST_PAUSE, FIRST_PAUSE * 2.0 ** min(self._failed_starts - 1, _MOST_DOUBLINGS)
        )
        if self._active is None:
            self._timers.start(wait, self._start)

    def _schedule_check(self) -> None:
        """Run `_check` after `CHECK_INTERVAL` and one round of I/O, unless it is on its way."""
        if not self._timers.pending(self._check):
            self._timers.ensure(CHECK_INTERVAL, self._check_after_io)

    def _cancel_check(self) -> None:
        self._timers.cancel(self._check_after_io)
        self._timers.cancel(self._check)

    def _check_after_io(self) -> None:
        # After a stall, timers run before I/O. Yield once, because a response may be waiting.
        self._timers.start(0, self._check)

    def _check(self) -> None:
        """Check for a missing or unresponsive guard, and run the releases that cannot wait.

        A guard is *absent* while it is missing, starting, or has left a ping unanswered for
        `PATIENCE` (0.2 s). The check then repeats, and the daemon takes over step by step:

        absent for   the daemon
        any time     runs `down` for each deadline that has passed
        `PATIENCE`   feeds the device; runs ordered `down` hooks if the guard is missing or starting
        `ABSENCE`    runs ordered `down` hooks in any case, and fails ordered `alive` hooks

        If there is nothing to release, a ping that is `STANDBY_AFTER` old starts a standby.
        """
        active = self._active
        now = self._clock.seconds()
        if active is not None:
            active.update_ping_age(CHECK_INTERVAL)
            is_responsive = active.ready and active.ping_age < PATIENCE
            if is_responsive:
                if active.awaiting_pong:
                    self._schedule_check()
                return
        self._cover_absence(active, now)
        self._schedule_check()

    def _cover_absence(self, active: GuardHandle | None, now: float) -> None:
        """Take the steps that `_check` lists; `active` is the absent guard, if there is one."""
        overdue = {point: armed.down for point, armed in self._armed.items() if armed.at <= now}
        self._absence.count(now)
        if self._absence.seconds >= PATIENCE:
            self._keep_device_fed()
        if self._absence.seconds >= ABSENCE:
            self._refuse_alives()
        has_worked = active is not None and active.ready  # so it may only be starved of CPU
        longest_wait_for_downs = ABSENCE if has_worked else PATIENCE
        if self._absence.seconds >= longest_wait_for_downs:
            # Queued `down` hooks clean up after an earlier run or unblock peers, so run them too.
            overdue |= self._ordered_downs()
        if overdue:
            self._release_here(active, overdue)
        elif active is not None:
            self._start_standby_if_due(active, now)

    def _ordered_downs(self) -> dict[Point, HookCall]:
        return {
            ordered.point: ordered.call
            for ordered in self._ordered.values()
            if ordered.call.event == "down"
        }

    def _release_here(self, silent: GuardHandle | None, downs: Mapping[Point, HookCall]) -> None:
        """Run `down` hooks in the daemon, in place of a guard that is silent or missing."""
        if silent is not None and silent.ready and not silent.dismissed:
            # Kill the guard: if it woke up, its hooks would race with the fallback's.
            self._set_problem(
                "missed a deadline; the daemon runs the down hooks itself and restarts it"
            )
            silent.dismiss()
        self._fallback.force_release(downs)

    def _refuse_alives(self) -> None:
        """Fail the queued `alive` hooks, whose claims keep other nodes from taking over."""
        for number, ordered in list(self._ordered.items()):
            if ordered.call.event == "alive":
                if self._active is not None:
                    self._active.send(Kill(ordered.point))
                self._fail(number, "the lease watchdog is unavailable")

    def _start_standby_if_due(self, active: GuardHandle, now: float) -> None:
        """Start a standby for a guard that seems stopped, not just slow."""
        seems_stopped = active.ready and active.ping_age >= STANDBY_AFTER
        if self._standby is None and seems_stopped and now >= self._no_standby_before:
            self._no_standby_before = now + STANDBY_AFTER
            self._set_problem(f"no response for {active.ping_age:.0f} s; starting a standby")
            self._standby = self._spawn()

    def _dismiss_standby(self) -> None:
        """Kill the standby, which has received no order to run a hook."""
        if self._standby is not None:
            self._standby.dismiss()
            self._standby = None

    def _promote_standby(self) -> None:
        """Promote the standby after the active guard has died."""
        self._active = self._standby
        self._standby = None
        self._resend_orders()
        if self._active is not None and not self._active.awaiting_pong:
            self._active.ping()  # only a response of the active guard ends the problem and absence

    def _resend_orders(self) -> None:
        if self._active is not None:
            for number, ordered in self._ordered.items():
                self._active.send(Run(number, ordered.call))
        self._schedule_check()

    def _lost(self, handle: GuardHandle) -> None:
        """Handle a closed connection, and replace the guard if it was the active one."""
        if handle is self._standby:
            self._standby = None
        was_stopped = self._timers.stopped  # from `stop` until the next `start`
        if handle is not self._active or was_stopped:
            return
        self._active = None
        self._restarts += 1
        self._released_by_guard.clear()
        self._abort_hooks_of(handle)
        if self._standby is not None:
            self._promote_standby()
        else:
            self._restart(handle)

    def _abort_hooks_of(self, dead: GuardHandle) -> None:
        """Kill a dead guard's `alive` hooks. Orders stay for the next guard, unless cancelled."""
        for number, ordered in list(self._ordered.items()):
            if ordered.pid is not None and ordered.call.event == "alive":
                dead.link.kill_group(ordered.pid)  # only a `down` may outlive its guard
            ordered.pid = None
            if ordered.killed:
                self._fail(number, "cancelled")

    def _restart(self, dead: GuardHandle) -> None:
        if not dead.dismissed:
            self._set_problem("exited unexpectedly; restarting it")
        if dead.ready:  # it has worked, so there is no reason to back off
            self._failed_starts = 0
            self._start()
        else:
            self._start_later()
            self._schedule_check()

    def _received(self, handle: GuardHandle, report: Report) -> None:
        if isinstance(report, GuardPong):
            if handle in self._handles():
                handle.answered(report.number)
                self._answered(handle)
        elif handle is self._active:  # ignore reports from any guard but the active one
            self._handle_report(report)

    def _answered(self, handle: GuardHandle) -> None:
        """Handle a guard's response to a ping; of two guards, only the first to respond stays."""
        if handle is self._standby:
            self._standby_answered()
        elif not handle.dismissed:  # otherwise, it responded before it was killed
            self._active_answered(handle)

    def _standby_answered(self) -> None:
        """Kill the active guard if it is still silent, or else the standby."""
        if self._active is not None and self._active.ping_age >= PATIENCE:
            self._active.dismiss()  # `_lost` promotes the standby when the connection closes
        else:
            self._dismiss_standby()

    def _active_answered(self, active: GuardHandle) -> None:
        """Call off everything that stood in for the active guard."""
        self._failed_starts = 0
        self._absence.end()
        if not active.awaiting_pong:
            self._cancel_check()
        self._fallback.drop_queued()
        self._dismiss_standby()
        if self._problem is not None:
            self._set_problem(None)

    def _handle_report(
        self, report: Started | OutputLine | Ended | ForcedRelease | Note | DeviceState
    ) -> None:
        match report:
            case Started(number, pid):
                if number in self._ordered:
                    self._ordered[number].pid = pid
            case OutputLine(system, event, datum, is_stderr, line):
                log = _log.warn if is_stderr else _log.info
                names = {"system": system, "event": event, "datum": datum}
                log("{system}: {event} {datum} output: {line}", **names, line=line)
            case Ended():
                self._ended(report)
            case ForcedRelease():
                if report.stage is ReleaseStage.ENDED:
                    self._released_by_guard.add(report.point)
                self._on_release(report)
            case Note(text):
                _log.warn("lease watchdog: {text}", text=text)
            case DeviceState():
                if self.fencing is not None:
                    self.fencing.reported(report)
            case _:
                assert_never(report)

    def _ended(self, ended: Ended) -> None:
        """Fire the result of an ordered hook, unless that has already been done."""
        ordered = self._ordered.pop(ended.number, None)
        if ordered is None:
            return
        if ended.failure is None:
            if ordered.call.event == "down" and self._is_fenced_leftover(ordered.point):
                self.disarm((ordered.point,))  # it has no claim whose end would disarm it
            ordered.done.callback(HookResult(ended.duration))
        else:
            ordered.done.errback(HookFailed(ended.failure))

    def _is_fenced_leftover(self, point: Point) -> bool:
        """Return whether an earlier run has left the watchdog device armed for a data point."""
        return self.fencing is not None and self.fencing.keeper.ends.get(point) == LEFTOVER

    def _fail(self, number: int, reason: str) -> None:
        ordered = self._ordered.pop(number)
        ordered.done.errback(HookFailed(f"{ordered.call.hook.name}: {reason}", refused=True))

    def _on_fallback_release(self, step: ForcedRelease) -> None:
        """Handle a stage of a fallback release, and resolve the data point's open orders."""
        if step.stage is ReleaseStage.BEGAN and self._active is not None:
            self._active.send(Kill(step.point))  # in case the guard wakes up
        elif step.stage is ReleaseStage.ENDED:
            self._released_here[step.point] = step.duration
            self._forget_leases((step.point,))
            for handle in self._handles():
                handle.disarm((step.point,))
        self._resolve_orders(step)
        self._on_release(step)

    def _resolve_orders(self, step: ForcedRelease) -> None:
        """Fail each ordered `alive` of a data point; a completed release answers each `down`."""
        for number, ordered in list(self._ordered.items()):
            if ordered.point != step.point:
                continue
            if ordered.call.event == "alive":
                self._fail(number, PASSED)
            elif step.stage is ReleaseStage.ENDED:
                self._ended(Ended(number, failure=None, duration=step.duration))

    def _on_release(self, step: ForcedRelease) -> None:
        if step.stage is ReleaseStage.FAILED:
            system, datum = step.point
            _log.error(
                "{system}: down {datum} failed in the lease watchdog: {reason}; retrying",
                system=system,
                datum=datum,
                reason=step.details,
            )
        elif step.stage is ReleaseStage.ENDED:
            self._armed.pop(step.point, None)
        call_each(self._release_observers, step)

    def _set_problem(self, problem: str | None) -> None:
        self._problem = problem
        if problem is None:
            _log.info("lease watchdog recovered")
        else:
            _log.error("lease watchdog: {trouble}", trouble=problem)
        call_each(self._problem_observers, problem)
