"""The logic of the guard (lease watchdog), free of I/O so that the simulator can share it.

The daemon sends orders, and the guard answers with reports (`flip.guard.messages`). The daemon
extends the deadline of an armed data point with each renewal of its lease. The rules (E10 to E12
and E18 in docs/internals/leases.md) are:

- At most one hook runs per data point.
- When a deadline passes or the daemon exits, the guard forces a release: a running `alive` is
  killed, and `down` is retried until it succeeds. A later deadline does not call that off.
- Units that have not stopped shortly before their lease ends are killed: a `down` that does so
  replaces the running one. A later deadline postpones that, even during a forced release.
- No hook starts before this guard holds the takeover lock, because an earlier guard may still be
  releasing.
- The `alive` of a fenced data point also requires an armed watchdog device (`DeviceKeeper`).
- A `down` that leaves the VIPs (`HookCall.partial_stop`) disarms nothing while the lease is valid.
- The guard stays until the lifetimes of exclusive VIPs have ended (`ExpiryWatch`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import assert_never

from flip.base.points import Point
from flip.guard.device_keeper import DeviceKeeper
from flip.guard.expiry import ExpiryWatch, Scan
from flip.guard.fence import WatchdogDevice
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.messages import (
    Arm,
    ArmFenced,
    Begin,
    Disarm,
    Ended,
    GuardPing,
    GuardPong,
    HostStopping,
    Kill,
    Note,
    Order,
    Report,
    Run,
    Started,
    UseDevice,
    WatchExpiry,
)
from flip.guard.running import (
    KILLING,
    PASSED,
    SLACK,
    GuardedPoint,
    HookStarter,
    RunningCall,
    extended,
)
from flip.guard.takeover import LockWaiter
from flip.process.programs.call import HookCall, failed, no_executable, not_started, pause

BATCH = 8  # hooks started before orders are read again, so that pings get a prompt reply
LOST = "the daemon exited"


class GuardCore:
    """Enforces the deadlines of one node's data points.

    The surrounding loop reports events with `receive`, `lost` and `ended`. It calls `act`
    afterwards, and again at the time that `due` returns.

    `_points` has the state of every data point that is not idle. Its phases are: unarmed, armed
    (`at` is set), forcing (`release_cause`), and forced but not yet disarmed (`release_duration`).

    Whatever may make a hook startable adds its data point to `_pending`. From there:

    1. `_start_pending` takes it, once this guard has the lock. If a hook of an earlier guard still
       runs for it, it waits in `_deferred`, and then becomes pending again.
    2. `_start_next` chooses a call, and `_proceed` runs its programs, one per resource.
    3. `_finish` reports the result, and makes the data point pending again. If a forced `down` has
       failed, it first waits in `_deferred`, which holds back the retry but no requested `down`.

    :param clock: returns the node's time in seconds.
    :param lock: acquires the lock that permits running hooks.
    :param report: sends a report to the daemon.
    :param device: is not used before the daemon names one.
    :param scan: has the kernel remove expired addresses.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        hooks: HookStarter,
        lock: LockWaiter,
        report: Callable[[Report], None],
        device: WatchdogDevice | None = None,
        scan: Scan = lambda: None,
    ) -> None:
        self._expiry = ExpiryWatch(scan, self._note)
        self._keeper = DeviceKeeper(clock, device, report, self._note)
        self._clock = clock
        self._hooks = hooks
        self._lock = lock
        self._report = report
        self._points: dict[Point, GuardedPoint] = {}
        self._running: dict[int, RunningCall] = {}  # by call number
        self._pending: dict[Point, None] = {}  # ordered set of points that may have a hook to start
        self._deferred: dict[Point, float] = {}  # the time at which each of these is pending again
        # The number of consecutive timeouts, per data point and event (`alive` or `down`).
        self._timeouts: dict[tuple[Point, str], int] = {}
        self._earliest_deadline: float | None = None  # a lower bound on all deadlines and kills
        self._last_call_number = 0
        self._daemon_exited = False
        self._host_stopping = False

    @property
    def armed(self) -> bool:
        """True if a data point is guarded or a hook is running, so the guard must not exit."""
        return bool(self._running) or any(state.guarded for state in self._points.values())

    @property
    def dispensable(self) -> bool:
        """True if the guard may obey a signal to exit.

        A host that is shutting down signals its remaining processes last, and waits for them. A
        `down` that keeps failing must not hold that up, so the guard then gives up its retries.
        """
        if self._keeper.holds_device:
            # At the end of a shutdown, systemd would open the freed device and postpone the reset.
            return False
        only_retries_left = self._daemon_exited and not self._running
        is_idle = not self.armed and self._expiry.due is None
        return is_idle or (self._host_stopping and only_retries_left)

    @property
    def finished(self) -> bool:
        """True if the daemon has exited and nothing is left to release or to expire."""
        if not self._daemon_exited or self._expiry.due is not None:
            return False
        return not self.armed and not self._keeper.needs_lock

    def receive(self, order: Order) -> None:
        """Handle an order from the daemon. Hooks are only queued here, and start in `act`."""
        match order:
            case Begin():
                self._lock.longest = order.longest  # the longest hook timeout
            case Arm() | ArmFenced():
                self._arm(order)
            case UseDevice():
                self._keeper.extend(dict(order.ends))
                self._keeper.use(order.path, order.timeout)
            case Disarm():
                self._keeper.forget(order.points)
                self._disarm(order.points)
            case Run():
                self._run(order)
            case Kill():
                self._kill(order.point)
            case WatchExpiry():
                self._expiry.watch(order.begin, order.end)
            case HostStopping():
                self._host_stopping = True
                self._keeper.keep_open = True
            case GuardPing():
                self._report(GuardPong(order.number))
            case _:
                assert_never(order)

    def lost(self) -> None:
        """Handle the daemon's exit: release every armed data point and drop queued orders."""
        self._daemon_exited = True
        self._keeper.retire()
        for point, state in list(self._points.items()):
            state.orders.clear()
            state.release_duration = None  # nobody is left to acknowledge a forced release
            if state.at is not None:
                self._force_release(point, state, LOST)
            self._kill_alive(state, LOST)
            self._advance_kill(state)
            self._forget_idle(point, state)

    def _advance_kill(self, state: GuardedPoint) -> None:
        """Count the time to stop from now, because the guard of a new daemon evicts this one."""
        if state.kill_at is not None and state.stop_time is not None:
            latest = self._clock() + min(state.stop_time, self._lock.longest)
            state.kill_at = min(state.kill_at, latest)
            self._watch_deadline(state.kill_at)

    def ended(self, number: int, failure: str | None, last_line: str = "") -> None:
        """Handle the exit of a hook.

        :param failure: a description of the exit status, or None on success.
        :param last_line: the last line of the hook's output.
        """
        running = self._running[number]
        reason = running.escalation.verdict or failure  # a hook that was signalled has failed
        step = running.step
        running.group_call.ended(None if reason is None else failed(step, reason, last_line))
        self._lock.ended((step.system, step.datum))
        self._proceed(running)

    def act(self, now: float | None = None) -> None:
        """Enforce deadlines and timeouts, and start pending hooks.

        :param now: the time up to which all orders have been read; defaults to the current time.
            After a stall, an unread order may already have renewed an expired deadline.
        """
        now = self._clock() if now is None else now
        if self._earliest_deadline is not None and now >= self._earliest_deadline:
            self._check_deadlines(now)
        overdue = [running for running in self._running.values() if running.escalation.due <= now]
        for running in overdue:
            self._escalate(running)
        for point in [point for point, at in self._deferred.items() if at <= now]:
            del self._deferred[point]
            self._pending[point] = None
        self._start_hooks_and_tend_device(now)
        self._unlock_if_idle()
        self._expiry.act(now)

    def _start_hooks_and_tend_device(self, now: float) -> None:
        """Take the lock if there is work, and do what is possible with or without it."""
        needs_lock = self._needs_lock()
        locked = needs_lock and self._lock.take(now, self._note)
        self._keeper.act(locked=locked)  # first, to learn whether the device was left armed
        if locked:
            self._start_pending(now)
            self._keeper.act(locked=True)  # an `alive` may have armed the device
        elif needs_lock and self._is_superseded(now):
            self._abandon()

    def _unlock_if_idle(self) -> None:
        if not self._needs_lock():
            self._lock.give_up()
            self._keeper.unlocked()

    def _is_superseded(self, now: float) -> bool:
        """Return whether the daemon has exited, no hook runs, and a newer guard has the lock."""
        return self._daemon_exited and not self._running and self._lock.denied(now)

    def due(self) -> float | None:
        """Return when `act` must be called next, or None if only an event can create work."""
        times = [running.escalation.due for running in self._running.values()]
        times += self._deferred.values()
        if self._earliest_deadline is not None:
            times.append(self._earliest_deadline)
        if self._needs_lock():
            if not self._lock.held:
                times.append(self._lock.next_attempt(self._clock()))
            elif self._pending:
                times.append(self._clock())  # the next batch of hooks starts at once
        device_due = self._keeper.due(locked=self._lock.held)
        if device_due is not None:
            times.append(device_due)
        if self._expiry.due is not None:
            times.append(self._expiry.due)
        return min(times, default=None)

    def _arm(self, order: Arm | ArmFenced) -> None:
        """Set deadlines. From a forced release until the daemon disarms, they only move a kill."""
        if isinstance(order, ArmFenced):
            # The ends come first: the keeper ignores the deadline of a lease without one.
            self._keeper.extend(dict(order.ends))
            order = order.arm
        self._keeper.serve_until(order.deadlines)
        for call in order.downs:
            self._state((call.system, call.datum)).down = call
        stop_times = dict(order.stop_times)
        for point, deadline in order.deadlines:
            state = self._state(point)
            if state.release_duration is None:
                state.plan_kill(deadline, stop_times.get(point))
            if state.kill_at is not None:
                self._watch_deadline(state.kill_at)
            if not state.was_forced:
                state.at = deadline
                self._watch_deadline(deadline)

    def _watch_deadline(self, deadline: float) -> None:
        self._earliest_deadline = (
            deadline if self._earliest_deadline is None else min(self._earliest_deadline, deadline)
        )

    def _disarm(self, points: Iterable[Point]) -> None:
        for point in points:
            state = self._points.get(point)
            if state is not None:
                state.disarm()
                # The daemon disarms only what is down, so it has run any `down` that is still
                # queued here itself. Running it again could undo a later `alive`, because the
                # system may no longer be exclusive, and its hooks then bypass the guard.
                for order in state.take_orders("down"):
                    self._report(Ended(order.number, failure=None, duration=0.0))
                self._forget_idle(point, state)

    def _run(self, order: Run) -> None:
        """Queue a hook. A `down` shares the result of one that is running or was forced."""
        call = order.call
        point = call.system, call.datum
        state = self._state(point)
        if call.event == "down":
            if state.release_duration is not None:  # a forced release has already done it
                self._report(Ended(order.number, None, state.release_duration))
                return
            if state.running is not None and state.runs("down"):
                state.running.orders.append(order)
                return
            self._kill_alive(state, "the down hook was requested")
        state.orders.append(order)
        # Any queued `alive`, this order or an earlier one, fails at once without a valid deadline.
        refusal = state.refusal(self._clock())
        if refusal is not None:
            self._refuse_alives(state, refusal)
        self._pending[point] = None

    def _kill(self, point: Point) -> None:
        state = self._points.get(point)
        if state is None:
            return
        self._refuse_alives(state, "cancelled")
        self._kill_alive(state, "the lease was lost")
        self._forget_idle(point, state)

    def _check_deadlines(self, now: float) -> None:
        """Force the release of each expired data point, and find the next deadline."""
        self._earliest_deadline = None
        for point, state in self._points.items():
            self._check_kill(point, state, now)
            if state.at is None:
                continue
            if state.at > now:
                self._watch_deadline(state.at)
            elif not state.runs("down"):  # if that `down` fails, the deadline is watched again
                self._force_release(point, state, PASSED)

    def _check_kill(self, point: Point, state: GuardedPoint, now: float) -> None:
        """Once a data point's time to stop is over, have a `down` kill its units without delay."""
        if state.kill_at is None:
            return
        if state.kill_at > now:
            self._watch_deadline(state.kill_at)
            return
        state.kill_at = None
        state.is_overdue = True
        self._note(KILLING.format(*point))
        self._deferred.pop(point, None)
        self._pending[point] = None
        running = state.running
        if running is not None and running.call.with_kill != running.call:
            running.replaced = True  # systemd continues its job
            signal = running.kill(self._clock(), "the lease is about to end")
            if signal is not None:
                self._hooks.signal(running.number, signal)

    def _force_release(self, point: Point, state: GuardedPoint, reason: str) -> None:
        state.begin_forced_release(reason)
        self._report(ForcedRelease(point, ReleaseStage.BEGAN, reason))
        self._refuse_alives(state, reason)
        self._kill_alive(state, reason)
        self._pending[point] = None

    def _kill_alive(self, state: GuardedPoint, reason: str) -> None:
        running = state.running
        if running is not None and state.runs("alive"):
            signal = running.kill(self._clock(), reason)
            if signal is not None:
                self._hooks.signal(running.number, signal)

    def _refuse_alives(self, state: GuardedPoint, reason: str) -> None:
        """Fail every queued `alive` of a data point."""
        for order in state.take_orders("alive"):
            self._refuse(order, reason)

    def _refuse(self, order: Run, reason: str) -> None:
        self._report(Ended(order.number, f"{order.call.hook.name}: {reason}", duration=0.0))

    def _escalate(self, running: RunningCall) -> None:
        signal = running.escalate(self._clock())
        step = running.step
        if signal is not None:
            self._hooks.signal(running.number, signal)
        else:
            self._note(
                f"{step.system}: {step.event} {step.subject} has not exited after SIGKILL"
                f" (uninterruptible sleep, state D?); {step.datum} is blocked until it exits"
            )

    def _start_pending(self, now: float) -> None:
        """Start the hooks of up to `BATCH` pending data points. Requires the lock."""
        starts_left = BATCH
        for point in list(self._pending):
            if not starts_left:
                return
            del self._pending[point]
            state = self._points.get(point)
            if state is None or state.running is not None:
                continue
            if state.is_overdue:
                self._lock.cut_short(point, now)
            blocked_until = self._lock.blocked_until(point, now)
            if blocked_until is not None:
                self._deferred[point] = blocked_until
            elif self._start_next(point, state, now):
                starts_left -= 1

    def _start_next(self, point: Point, state: GuardedPoint, now: float) -> bool:
        """Start a data point's next hook, if any, and return whether there was one.

        A requested `down` comes first, then that of a forced release, then an `alive`.
        """
        downs = state.take_orders("down")
        if downs:
            self._launch(point, state, downs[0].call, downs)
            return True
        forced_down_due = state.release_cause is not None and point not in self._deferred
        if forced_down_due and state.down is not None:
            self._launch(point, state, state.down, orders=[])
            return True
        alives = state.take_orders("alive")
        while alives:
            order = alives.pop(0)
            refusal = state.refusal(now)
            if refusal is None:
                state.orders += alives
                self._launch(point, state, order.call, [order])
                return True
            self._refuse(order, refusal)
        self._forget_idle(point, state)
        return False

    def _launch(self, point: Point, state: GuardedPoint, call: HookCall, orders: list[Run]) -> None:
        """Start a call, whose result answers `orders`; a forced release has none."""
        self._last_call_number += 1
        timeout = extended(call.timeout, self._timeouts.get((point, call.event), 0))
        call = call._replace(timeout=timeout)
        if state.is_overdue:
            call = call.with_kill
        running = RunningCall(self._last_call_number, call, self._clock(), orders)
        state.running = running
        self._running[running.number] = running
        self._deferred.pop(point, None)
        self._proceed(running)

    def _proceed(self, running: RunningCall) -> None:
        """Start the next program of a call, or finish the call if none is left."""
        group_call = running.group_call
        while (step := running.proceed(self._clock())) is not None:
            refusal = self._admit_alive(running.call) if step.event == "alive" else None
            if refusal is not None:  # the state changed while earlier members of the group ran
                group_call.ended(f"{step.hook.name}: {refusal}")
            elif step.hook.provided:
                # Fenced VIPs without a service have no program to run: the kernel removes them.
                group_call.ended(None)
            else:
                start_error = self._start_program(running, step)
                if start_error is None:
                    return  # the program is running, and `ended` continues the call
                group_call.ended(start_error)
        self._finish(running, group_call.failure)

    def _admit_alive(self, call: HookCall) -> str | None:
        """Arm the device for a fenced data point; return why `alive` must not start, or None."""
        point = call.system, call.datum
        state = self._points[point]
        refusal = state.refusal(self._clock()) or self._keeper.admit(point)
        return refusal or state.refusal(self._clock())  # arming takes time

    def _start_program(self, running: RunningCall, step: HookCall) -> str | None:
        """Start one program and report its PID; return the error if it cannot be started."""
        if not step.hook.argv:
            return no_executable(step)
        point = step.system, step.datum
        # A hook can outlive this guard, so the lock's record tells a successor to wait for it.
        # It is written before the start too, in case this guard dies before it knows the PID.
        self._lock.extend(point, self._limit_without_pid(running, step))
        try:
            pid = self._hooks.start(running.number, step, running.limit)
        except (OSError, ValueError) as error:
            self._lock.ended(point)
            return not_started(step, error)
        self._lock.extend(point, running.limit, pid)
        for order in running.orders:
            self._report(Started(order.number, pid))
        return None

    def _limit_without_pid(self, running: RunningCall, step: HookCall) -> float:
        """Return until when a successor must wait for a program whose PID it does not know."""
        if step.hook.units:  # systemd orders the jobs of a unit itself
            return self._clock() + SLACK
        return running.limit

    def _finish(self, running: RunningCall, failure: str | None) -> None:
        """Report the result of a call, and update its data point; `failure` is None on success."""
        call = running.call
        now = self._clock()
        point = call.system, call.datum
        state = self._points[point]
        del self._running[running.number]
        state.running = None
        if running.replaced:
            self._repeat(point, state, running)
            return
        self._count_timeouts(point, running, failure)
        stays_guarded = call.is_partial_stop and state.refusal(now) is None
        if call.event == "down" and failure is None and not stays_guarded:
            self._keeper.released(point)
        for order in running.orders:
            self._report(Ended(order.number, failure, now - running.began))
        if call.event == "down":
            if (stays_guarded or running.disarmed) and state.at is not None:
                # If the daemon disarmed the data point while this `down` ran, it has claimed and
                # armed it again. The deadline belongs to that new claim, so it must stay too.
                self._watch_deadline(state.at)
            elif failure is None:
                self._released(point, state, now - running.began)
            else:
                self._down_failed(point, state, failure, now)
        if point not in self._deferred:
            self._pending[point] = None
        self._forget_idle(point, state)

    def _repeat(self, point: Point, state: GuardedPoint, running: RunningCall) -> None:
        """Queue the orders of a replaced `down` again, in place of reporting its failure."""
        state.orders[:0] = running.orders
        if state.at is not None:
            self._watch_deadline(state.at)
        self._pending[point] = None

    def _count_timeouts(self, point: Point, running: RunningCall, failure: str | None) -> None:
        """Count a timeout, which extends the next call's. Only a success resets the count."""
        key = point, running.call.event
        if running.late:
            self._timeouts[key] = self._timeouts.get(key, 0) + 1
        elif failure is None:
            self._timeouts.pop(key, None)

    def _released(self, point: Point, state: GuardedPoint, duration: float) -> None:
        """Disarm a data point after a successful `down`, which completes any forced release."""
        state.at = None
        state.cancel_kill()
        if state.release_cause is not None:
            state.release_cause = None
            self._report(ForcedRelease(point, ReleaseStage.ENDED, "", duration))
            if not self._daemon_exited:  # remember it until the daemon disarms the data point
                state.release_duration = duration

    def _down_failed(self, point: Point, state: GuardedPoint, reason: str, now: float) -> None:
        """Watch the deadline again after a failed `down`, or retry if the release is forced."""
        if state.at is not None:
            self._watch_deadline(state.at)
        if state.release_cause is not None:
            state.failures += 1
            self._deferred[point] = now + pause(state.failures)
            self._report(ForcedRelease(point, ReleaseStage.FAILED, reason))

    def _needs_lock(self) -> bool:
        """Return whether this guard must take or keep the lock."""
        if self._running or self._pending or self._keeper.needs_lock:
            return True
        if self._daemon_exited:
            # A new daemon's guard can take over between two retries, but it knows of no kill.
            return any(state.kill_at is not None for state in self._points.values())
        return bool(self._deferred) or self.armed  # a release must not have to wait for it

    def _abandon(self) -> None:
        """Forget all data points, and leave their release and the device to a newer guard."""
        if self.armed:
            self._note("a newer instance has taken over and will release the remaining resources")
        self._keeper.hand_over()
        self._points.clear()
        self._pending.clear()
        self._deferred.clear()
        self._earliest_deadline = None

    def _state(self, point: Point) -> GuardedPoint:
        return self._points.setdefault(point, GuardedPoint())

    def _forget_idle(self, point: Point, state: GuardedPoint) -> None:
        if state.idle:
            self._points.pop(point, None)
            self._pending.pop(point, None)
            self._deferred.pop(point, None)

    def _note(self, text: str) -> None:
        self._report(Note(text))
