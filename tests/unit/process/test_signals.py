"""Tests for `flip.process.signals`."""

from __future__ import annotations

import atexit
import os
import signal
import sys
import time
from collections.abc import Callable
from io import StringIO
from signal import Signals as Signal
from typing import Any

from hamcrest import assert_that, empty, equal_to
from twisted.internet.error import ReactorNotRunning
from twisted.trial.unittest import SynchronousTestCase

from flip.process import signals
from flip.process.output import Output
from flip.process.signals import CRASHES, HARMLESS, REPEAT_WINDOW, Signals

IGNORED_BY_PYTHON = {Signal.SIGPIPE, Signal.SIGXFSZ}


class FakeReactor:
    """A reactor that records the signal that stopped it."""

    def __init__(self) -> None:
        self.stopped_by: list[int] = []
        self.calls: list[tuple[Callable[..., None], tuple[Any, ...]]] = []

    def callWhenRunning(self, call: Callable[..., None], *args: Any) -> None:
        self.calls.append((call, args))

    def run(self) -> None:
        """Install the SIGTERM handler as Twisted does, and run the startup calls."""
        signal.signal(signal.SIGTERM, self.sigTerm)
        for call, args in self.calls:
            call(*args)

    def callFromThread(self, call: Callable[..., None], *args: Any, **words: Any) -> None:
        call(*args, **words)

    def sigTerm(self, number: int, frame: object) -> None:
        self.stopped_by.append(number)

    def sigInt(self, number: int, frame: object) -> None:
        self.stopped_by.append(number)

    def stop(self) -> None:
        if self.stopped_by:
            raise ReactorNotRunning
        self.stopped_by.append(0)


class Terminal(StringIO):
    """A standard input that is a terminal."""

    def isatty(self) -> bool:
        return True


class SignalTests(SynchronousTestCase):
    """Signal handling, with simulated signals."""

    def setUp(self) -> None:
        self.handlers: dict[int, Any] = dict.fromkeys(signal.valid_signals(), signal.SIG_DFL)
        for number in IGNORED_BY_PYTHON:
            self.handlers[number] = signal.SIG_IGN
        self.patch(signal, "signal", self.handlers.__setitem__)
        self.patch(signal, "getsignal", self.handlers.__getitem__)
        self.patch(sys, "stdin", StringIO())
        self.exits: list[int] = []
        self.patch(os, "_exit", self.exits.append)
        self.at_exit: list[tuple[Any, ...]] = []
        self.patch(atexit, "register", lambda *call: self.at_exit.append(call))
        self.reported: list[str] = []
        self.patch(signals._log, "warn", lambda text, name: self.reported.append(name))
        self.now = 0.0
        self.patch(time, "monotonic", lambda: self.now)
        self.patch(os, "kill", lambda pid, number: self.send(number))
        self.listen()
        self.reactor.run()

    def listen(self) -> None:
        self.reactor = FakeReactor()
        Signals(self.reactor, Output(), lambda: self.reported.append("reload")).listen()

    def send(self, number: int) -> None:
        self.handlers[number](number, None)

    def test_every_catchable_fatal_signal_is_handled(self) -> None:
        """Signals that indicate a crash are exempt."""
        kill = {
            number
            for number, handler in self.handlers.items()
            if handler is signal.SIG_DFL and number not in CRASHES | HARMLESS
        }
        assert_that(kill, equal_to({Signal.SIGKILL, Signal.SIGSTOP}))

    def test_signal_during_startup_is_deferred_until_the_reactor_runs(self) -> None:
        """The node must first release the leftovers of an earlier run."""
        for number in (signal.SIGTERM, signal.SIGINT):
            self.handlers[number] = signal.SIG_DFL
            self.listen()
            self.send(number)
            assert_that(self.reactor.stopped_by, empty())
            self.reactor.run()
            assert_that(self.reactor.stopped_by, equal_to([number]))

    def test_sigint_handler_of_twistd_debug_is_kept(self) -> None:
        self.listen()
        self.handlers[signal.SIGINT] = self.fail
        self.reactor.run()
        assert_that(self.handlers[signal.SIGINT], equal_to(self.fail))

    def test_repeated_sigterm_does_not_interrupt_the_graceful_stop(self) -> None:
        for self.now in (0.0, 0.1, 5.0):
            self.send(signal.SIGTERM)
        assert_that(self.reactor.stopped_by, equal_to([signal.SIGTERM]))
        assert_that(self.exits, empty())

    def test_second_sigint_exits_at_once_unless_it_follows_immediately(self) -> None:
        """Wrappers forward Ctrl-C, so one key press can arrive twice."""
        for self.now in (0.0, REPEAT_WINDOW / 2):
            self.send(signal.SIGINT)
        assert_that(self.exits, empty())
        self.now = REPEAT_WINDOW
        self.send(signal.SIGINT)
        assert_that(self.reactor.stopped_by, equal_to([signal.SIGINT]))
        assert_that(self.exits, equal_to([130]))

    def test_other_fatal_signals_stop_gracefully_and_set_the_exit_status(self) -> None:
        for number in (signal.SIGQUIT, signal.SIGALRM, signal.SIGXCPU, signal.SIGRTMIN + 3):
            self.setUp()
            self.send(number)
            self.send(number)
            assert_that(self.reactor.stopped_by, equal_to([0]))
            assert_that(self.at_exit, equal_to([(os._exit, 128 + number)]))

    def test_user_signals_and_sigtstp_are_only_logged(self) -> None:
        for number in (signal.SIGUSR1, signal.SIGUSR2, signal.SIGTSTP):
            self.send(number)
        assert_that(self.reported, equal_to(["SIGUSR1", "SIGUSR2", "SIGTSTP"]))
        assert_that(self.reactor.stopped_by, empty())

    def test_sighup_reloads_but_stops_a_node_on_a_terminal(self) -> None:
        self.send(signal.SIGHUP)
        assert_that(self.reactor.stopped_by, empty())
        assert_that(self.reported, equal_to(["reload"]))
        self.patch(sys, "stdin", Terminal())
        self.handlers[signal.SIGHUP] = signal.SIG_DFL
        self.listen()
        self.send(signal.SIGHUP)
        assert_that(self.reactor.stopped_by, equal_to([0]))

    def test_ignored_or_already_handled_signals_are_left_alone(self) -> None:
        """Examples are nohup and debuggers."""
        for number in (signal.SIGHUP, signal.SIGINT):
            self.handlers[number] = signal.SIG_IGN
        self.handlers[signal.SIGUSR2] = self.fail
        self.listen()
        self.reactor.run()
        for number in (signal.SIGHUP, signal.SIGINT):
            assert_that(self.handlers[number], equal_to(signal.SIG_IGN))
        assert_that(self.handlers[signal.SIGUSR2], equal_to(self.fail))
