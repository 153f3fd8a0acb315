"""The production guard logic, running in its own simulated process.

The guard is the lease watchdog: a separate process that runs the hooks of exclusive systems, and
releases their resources when a lease ends, even if the daemon is frozen or dead. This module gives
the production `GuardCore` a simulated pipe, lock file and hooks.
"""

from __future__ import annotations

import math
import signal
from collections.abc import Callable, Mapping

from twisted.internet.defer import Deferred, succeed

from flip.base.points import Point
from flip.base.timers import Timers
from flip.guard.core import GuardCore
from flip.guard.fencing import DeviceAccess
from flip.guard.messages import Order, Report
from flip.guard.remote import RemoteGuard
from flip.guard.running import SLACK, grace
from flip.guard.takeover import LockWaiter, OrphanedHook
from flip.process.programs.call import HookCall
from flip.simulation.hooks import NARROWLY, SimulatedHooks, begin, finish, is_affected, run_units
from flip.simulation.machine import Machine
from flip.simulation.processes import DAEMON
from flip.simulation.reactor import VirtualReactor
from flip.simulation.watchdog import DEVICE, WatchdogHandle


def simulated_guard(
    machine: Machine, reactor: VirtualReactor, runner: SimulatedHooks, longest: float
) -> RemoteGuard:
    """Return a guard for the machine's daemon.

    :param reactor: the daemon's reactor.
    :param runner: runs the hooks of non-exclusive systems.
    :param longest: the longest hook timeout, in seconds.
    """
    return RemoteGuard(
        reactor,
        lambda received, lost: GuardProcess(machine, reactor, received, lost),
        runner,
        SimulatedGuardLock(machine, DAEMON),
        longest,
        DeviceAccess(WatchdogHandle(machine.watchdog, reactor.at_end), lambda path: path or DEVICE),
    )


class GuardProcess:
    """One guard process and the daemon's connection to it (`flip.guard.handle.GuardLink`).

    Orders and reports are delivered in sequence through the receiver's reactor, so a frozen process
    reads them when it resumes and a dead process never does.

    :param received: called in the daemon with each report.
    :param lost: called in the daemon when the guard has exited.
    """

    def __init__(
        self,
        machine: Machine,
        daemon: VirtualReactor,
        received: Callable[[Report], None],
        lost: Callable[[], None],
    ) -> None:
        self.pid = next(machine.processes.pids)
        self.name = f"flip-guard {self.pid}"
        self.reactor = machine.processes.spawn(self.name)
        if machine.processes.guards_starve:
            self.reactor.freeze()
        self._machine = machine
        self._daemon = daemon
        self._received = received
        self._lost = lost
        self._timers = Timers(self.reactor)
        self._hooks = GuardedHooks(machine, self)
        lock = LockWaiter(SimulatedGuardLock(machine, self.name))
        device = WatchdogHandle(machine.watchdog, self.reactor.at_end)
        self._core = GuardCore(
            self.reactor.seconds,
            self._hooks,
            lock,
            self._send_report,
            device,
            machine.stack.remove_expired,
        )
        self.reactor.at_end.append(self._exited)
        daemon.at_end.append(self._daemon_ended)

    def send(self, order: Order) -> None:
        """Send an order from the daemon to the guard."""
        self.deliver(lambda: self._core.receive(order))

    def flush(self) -> None:
        """Do nothing, because orders are not buffered."""

    def close(self) -> Deferred[None]:
        """Close the daemon's end of the connection."""
        self._daemon_ended()
        return succeed(None)

    def kill(self) -> None:
        """Kill the guard immediately, as SIGKILL does."""
        if not self.reactor.dead:
            self._machine.processes.end(self.name)

    def kill_session(self, pid: int) -> None:
        """Do nothing, because an `alive` hook has already died with its guard."""

    def deliver(self, happens: Callable[[], None]) -> None:
        """Run a callback in the guard process, then let the guard do any work that is due."""

        def react() -> None:
            happens()
            self._act_soon()

        self.reactor.deliver(react)

    def ended(self, number: int, failure: str | None) -> None:
        """Notify the guard that a hook has exited."""
        self.deliver(lambda: self._core.ended(number, failure))

    def _exited(self) -> None:
        self._hooks.guard_ended()
        self._daemon.deliver(self._lost)

    def _daemon_ended(self) -> None:
        """Notify the guard that the daemon's end of the pipe has closed, for any reason."""
        self.deliver(self._core.lost)

    def _send_report(self, report: Report) -> None:
        self._daemon.deliver(lambda: self._received(report))

    def _act_soon(self) -> None:
        # Like the real process, read all pending input before acting.
        if not self.reactor.dead:
            self._timers.ensure(0, self._act)

    def _act(self) -> None:
        """Let the guard do its due work; then exit, or sleep until its next deadline."""
        if self.reactor.dead:
            return
        self._core.act()
        if self._core.finished:
            self._machine.processes.end(self.name)
            return
        due = self._core.due()
        self._timers.start(
            math.inf if due is None else due - self.reactor.seconds(), self._act_soon
        )


class SimulatedGuardLock:
    """One process's handle to the machine's guard lock file, used by a guard or the daemon."""

    def __init__(self, machine: Machine, process: str) -> None:
        self._machine = machine
        self._process = process

    def take(self) -> Mapping[Point, OrphanedHook] | None:
        """Take the lock and return the hooks that its last holder left; None if it is held."""
        machine = self._machine
        if machine.processes.guard_lock_holder not in (None, self._process):
            return None
        machine.processes.guard_lock_holder = self._process
        orphans = machine.processes.left_running
        machine.processes.left_running = {}
        return orphans

    def give_up(self) -> None:
        """Release the lock."""
        self._machine.processes.guard_lock_holder = None

    def extend(self, point: Point, until: float, pid: int | None = None) -> None:
        """Record until when a data point's hook may run; an `until` of 0 removes the record."""
        if until:
            self._machine.processes.left_running[point] = OrphanedHook(until, pid)
        else:
            self._machine.processes.left_running.pop(point, None)

    def remains(self, pid: int) -> bool:
        """Return whether the hook with this process ID is still running."""
        return pid in self._machine.hooks.guarded

    def kill(self, pid: int, until: float) -> None:
        """Do nothing: a simulated hook has no children, and its own timer has ended it."""

    def evict(self) -> None:
        """Kill the guard that holds the lock, if any."""
        holder = self._machine.processes.guard_lock_holder
        if holder in self._machine.processes.guards:
            self._machine.processes.end(holder)


class GuardedHooks:
    """The hooks run by one guard, which succeed, fail or hang as configured on the machine.

    The guard stops hooks early with SIGTERM and SIGKILL. An `alive` hook dies with its guard; a
    `down` hook keeps running until it finishes or receives its own SIGALRM.
    """

    def __init__(self, machine: Machine, guard: GuardProcess) -> None:
        self._machine = machine
        self._guard = guard
        # By the number that the guard gave it: each running hook, and the function that ends it.
        self._running: dict[int, tuple[HookCall, Callable[[bool, str | None], None]]] = {}

    def start(self, number: int, call: HookCall, limit: float) -> int:
        """Start a hook and return its process ID; its alarm follows `call.timeout`, not `limit`."""
        machine = self._machine
        pid = next(machine.processes.pids)
        machine.hooks.guarded.add(pid)
        begin(machine, call)

        def end(good: bool, failure: str | None) -> None:
            if pid not in machine.hooks.guarded:
                return  # it has already ended, or the machine has lost power
            machine.hooks.guarded.remove(pid)
            del self._running[number]
            finish(machine, call, good)
            self._guard.ended(number, failure)

        self._running[number] = call, end
        if call.hook.units:
            run_units(machine, call, lambda: pid in machine.hooks.guarded, end)
        else:
            self._plan(call, end)
        return pid

    def signal(self, number: int, number_of_signal: signal.Signals) -> None:
        """Send a signal to a hook; a hanging hook ignores SIGTERM."""
        run = self._running.get(number)
        if run is not None:
            call, end = run
            hangs = not call.hook.units and is_affected(call, self._machine.faults.hanging_hooks)
            if number_of_signal == signal.SIGKILL or not hangs:
                end(False, f"killed by {number_of_signal.name}")

    def guard_ended(self) -> None:
        """Kill the running `alive` hooks after the guard has exited or been killed."""
        for call, end in list(self._running.values()):
            if call.event == "alive":
                end(False, "killed by SIGKILL")

    def _plan(self, call: HookCall, end: Callable[[bool, str | None], None]) -> None:
        """Schedule the end of a hook, as the machine's faults determine."""
        # Use the machine's clock, because timeouts are measured with it.
        machine = self._machine
        duration = machine.hooks.duration.draw(machine.rng)
        if is_affected(call, machine.faults.slow_hooks):
            before_term = call.timeout - grace(call.timeout)  # when the guard sends SIGTERM
            duration = max(duration, NARROWLY * before_term)
        alarm = call.timeout + SLACK  # the hook's own limit, in case its guard does not kill it
        if is_affected(call, machine.faults.hanging_hooks) or duration >= alarm:
            machine.clock.after(alarm, lambda: end(False, "killed by SIGALRM"))
            return
        good = not is_affected(call, machine.faults.failing_hooks)
        failure = None if good else "exit status 1"
        machine.clock.after(duration, lambda: end(good, failure))
