"""Runs each hook as a process with a timeout, and logs its output."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol, runtime_checkable

from twisted.internet.defer import Deferred, fail, succeed

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.errors import HookFailed
from flip.process.programs.call import (
    Call,
    EventCall,
    HookCall,
    HookResult,
    arguments,
    environment,
    failed,
    no_executable,
    not_started,
    verdict,
)
from flip.process.programs.child import Child, Ended, Received
from flip.process.programs.escalation import Escalation
from flip.process.programs.groups import GroupCall
from flip.process.programs.output import HookOutput
from flip.process.programs.running_hooks import RunningHooks

_log = Logger()


class Runner(Protocol):
    """Runs hooks; a failed hook's Deferred fails with `HookFailed`."""

    def run(self, call: HookCall) -> Deferred[HookResult]: ...


@runtime_checkable
class Provider(Runner, Protocol):
    """A built-in replacement for hooks (`Hook.provided`) that handles data points in bulk."""

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[list[HookResult | HookFailed]]:
        """Run `alive` or `down` for several data points; fires with the result of each call."""

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Return the data points whose presence on this host is uncertain without a check."""

    def has_expired(self, system: str, datum: str) -> bool:
        """Return whether a held data point has expired, and is about to be reported as lost."""


class HookProcesses(Runner, Protocol):
    """A `Runner` that can also terminate hooks, so that they do not outlive the daemon."""

    def tell(self, call: EventCall) -> Deferred[HookResult]:
        """Run a program that receives an event; cancelling the Deferred kills it."""

    def end_former(self) -> None:
        """Kill the hooks that this node's previous run left behind; call this before `run`."""

    def end_all(self) -> Deferred[None]:
        """Terminate all hooks and refuse new ones; fires when each has exited or is stuck."""


class _Process(Protocol):
    pid: int

    def watch(self, received: Received, ended: Ended) -> None: ...

    def signal_session(self, number: int) -> None: ...

    def reapProcess(self) -> None: ...


Spawn = Callable[[Any, Sequence[bytes], Mapping[bytes, bytes], bytes], _Process]


class HookRunner:
    """Starts hook processes and supervises them until they exit.

    :param reactor: provides IReactorTime and IReactorFDSet.
    :param environ: the daemon's environment, which each hook inherits as it is at its start.
    :param spawn: starts a process; see `Child`.
    :param running_hooks: records running hooks so that the next run can kill them; optional.
    """

    def __init__(
        self,
        reactor: Any,
        environ: Mapping[str, str],
        spawn: Spawn = Child,
        running_hooks: RunningHooks | None = None,
    ) -> None:
        self._reactor = reactor
        self._environ = environ
        self._spawn = spawn
        self._running_hooks = running_hooks
        self._runs: set[_Run] = set()
        self._shutdown: Deferred[None] | None = None  # set by `end_all`; fires after the last run

    def end_former(self) -> None:
        """Kill the hooks that the previous run recorded; the state directory must be locked."""
        if self._running_hooks is not None:
            self._running_hooks.end_former()

    def end_all(self) -> Deferred[None]:
        """Terminate all hooks, with SIGKILL if necessary, and refuse new ones.

        :returns: fires when every hook has exited or has survived SIGKILL.
        """
        shutdown: Deferred[None] = Deferred()
        self._shutdown = shutdown
        for run in list(self._runs):
            run.terminate("flip is shutting down")
        return shutdown if self._runs else succeed(None)

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a hook as ``HOOK datum config``, once for each member of a group, in sequence.

        A hook is finished when its process exits, even if it leaves background processes.
        Cancelling the Deferred kills the hook without a grace period.

        :returns: fires with the result, or fails with `HookFailed` if the hook could not be
            started, exited with a non-zero status, was killed or timed out.
        """
        if len(call.members) > 1:
            return run_group(call, self._run_one, self._reactor.seconds)
        return self._run_one(call)

    def tell(self, call: EventCall) -> Deferred[HookResult]:
        """Run a program that receives an event, with the same timeout and errors as a hook."""
        return self._run_one(call)

    def _run_one(self, call: Call) -> Deferred[HookResult]:
        if not call.hook.argv:
            return fail(HookFailed(no_executable(call), clean=True))
        if self._shutdown is not None:
            message = f"{call.hook.name}: not started because flip is shutting down"
            return fail(HookFailed(message, clean=True))
        started = self._reactor.seconds()
        try:
            inherited = {
                os.fsencode(name): os.fsencode(text) for name, text in self._environ.items()
            }
            environ = environment(call, inherited)
            process = self._spawn(self._reactor, arguments(call), environ, call.given)
        except (OSError, ValueError) as error:
            return fail(HookFailed(not_started(call, error), clean=True))
        if self._running_hooks is not None:
            self._running_hooks.add(process.pid)
        run = _Run(self._reactor, call, process, started, self._forget)
        self._runs.add(run)
        process.watch(run.output.received, run.exited)  # may call `exited` synchronously
        return run.done

    def _forget(self, run: _Run, pid: int, *, has_exited: bool) -> None:
        """Stop tracking a hook that has exited, or has survived SIGKILL and so stays on record."""
        if has_exited and self._running_hooks is not None:
            self._running_hooks.remove(pid)
        last = self._runs == {run}
        self._runs.discard(run)
        if last and self._shutdown is not None:
            self._reactor.callLater(0, self._shutdown.callback, None)  # after the hook's own result


class _Forget(Protocol):
    """See `HookRunner._forget`."""

    def __call__(self, run: _Run, pid: int, *, has_exited: bool) -> None: ...


class _Run:
    """A running hook with its timeout, output and result.

    The hook is terminating from the first signal on, which a timeout, `terminate` or a cancellation
    sends. It counts as exited once its process is reaped, with or without a signal.

    :ivar done: fires when the process exits. A cancellation fails it at once instead, but the run
        still continues until the exit.
    """

    def __init__(
        self,
        reactor: Any,
        call: Call,
        process: _Process,
        started: float,
        forget: _Forget,
    ) -> None:
        self.done: Deferred[HookResult] = Deferred(self._cancelled)
        self._reactor = reactor
        self._call = call
        self._process = process
        # Debug level is enough for frequent calls, because a failure quotes the last line.
        log_stdout = _log.debug if call.frequent else _log.info
        log_stderr = _log.debug if call.frequent else _log.warn
        self.output = HookOutput(
            lambda line: self._log_output(log_stdout, line),
            lambda line: self._log_output(log_stderr, line),
        )
        self._started = started
        self._forget = forget
        self._escalation = Escalation(started, call.timeout)
        self._timers = Timers(reactor)
        self._timers.start(call.timeout, self._escalate)

    @property
    def _is_terminating(self) -> bool:
        return self._escalation.verdict is not None

    @property
    def _has_exited(self) -> bool:
        return self._timers.stopped  # only `exited` stops them

    def terminate(self, reason: str) -> None:
        """Start terminating the hook, unless that has already begun."""
        if not self._is_terminating and not self.done.called:
            self._escalation.reason = reason
            _log.warn("{system}: {event} {datum}: {reason}", **self._names(), reason=reason)
            self._timers.clear()
            self._escalate()

    def _escalate(self) -> None:
        # After a stall, timers run before SIGCHLD is handled, so the hook may have exited.
        self._process.reapProcess()
        if self._has_exited:
            return
        now = self._reactor.seconds()
        number = self._escalation.escalate(now)
        if number is not None:
            self._send(number, now)
            return
        _log.error(
            "{system}: {event} {datum}: process {pid} has not exited after SIGKILL"
            " (uninterruptible sleep, state D?); {datum} is blocked until it exits",
            **self._names(),
            pid=self._process.pid,
        )
        self._forget(self, self._process.pid, has_exited=False)

    def _cancelled(self, done: Deferred[HookResult]) -> None:
        now = self._reactor.seconds()
        number = self._escalation.kill(now, "cancelled")
        if number is not None:
            self._send(number, now)
        done.errback(HookFailed(f"{self._call.hook.name}: cancelled and killed"))

    def _send(self, number: signal.Signals, now: float) -> None:
        self._timers.start(self._escalation.due - now, self._escalate)
        try:
            self._process.signal_session(number)
        except OSError as error:
            _log.error(
                "{system}: {event} {datum}: cannot send {name} to process {pid}: {error}",
                **self._names(),
                name=number.name,
                pid=self._process.pid,
                error=error.strerror,
            )

    def exited(self, code: int | None) -> None:
        """Handle the exit of the process; see `Child.watch`."""
        self._timers.stop()
        self._forget(self, self._process.pid, has_exited=True)
        dropped = self.output.ended()
        if dropped is not None:
            self._log_output(_log.debug if self._call.frequent else _log.warn, dropped)
        if self.done.called:
            return  # it was cancelled
        reason = self._escalation.verdict or verdict(code)
        if reason is None:
            self.done.callback(HookResult(self._reactor.seconds() - self._started))
            return
        died_of_signal = code is not None and code < 0
        killed = self._is_terminating or died_of_signal
        details = failed(self._call, reason, self.output.last)
        self.done.errback(HookFailed(details, killed=killed, exit_status=None if killed else code))

    def _log_output(self, log: Callable[..., None], line: str) -> None:
        log("{system}: {event} {datum} output: {line}", **self._names(), line=line)

    def _names(self) -> dict[str, str]:
        call = self._call
        system = call.system or "(shared)"  # a shared check has none
        return {"system": system, "event": call.event, "datum": call.subject}


def run_group(
    call: HookCall, run: Callable[[HookCall], Deferred[HookResult]], seconds: Callable[[], float]
) -> Deferred[HookResult]:
    """Run a call for each of its members; see `GroupCall`.

    Cancelling the Deferred cancels the running program and skips the rest.

    :param run: runs a call with one member; fails with `HookFailed`.
    :param seconds: returns the current time.
    :returns: fires with the result, or fails with `HookFailed`.
    """
    group_call = GroupCall(call, least=call.timeout / len(call.members))
    running: list[Deferred[HookResult]] = []  # holds only the current program, for `cancelled`

    def cancelled(_: object) -> None:
        group_call.abandon()
        running[-1].cancel()

    async def run_members() -> HookResult:
        began = seconds()
        succeeded = 0
        failures: list[HookFailed] = []
        while (step := group_call.next(seconds())) is not None:
            running[:] = [run(step)]
            try:
                await running[-1]
            except HookFailed as error:
                group_call.ended(error.details)
                failures.append(error)
            else:
                group_call.ended(None)
                succeeded += 1
        if group_call.failure is not None:
            # The failure is `clean` if it leaves nothing behind. With `undo`, the first failure
            # starts the rollback, so any further failure is one of the rollback.
            rollback_failures = failures[1:]
            undone = call.undo is not None and bool(failures) and not rollback_failures
            nothing_ran = succeeded == 0 and all(error.clean for error in failures)
            raise HookFailed(
                group_call.failure,
                clean=undone or nothing_ran,
                killed=any(error.killed for error in failures),
            )
        return HookResult(seconds() - began)

    done: Deferred[HookResult] = Deferred(cancelled)
    Deferred.fromCoroutine(run_members()).addCallbacks(done.callback, done.errback)
    return done
