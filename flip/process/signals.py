"""What each signal means to a node: docs/start/install.md has the table.

Only SIGKILL, and the signals of a crash, end a node without its `down` hooks.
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

from flip.log import Logger
from flip.process.output import Output

SAME_WISH = 1.0  # seconds: `timeout` and wrappers send a Ctrl-C's signal twice at once
LAST_WORDS = 0.3  # seconds for the log, when the end must be now

STOPPED_BY_TERMINAL = {signal.SIGTTIN, signal.SIGTTOU}
CRASHES = {
    signal.SIGABRT, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGSEGV, signal.SIGSYS,
    signal.SIGTRAP,
}  # fmt: skip
HARMLESS = {signal.SIGCHLD, signal.SIGCONT, signal.SIGURG, signal.SIGWINCH}
OWN = {signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM, signal.SIGINT, signal.SIGHUP}

Reaction = Callable[[int], None]

_log = Logger()


class Signals:
    """The signals of one process.

    :param reactor: an `IReactorCore` that also has handlers for SIGTERM and SIGINT.
    :param output: the files of the log.
    :param reload: takes the configuration anew, and says in the log what came of it.
    """

    def __init__(self, reactor: Any, output: Output, reload: Callable[[], object]) -> None:
        self._reactor = reactor
        self._output = output
        self._reload = reload
        self._asked: float | None = None  # when somebody asked for the end first
        self._at_terminal = False

    def listen(self) -> None:
        """Take them all; after the last fork, and before the reactor runs."""
        self._at_terminal = sys.stdin is not None and sys.stdin.isatty()
        for number in STOPPED_BY_TERMINAL:  # `stty tostop` would freeze who writes to it
            signal.signal(number, signal.SIG_IGN)
        self._take(signal.SIGHUP, self._hung_up)
        if self._output.files:
            signal.signal(signal.SIGUSR1, signal.SIG_DFL)  # twistd's would move what is moved
        self._take(signal.SIGUSR1, self._renew)
        for number in (signal.SIGUSR2, signal.SIGTSTP):
            self._take(number, self._refuse)
        # Timers, limits and keys that would kill the node: all of them want it to end.
        for number in signal.valid_signals() - CRASHES - HARMLESS - OWN:
            self._take(number, self._end)
        # The reactor takes these two when it begins to run, and remembers which one came.
        self._reactor.callWhenRunning(self._follow_reactor)
        for number in (signal.SIGTERM, signal.SIGINT):
            # A shell's script has what it starts in the background ignore Ctrl-C.
            if signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
                signal.signal(number, self._too_early)

    def leaving(self) -> None:
        """The node stops, for whatever reason."""
        if self._asked is None:
            self._asked = time.monotonic()

    def _take(self, number: int, react: Reaction) -> None:
        # What somebody ignores (nohup) or handles (a debugger) is not ours.
        if signal.getsignal(number) is signal.SIG_DFL:
            signal.signal(number, lambda number, frame: react(number))

    def _too_early(self, number: int, frame: FrameType | None) -> None:
        # An earlier life may have left something here, which only a node that runs can let go of.
        self._reactor.callWhenRunning(os.kill, os.getpid(), number)

    def _follow_reactor(self) -> None:
        for number, stop in (
            (signal.SIGTERM, self._reactor.sigTerm),
            (signal.SIGINT, self._reactor.sigInt),
        ):
            if signal.getsignal(number) in (stop, self._too_early):  # or else it is a debugger's
                signal.signal(number, self._stop_by(stop))

    def _stop_by(self, stop: Callable[..., None]) -> Callable[[int, FrameType | None], None]:
        def handle(number: int, frame: FrameType | None) -> None:
            if self._asked is None:
                self.leaving()
                stop(number, frame)
            elif number == signal.SIGINT and time.monotonic() - self._asked >= SAME_WISH:
                self._output.finish(LAST_WORDS)
                os._exit(128 + number)
            else:
                self._say("{name} again: this node is leaving already", number)

        return handle

    def _end(self, number: int) -> None:
        if self._asked is None:
            self.leaving()
            self._say("{name}: this node leaves", number)
            atexit.register(os._exit, 128 + number)  # as shells have it; not with a core dump
            self._reactor.callFromThread(self._stop)

    def _stop(self) -> None:
        with suppress(ReactorNotRunning):
            self._reactor.stop()

    def _hung_up(self, number: int) -> None:
        if self._at_terminal:
            self._say("the terminal was closed: leaving", number)
            self._reactor.callFromThread(self._stop)
        else:
            self._output.renew()
            self._reactor.callFromThread(self._reload)

    def _renew(self, number: int) -> None:
        if not self._output.files:  # syslog's, or an observer of somebody else's
            self._refuse(number)
            return
        self._output.renew()
        self._say("{name}: the log goes on here", number)  # by this its file is opened anew

    def _refuse(self, number: int) -> None:
        why = "a node that stands still is voted down" if number == signal.SIGTSTP else "no meaning"
        self._say(f"{{name}} is ignored: {why}", number)

    def _say(self, text: str, number: int) -> None:
        self._reactor.callFromThread(lambda: _log.warn(text, name=_name(number)))


def _name(number: int) -> str:
    try:
        return signal.Signals(number).name
    except ValueError:  # between SIGRTMIN and SIGRTMAX
        return f"signal {number}"
