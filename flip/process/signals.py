"""A node's signal handling; docs/reference/cli.md lists the effect of each signal.

Only SIGKILL, crash signals and a repeated Ctrl-C end a node without running its `down` hooks.
"""

from __future__ import annotations

import atexit
import os
import signal
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Any

from twisted.internet.error import ReactorNotRunning

from flip.base.log import Logger
from flip.process.output import Output
from flip.process.reexec import accept_signals

REPEAT_WINDOW = 1.0  # seconds; `timeout` and other wrappers deliver one Ctrl-C twice
FLUSH_TIMEOUT = 0.3  # seconds to flush the log before a forced exit

_SIGNAL_STATUS = 128  # shells add this to the number of the signal that has ended a process
STOPPED_BY_TERMINAL = {signal.SIGTTIN, signal.SIGTTOU}
CRASHES = {
    signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGSYS,
    signal.SIGTRAP,
}  # fmt: skip
HARMLESS = {signal.SIGCHLD, signal.SIGCONT, signal.SIGURG, signal.SIGWINCH}
# The signals that cannot be caught, or that have their own handling.
OWN = {signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM, signal.SIGINT, signal.SIGHUP}

Reaction = Callable[[int], None]

_log = Logger()


class Signals:
    """The daemon's signal handlers.

    SIGTERM and SIGINT have three handlers in turn:

    1. Until the reactor runs, `_repeat_when_running` postpones the signal.
    2. The reactor installs its own handlers when it starts.
    3. `_follow_reactor` then wraps those with `_stop_by`, which handles repeated signals.

    Other signals go through `_install`, which replaces only the default action. The first handler
    that `listen` gives a signal therefore stays.

    :param reactor: an `IReactorCore` that also has handlers for SIGTERM and SIGINT.
    :param output: the log destinations to reopen or flush.
    :param reload: reloads the configuration and logs the result.
    :ivar stop_signalled: whether a signal has asked this process to exit.
    """

    def __init__(self, reactor: Any, output: Output, reload: Callable[[], object]) -> None:
        self._reactor = reactor
        self._output = output
        self._reload = reload
        self._leaving_since: float | None = None  # the time at which shutdown was first requested
        self._at_terminal = False
        self.stop_signalled = False

    def listen(self) -> None:
        """Install the handlers; call this after the last fork and before the reactor runs."""
        self._at_terminal = sys.stdin is not None and sys.stdin.isatty()
        # with `stty tostop`, writing the log would stop the node
        for number in STOPPED_BY_TERMINAL:
            signal.signal(number, signal.SIG_IGN)
        self._install(signal.SIGHUP, self._on_hangup)
        if self._output.files:
            # Let `_install` replace twistd's handler, which would rotate the log again.
            signal.signal(signal.SIGUSR1, signal.SIG_DFL)
        self._install(signal.SIGUSR1, self._reopen_log)
        for number in (signal.SIGUSR2, signal.SIGTSTP):
            self._install(number, self._ignore)
        # Every other signal that is fatal by default starts a graceful shutdown. `_install` skips
        # those that were handled or ignored above.
        for number in signal.valid_signals() - CRASHES - HARMLESS - OWN:
            self._install(number, self._on_fatal_signal)
        # The reactor's own handlers must still run, because they record which signal arrived.
        self._reactor.callWhenRunning(self._follow_reactor)
        for number in (signal.SIGTERM, signal.SIGINT):
            # Shell scripts start background jobs with SIGINT ignored; leave that unchanged.
            if signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
                signal.signal(number, self._repeat_when_running)
        accept_signals()

    def leaving(self) -> None:
        """Record that shutdown has begun, whatever the cause."""
        if self._leaving_since is None:
            self._leaving_since = time.monotonic()

    def _install(self, number: int, react: Reaction) -> None:
        # Leave a signal alone if it is ignored (nohup) or already handled (a debugger).
        if signal.getsignal(number) is signal.SIG_DFL:
            signal.signal(number, lambda number, frame: react(number))

    def _repeat_when_running(self, number: int, frame: FrameType | None) -> None:
        # Defer the signal: only a running node can release what its previous run left behind.
        self._reactor.callWhenRunning(os.kill, os.getpid(), number)

    def _follow_reactor(self) -> None:
        """Wrap the handlers for SIGTERM and SIGINT that the reactor has installed."""
        for number, stop in (
            (signal.SIGTERM, self._reactor.sigTerm),
            (signal.SIGINT, self._reactor.sigInt),
        ):
            # Any other handler belongs to a debugger.
            if signal.getsignal(number) in (stop, self._repeat_when_running):
                signal.signal(number, self._stop_by(stop))

    def _stop_by(self, stop: Callable[..., None]) -> Callable[[int, FrameType | None], None]:
        """Return a handler that calls `stop` once; a later Ctrl-C forces an exit."""

        def handle(number: int, frame: FrameType | None) -> None:
            self.stop_signalled = True
            if self._leaving_since is None:
                self.leaving()
                stop(number, frame)
                return
            is_new_request = time.monotonic() - self._leaving_since >= REPEAT_WINDOW
            if number == signal.SIGINT and is_new_request:
                self._output.finish(FLUSH_TIMEOUT)
                os._exit(_SIGNAL_STATUS + number)
            else:
                self._warn("received {name}, already shutting down", number)

        return handle

    def _on_fatal_signal(self, number: int) -> None:
        """Shut down gracefully after a signal that would otherwise be fatal."""
        self.stop_signalled = True
        if self._leaving_since is None:
            self.leaving()
            self._warn("received {name}, shutting down", number)
            atexit.register(os._exit, _SIGNAL_STATUS + number)  # without a core dump
            self._reactor.callFromThread(self._stop)

    def _stop(self) -> None:
        with suppress(ReactorNotRunning):
            self._reactor.stop()

    def _on_hangup(self, number: int) -> None:
        """Handle SIGHUP: shut down at a terminal, and otherwise reopen the log and reload."""
        if self._at_terminal:
            self.stop_signalled = True
            self._warn("terminal closed, shutting down", number)
            self._reactor.callFromThread(self._stop)
        else:
            self._output.renew()
            self._reactor.callFromThread(self._reload)

    def _reopen_log(self, number: int) -> None:
        if not self._output.files:  # the log goes to syslog or a custom observer
            self._ignore(number)
            return
        self._output.renew()
        # Writing this line reopens the file.
        self._warn("received {name}, log reopened", number)

    def _ignore(self, number: int) -> None:
        suspends = number == signal.SIGTSTP
        reason = "peers would declare a suspended node down" if suspends else "flip does not use it"
        self._warn(f"ignoring {{name}}: {reason}", number)

    def _warn(self, text: str, number: int) -> None:
        """Log a warning from a signal handler; ``{name}`` in the text stands for the signal."""
        self._reactor.callFromThread(lambda: _log.warn(text, name=_name(number)))


def _name(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:  # between SIGRTMIN and SIGRTMAX
        return f"signal {number}"
