"""Runs hooks: one process each, with a time limit, its output in the log."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Protocol, runtime_checkable

from twisted.internet.defer import Deferred, fail, succeed

from flip.errors import HookFailed
from flip.log import Logger
from flip.programs.call import (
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
from flip.programs.child import Child, Ended, Received
from flip.programs.escalation import Escalation
from flip.programs.groups import GroupCall
from flip.programs.output import HookOutput
from flip.programs.running_hooks import RunningHooks

__all__ = ["HookCall", "HookProcesses", "HookResult", "HookRunner", "Provider", "Runner"]

_log = Logger()


class Runner(Protocol):
    """Runs one hook; the Deferred fails with `HookFailed`."""

    def run(self, call: HookCall) -> Deferred[HookResult]: ...


@runtime_checkable
class Provider(Runner, Protocol):
    """Does by itself what hooks would do (`Hook.provided`), and so for many at the cost of few."""

    def run_all(self, calls: Sequence[HookCall]) -> Deferred[list[HookResult | HookFailed]]:
        """Run `alive` and `down` for several data points; fires with how each of them ended."""

    def doubtful(self, system: str, data: Iterable[str]) -> list[str]:
        """Of which of these it is not known without a `check` that they are here."""


class HookProcesses(Runner, Protocol):
    """Runs hooks, and ends those that must not outlive the process that ran them."""

    def tell(self, call: EventCall) -> Deferred[HookResult]:
        """Run a program that takes its input from the environment; cancelling kills it."""

    def end_former(self) -> None:
        """Kill what a former process of this node left running; before the first `run`."""

    def end_all(self) -> Deferred[None]:
        """End what runs, and start nothing more; fires when nothing runs, or cannot be ended."""


class _Process(Protocol):
    pid: int

    def watch(self, received: Received, ended: Ended) -> None: ...

    def signal_group(self, number: int) -> None: ...

    def reapProcess(self) -> None: ...


Spawn = Callable[[Any, Sequence[bytes], Mapping[bytes, bytes], bytes], _Process]


class HookRunner:
    """Starts hooks and sees them end.

    :param reactor: for IReactorTime and IReactorFDSet.
    :param environ: the daemon's environment, which hooks inherit.
    :param spawn: starts a process; see `Child`.
    :param running_hooks: where the next process finds what this one leaves running; None: nowhere.
    """

    def __init__(
        self,
        reactor: Any,
        environ: Mapping[str, str],
        spawn: Spawn = Child,
        running_hooks: RunningHooks | None = None,
    ) -> None:
        self._reactor = reactor
        self._environ = {os.fsencode(name): os.fsencode(value) for name, value in environ.items()}
        self._spawn = spawn
        self._running_hooks = running_hooks
        self._runs: set[_Run] = set()
        self._ended: Deferred[None] | None = None

    def end_former(self) -> None:
        """Kill the hooks on the roll that still run; the roll must be this process's alone."""
        if self._running_hooks is not None:
            self._running_hooks.end_former()

    def end_all(self) -> Deferred[None]:
        """Terminate what runs, kill what does not heed that, and start nothing more.

        :returns: fires when nothing runs any more, or what does cannot be killed.
        """
        ended = self._ended = Deferred()
        for run in list(self._runs):
            run.give_up("flip ends")
        return ended if self._runs else succeed(None)

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a hook as ``HOOK datum config``, for one member of a group after the other.

        It has ended when its process exits, whatever it left in the background.
        To cancel the Deferred kills the hook at once, without grace.

        :returns: fires with the result, or fails with `HookFailed`: it could not be
            started, exited with another status than 0, was killed, or took too long.
        """
        if len(call.members) > 1:
            return run_group(call, self._run_one, self._reactor.seconds)
        return self._run_one(call)

    def tell(self, call: EventCall) -> Deferred[HookResult]:
        """Run a program that is told something; it ends, and fails, as a hook does."""
        return self._run_one(call)

    def _run_one(self, call: Call) -> Deferred[HookResult]:
        if not call.hook.argv:
            return fail(HookFailed(no_executable(call), clean=True))
        if self._ended is not None:
            return fail(HookFailed(f"{call.hook.name}: not started, flip ends", clean=True))
        started = self._reactor.seconds()
        try:
            environ = environment(call, self._environ)
            process = self._spawn(self._reactor, arguments(call), environ, call.given)
        except (OSError, ValueError) as error:
            return fail(HookFailed(not_started(call, error), clean=True))
        if self._running_hooks is not None:
            self._running_hooks.enter(process.pid)
        run = _Run(self._reactor, call, process, started, self._over)
        self._runs.add(run)
        process.watch(run.output.received, run.ended)  # it may end in this very call
        return run.done

    def _over(self, run: _Run, pid: int, ended: bool) -> None:
        """A hook has ended, or cannot be ended."""
        if ended and self._running_hooks is not None:
            self._running_hooks.strike(pid)
        last = self._runs == {run}
        self._runs.discard(run)
        if last and self._ended is not None:
            self._reactor.callLater(0, self._ended.callback, None)  # its result comes first


class _Run:
    """One hook that runs: its clock, its output, its verdict."""

    def __init__(
        self,
        reactor: Any,
        call: Call,
        process: _Process,
        started: float,
        over: Callable[[_Run, int, bool], None],
    ) -> None:
        self.done: Deferred[HookResult] = Deferred(self._cancelled)
        self._reactor = reactor
        self._call = call
        self._process = process
        # When it fails, the last that it said is told in any case.
        said, complained = (_log.debug, _log.debug) if call.frequent else (_log.info, _log.warn)
        self.output = HookOutput(
            lambda line: self._say(said, line), lambda line: self._say(complained, line)
        )
        self._started = started
        self._over = over
        self._escalation = Escalation(started, call.timeout)
        self._ended = False
        self._timer = reactor.callLater(call.timeout, self._press)

    def give_up(self, reason: str) -> None:
        """Terminate it now, unless that is under way."""
        if self._escalation.verdict is None and not self.done.called:
            self._escalation.reason = reason
            _log.warn("{system}: {event} {datum}: {reason}", **self._names(), reason=reason)
            self._timer.cancel()
            self._press()

    def _press(self) -> None:
        # After a stall of the daemon its timers come first; the hook may have ended.
        self._process.reapProcess()
        if self._ended:
            return
        now = self._reactor.seconds()
        number = self._escalation.press(now)
        if number is not None:
            self._send(number, now)
            return
        _log.error(
            "{system}: {event} {datum}: process {pid} does not end although it was killed"
            " (stuck in the kernel, state D?); until it does, {datum} stays as it is",
            **self._names(),
            pid=self._process.pid,
        )
        self._over(self, self._process.pid, False)

    def _cancelled(self, done: Deferred[HookResult]) -> None:
        now = self._reactor.seconds()
        number = self._escalation.kill(now, "cancelled")
        if number is not None:
            self._timer.cancel()
            self._send(number, now)
        done.errback(HookFailed(f"{self._call.hook.name}: cancelled, and killed"))

    def _send(self, number: signal.Signals, now: float) -> None:
        self._timer = self._reactor.callLater(self._escalation.due - now, self._press)
        try:
            self._process.signal_group(number)
        except OSError as error:
            _log.error(
                "{system}: {event} {datum}: cannot send {name} to process {pid}: {error}",
                **self._names(),
                name=number.name,
                pid=self._process.pid,
                error=error.strerror,
            )

    def ended(self, code: int | None) -> None:
        """Its process has exited; see `Child.watch`."""
        self._ended = True
        self._over(self, self._process.pid, True)
        if self._timer.active():
            self._timer.cancel()
        unsaid = self.output.ended()
        if unsaid is not None:
            self._say(_log.debug if self._call.frequent else _log.warn, unsaid)
        if self.done.called:
            return
        why = self._escalation.verdict or verdict(code)
        if why is None:
            self.done.callback(HookResult(self._reactor.seconds() - self._started))
            return
        killed = self._escalation.verdict is not None or (code is not None and code < 0)
        self.done.errback(HookFailed(failed(self._call, why, self.output.last), killed=killed))

    def _say(self, log: Callable[..., None], line: str) -> None:
        log("{system}: {event} {datum} says: {line}", **self._names(), line=line)

    def _names(self) -> dict[str, str]:
        call = self._call
        return {"system": call.system, "event": call.event, "datum": call.subject}


def run_group(
    call: HookCall, run: Callable[[HookCall], Deferred[HookResult]], seconds: Callable[[], float]
) -> Deferred[HookResult]:
    """Run a call for all of its members.

    To cancel the Deferred cancels the program that runs, and nothing follows.

    :param run: runs a call with one member; fails with `HookFailed`.
    :param seconds: the clock.
    :returns: fires with the result, or fails with `HookFailed`.
    """
    group_call = GroupCall(call, call.timeout / len(call.members))
    running: list[Deferred[HookResult]] = []

    def cancelled(_: object) -> None:
        group_call.abandon()
        running[-1].cancel()

    async def go() -> HookResult:
        began, well = seconds(), 0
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
                well += 1
        if group_call.failure is not None:
            # One failure of something that is undone is that of the member itself.
            undone = call.undo is not None and len(failures) == 1
            raise HookFailed(
                group_call.failure,
                clean=undone or (well == 0 and all(error.clean for error in failures)),
                killed=any(error.killed for error in failures),
            )
        return HookResult(seconds() - began)

    done: Deferred[HookResult] = Deferred(cancelled)
    Deferred.fromCoroutine(go()).addCallbacks(done.callback, done.errback)
    return done
