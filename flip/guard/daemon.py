"""The daemon's side of the guard: sends orders, handles reports and replaces failed guards.

The guard (lease watchdog) is a child process that runs the hooks of exclusive systems, and runs
`down` when a lease's deadline passes. Three things can take that role (E10 and E11 in
docs/internals/leases.md):

- The *active* guard receives all orders, and is the only guard that runs hooks.
- A *standby* is started while the active guard is silent. It receives only the deadlines, and
  replaces the active guard if it responds first.
- The *fallback* runs `down` in the daemon itself when no guard can do so in time.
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


class RemoteGuard:
    """A `flip.guard.interface.Guard` that runs in a separate process.

    A guard counts as dead only when the kernel closes its connection. Its replacement receives
    every deadline before any other order, and has no time limit for starting. An unresponsive guard
    may only be starved of CPU, so it is left alone until something depends on it. If a deadline
    passes meanwhile, the daemon, which is evidently running, performs the release itself.

    `_armed` and `_ordered` are all that a new guard must be told. A forced release removes its data
    point from `_armed`, and is remembered until the caller arms or disarms that again.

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
        self._fallback = FallbackGuard(
            clock, runner, lock, longest, self._on_fallback_release, self.fencing
        )
        self._active: GuardHandle | None = None  # the guard that runs the hooks
        self._standby: GuardHandle | None = None  # started in case the active guard never responds
        self._no_standby_before = 0.0  # the earliest time at which to start another standby
        self._timers = Timers(clock)
        self._armed: dict[Point, Deadline] = {}
        # Force-released by the active guard, which ignores their deadlines until they are disarmed.
        self._released_by_guard: set[Point] = set()
        # Released by the fallback, with the duration. A later `down` succeeds without running.
        self._released_here: dict[Point, float] = {}
        self._ordered: dict[int, _OrderedHook] = {}  # by order number
        self._last_order_number = 0
        self._failed_starts = 0  # since a guard last responded
        self._restarts = 0
        self._problem: str | None = None
        self._absent_seconds = 0.0  # without a responsive guard, not counting daemon stalls
        self._absence_counted_at = 0.0
        self._absence_observers: list[Callable[[bool], None]] = []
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
        acknowledged = self._released_by_guard.intersection(deadlines)
        if acknowledged:  # a new claim, whose deadline the guard would otherwise ignore
            self.disarm(sorted(acknowledged))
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
        self._absence_observers.append(observer)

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
        self._stand_in()  # the last release may have left the device to be disarmed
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

    def _stand_in(self) -> None:
        """Take the watchdog device from a guard that does not respond, before it expires."""
        active = self._active
        fencing = self.fencing
        if active is None or not active.ready or active.dismissed:
            self._fallback.stand_in()
        elif (
            fencing is not None
            and active.ping_age >= fencing.timeout / _FEEDER_SILENCE
            and fencing.armed
        ):
            self._set_problem("does not feed the watchdog device; restarting it")
            active.dismiss()

    def _start(self) -> None:
        """Start a guard and send it all outstanding orders."""
        self._active = self._spawn()
        self._resend_orders()

    def _spawn(self) -> GuardHandle | None:
        """Start a guard and send it the deadlines; on failure, retry later and return None."""
        spawned: list[GuardHandle] = []  # the callbacks need the handle, which needs the link
        try:
            link = self._connect(
                lambda report: self._received(spawned[0], report), lambda: self._lost(spawned[0])
            )
        except OSError as error:
            self._set_problem(f"cannot be started: {error.strerror or error}")
            self._start_later()
            return None
        handle = GuardHandle(self._clock, link, self._longest)
        spawned.append(handle)
        self._send_device_settings(handle)
        handle.arm(self._armed)
        handle.ping()
        return handle

    def _start_later(self) -> None:
        self._failed_starts += 1
        # Not `backoff`: a running daemon of an earlier version may import this module, and its
        # `flip.durations` lacks that function.
        wait = min(
            LONGEST_PAUSE, FIRST_PAUSE * 2.0 ** min(self._failed_starts - 1, _MOST_DOUBLINGS)
        )
        if self._active is None:
            self._timers.start(wait, self._start)

    def _schedule_check(self) -> None:
        if not self._timers.pending(self._check):
            self._timers.ensure(CHECK_INTERVAL, self._check_after_io)

    def _check_after_io(self) -> None:
        # After a stall, timers run before I/O. Yield once, because a response may be waiting.
        self._timers.start(0, self._check)

    def _check(self) -> None:
        """Check for a missing or unresponsive guard, and run the releases that cannot wait.

        A guard is *absent* while it is missing, starting, or has left a ping unanswered for
        `PATIENCE`. The longer that lasts, the more of its work the daemon takes over.
        """
        active = self._active
        now = self._clock.seconds()
        if active is not None:
            active.update_ping_age(CHECK_INTERVAL)
            if active.ready and active.ping_age < PATIENCE:
                if active.awaiting_pong:
                    self._schedule_check()
                return
        overdue = {point: armed.down for point, armed in self._armed.items() if armed.at <= now}
        self._count_absence(now)
        if self._absent_seconds >= PATIENCE:
            self._stand_in()
        if self._absent_seconds >= ABSENCE:
            self._refuse_alives()
        starting = active is None or not active.ready
        if self._absent_seconds >= (PATIENCE if starting else ABSENCE):
            # Queued `down` hooks clean up after an earlier run or unblock peers, so run them too.
            overdue |= self._ordered_downs()
        if overdue:
            self._release_here(active, overdue)
        elif active is not None:
            self._start_standby_if_due(active, now)
        self._schedule_check()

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

    def _count_absence(self, now: float) -> None:
        """Add to the time without a guard, and notify the observers when it reaches `ABSENCE`."""
        before = self._absent_seconds
        # A longer gap between two checks is a stall of the daemon, or a time with a guard.
        self._absent_seconds += min(now - self._absence_counted_at, 2 * CHECK_INTERVAL)
        self._absence_counted_at = now
        if before < ABSENCE <= self._absent_seconds:
            call_each(self._absence_observers, True)

    def _end_absence(self) -> None:
        absent_seconds = self._absent_seconds
        self._absent_seconds = 0.0
        if absent_seconds >= ABSENCE:
            call_each(self._absence_observers, False)

    def _start_standby_if_due(self, active: GuardHandle, now: float) -> None:
        """Start a standby for a guard that seems stopped, not just slow."""
        seems_stopped = active.ready and active.ping_age >= STANDBY_AFTER
        if self._standby is None and seems_stopped and now >= self._no_standby_before:
            self._no_standby_before = now + STANDBY_AFTER
            self._set_problem(f"no response for {active.ping_age:.0f} s; starting a standby")
            self._standby = self._spawn()

    def _dismiss_standby(self) -> None:
        """Kill the standby, which is safe because only the active guard runs hooks."""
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
        """Handle the death of a guard, which the kernel reports by closing its connection."""
        if handle is self._standby:
            self._standby = None
        if handle is not self._active or self._timers.stopped:
            return
        self._active = None
        self._restarts += 1
        self._released_by_guard.clear()
        for number, ordered in list(self._ordered.items()):
            if ordered.pid is not None and ordered.call.event == "alive":
                handle.link.kill_group(ordered.pid)  # only a `down` may outlive its guard
            ordered.pid = None
            if ordered.killed:
                self._fail(number, "cancelled")
        if self._standby is not None:
            self._promote_standby()
            return
        if not handle.dismissed:
            self._set_problem("exited unexpectedly; restarting it")
        if handle.ready:  # it has worked, so there is no reason to back off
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
            if self._active is not None and self._active.ping_age >= PATIENCE:
                self._active.dismiss()  # the standby is promoted when the connection closes
            else:
                self._dismiss_standby()
            return
        if handle.dismissed:
            return  # sent before the guard was killed
        self._failed_starts = 0
        self._end_absence()
        if not handle.awaiting_pong:
            self._timers.cancel(self._check_after_io)
            self._timers.cancel(self._check)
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
            # A data point that an earlier run left fenced has no claim whose end would disarm it.
            ends = {} if self.fencing is None else self.fencing.keeper.ends
            if ordered.call.event == "down" and ends.get(ordered.point) == LEFTOVER:
                self.disarm((ordered.point,))
            ordered.done.callback(HookResult(ended.duration))
        else:
            ordered.done.errback(HookFailed(ended.failure))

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
        for number, ordered in list(self._ordered.items()):
            if ordered.point != step.point:
                continue
            if ordered.call.event == "alive":
                self._fail(number, PASSED)
            elif step.stage is ReleaseStage.ENDED:
                self._ended(Ended(number, failure=None, duration=step.duration))
        self._on_release(step)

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
