"""``twistd flip``: its options, what keeps it from starting, its clock and its end."""

from __future__ import annotations

import atexit
import copy
import gc
import json
import os
import sys
import time
from collections.abc import Callable
from io import StringIO
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from hamcrest import (
    assert_that,
    close_to,
    contains_string,
    empty,
    equal_to,
    greater_than,
    has_entries,
    has_length,
    has_properties,
    instance_of,
    is_,
)
from twisted.internet import reactor
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.error import ReactorNotRunning
from twisted.internet.task import Clock
from twisted.python.usage import UsageError
from twisted.scripts.twistd import ServerOptions  # type: ignore[attr-defined]  # not in __all__
from twisted.trial.unittest import SynchronousTestCase

import flip.daemon
from flip import log
from flip.checks.resolver import ThreadedResolver
from flip.config import load
from flip.daemon import Daemon
from flip.errors import CannotListen, StateDirectoryInUse
from flip.journal.disk import DirectoryLock
from flip.log import LEVELS
from flip.process.reactor import use_monotonic_clock
from flip.process.signals import Signals
from flip.programs.hooks import Hook
from flip.reconciler.restart_ticket import MutedVips, RestartTicket
from flip.reconciler.shutdown import Shutdown
from flip.tap import BAD_CONFIGURATION, Options, makeService
from tests.cluster.case import STORY
from tests.matchers import all_of, not_

HOUR = 3600.0


class OptionsTests(SynchronousTestCase):
    """The command line after ``twistd flip``."""

    def parse(self, *words: str) -> Options:
        options = Options()
        options.parseOptions(words)
        return options

    def test_defaults(self) -> None:
        """Without options or a flip.json here, the node uses the system's file."""
        assert_that(self.parse(), has_entries(config="/etc/flip/flip.json", id=None))

    def test_given(self) -> None:
        """A file and an id, short or long."""
        expected = has_entries(config="a.json", id="flip1")
        assert_that(self.parse("-c", "a.json", "--id", "flip1"), expected)
        assert_that(self.parse("--config=a.json", "--id=flip1"), expected)

    def twistd(self, *words: str) -> ServerOptions:
        options = ServerOptions()
        options.parseOptions(words)
        return options

    def test_foreground(self) -> None:
        """Several nodes run in one directory: in the foreground there is no pidfile."""
        assert_that(self.twistd("-n", "flip", "--id", "flip1")["pidfile"], equal_to(""))

    def test_daemon(self) -> None:
        """A daemon's pidfile has its node's name."""
        assert_that(
            self.twistd("flip", "--id", "flip1")["pidfile"],
            equal_to(os.path.abspath("flip-flip1.pid")),
        )
        self.patch(os, "environ", os.environ | {"FLIP_ID": "flip2"})
        assert_that(self.twistd("flip")["pidfile"], equal_to(os.path.abspath("flip-flip2.pid")))

    def test_pidfile(self) -> None:
        """A pidfile that was asked for stays."""
        for words in (("-n", "--pidfile=a.pid"), ("--pidfile=a.pid",)):
            options = self.twistd(*words, "flip", "--id=flip1")
            assert_that(options["pidfile"], equal_to(os.path.abspath("a.pid")))

    def test_unknown(self) -> None:
        """Anything else is an error, not ignored."""
        self.assertRaises(UsageError, self.parse, "--ids", "flip1")


class TapTestCase(SynchronousTestCase):
    """Has a configuration file, a standard error to look at, and a clock to spoil."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).resolve()
        self.directory.mkdir()
        for name in ("ip_up", "ip_down"):
            hook = self.directory / name
            hook.write_text("#!/bin/sh\n")
            hook.chmod(0o700)
        self.stderr = StringIO()
        self.patch(sys, "stderr", self.stderr)
        self.patch(reactor, "seconds", reactor.seconds)
        pluggable: Any = reactor
        self.addCleanup(pluggable.installNameResolver, pluggable.nameResolver)
        self.patch(log, "_threshold", log._threshold)
        given = os.environ.pop("FLIP_ID", None)
        if given is not None:
            self.addCleanup(os.environ.__setitem__, "FLIP_ID", given)

    def file(self, **changes: Any) -> str:
        """Write the story's configuration with some settings changed."""
        # The control socket is never opened here, and its path has to be short.
        paths = {"state_dir": str(self.directory / "state_dir"), "control": "/nowhere/control"}
        path = self.directory / "flip.json"
        # 32 bytes in base64 are used as they are: nothing is stretched.
        settings = {"id": "flip", "key": "a" * 43 + "="} | paths | changes
        path.write_text(json.dumps(STORY | settings))
        return str(path)


class MakeServiceTests(TapTestCase):
    """From options to a service."""

    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(gc.unfreeze)

    def make(self, path: str, id: str | None = None) -> Daemon:
        """What these options make, which must be a daemon."""
        service = makeService({"config": path, "id": id})
        assert isinstance(service, Daemon), service
        return service

    def test_names(self) -> None:
        """They are not looked up by the threads that write to the disk."""
        self.make(self.file())
        pluggable: Any = reactor
        assert_that(pluggable.nameResolver, instance_of(ThreadedResolver))

    def test_node(self) -> None:
        """The service runs the node that the file names, or the one that --id names."""
        path = self.file()
        for id, expected in ((None, "flip"), ("flip1", "flip1")):
            assert_that(self.make(path, id).node.config.id, equal_to(expected))
        os.environ["FLIP_ID"] = "flip2"
        self.addCleanup(os.environ.pop, "FLIP_ID")
        assert_that(self.make(path).node.config.id, equal_to("flip2"))
        assert_that(self.stderr.getvalue(), equal_to(""))

    def test_garbage(self) -> None:
        """What was imported is not looked through while the node is built: that takes its time."""
        self.make(self.file())
        assert_that(gc.get_freeze_count(), greater_than(10_000))

    def test_log_level(self) -> None:
        """The file's log_level holds from then on."""
        makeService({"config": self.file(log_level="error"), "id": None})
        assert_that(log._threshold, is_(LEVELS["error"]))

    def refuse(self, path: str) -> str:
        """What is printed about a configuration that must be refused."""
        refusal = self.assertRaises(SystemExit, makeService, {"config": path, "id": None})
        assert_that(refusal.code, equal_to(BAD_CONFIGURATION))
        # No chained error: a traceback would hide the report.
        assert_that(refusal, has_properties(__cause__=None, __suppress_context__=True))
        return self.stderr.getvalue()

    def test_configuration(self) -> None:
        """Everything that is wrong with the file is printed."""
        said = self.refuse(self.file(quorum=9, ping_timeout="soon"))
        assert_that(said, all_of(contains_string("quorum"), contains_string("ping_timeout")))

    def test_no_file(self) -> None:
        """A file that is not there is named."""
        assert_that(self.refuse("nowhere.json"), contains_string("nowhere.json"))

    def test_hooks(self) -> None:
        """All hooks are found at start, never at failover."""
        for name in ("ip_up", "ip_down"):
            (self.directory / name).chmod(0o600)
        said = self.refuse(self.file())
        assert_that(said, all_of(contains_string("ip_up"), contains_string("ip_down")))

    def test_arbiter_needs_no_hooks(self) -> None:
        """A server without systems runs no hooks, and needs none."""
        (self.directory / "ip_up").chmod(0o600)
        assert_that(self.make(self.file(id="flip2")).node._hooks, empty())

    def test_guard(self) -> None:
        """Servers that list an exclusive system have a guard; it starts with the node."""
        exclusive = copy.deepcopy(STORY["cluster"])
        exclusive["system"]["ip"]["exclusive"] = True
        for id, cluster, needed in (
            ("flip", exclusive, True),
            ("flip2", exclusive, False),  # an arbiter
            ("flip", STORY["cluster"], False),
        ):
            guard = self.make(self.file(id=id, cluster=cluster)).node._guard
            assert_that(guard is not None, equal_to(needed))
            if guard is not None:
                assert_that(guard.condition.pid, equal_to(None))


class ClockTests(TapTestCase):
    """The reactor's clock."""

    def test_step_of_the_wall_clock(self) -> None:
        """When the wall clock is set, timers neither wait longer nor fire sooner."""
        use_monotonic_clock(reactor)
        before = reactor.seconds()
        call = reactor.callLater(HOUR, int)
        wall = time.time
        for step in (-HOUR, HOUR):
            self.patch(time, "time", lambda step=step: wall() + step)
            assert_that(reactor.seconds(), close_to(before, 60))
            assert_that(call.getTime(), close_to(before + HOUR, 60))
        call.cancel()

    def test_suspend(self) -> None:
        """Time in which the machine sleeps counts, where the system can tell."""
        asked: list[int] = []

        def read(number: int) -> float:
            asked.append(number)
            return 5.0

        clock = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
        self.patch(time, "clock_gettime", read)
        use_monotonic_clock(reactor)
        assert_that(reactor.seconds(), equal_to(5.0))
        assert_that(asked, equal_to([clock]))


class StoppableReactor:
    """Counts how often it is asked to stop."""

    def __init__(self) -> None:
        self.stops = 0
        self.callLater = Clock().callLater

    def seconds(self) -> float:
        return 0.0

    def callFromThread(self, call: Callable[[], None]) -> None:
        call()

    def stop(self) -> None:
        self.stops += 1
        if self.stops > 1:
            raise ReactorNotRunning


class DaemonTests(TapTestCase):
    """The process around the node."""

    def setUp(self) -> None:
        super().setUp()
        self.patch(Signals, "listen", lambda signals: None)

    def daemon(self, **changes: Any) -> Daemon:
        self.reactor = StoppableReactor()
        config = load(self.file(**changes), id="flip", environ={})
        hook = Hook("true", ("/bin/true",))
        return Daemon(config, self.reactor, {"ip": {"alive": hook, "down": hook}})

    def test_cannot_start(self) -> None:
        """What an operator can mend is one line in the log, and an error that twistd tells on."""
        self.patch(sys, "excepthook", sys.excepthook)
        logged: list[str] = []
        self.patch(flip.daemon._log, "critical", lambda format, error: logged.append(str(error)))
        daemon = self.daemon()
        lock = DirectoryLock(self.directory / "state_dir")
        (self.directory / "state_dir").mkdir()
        lock.acquire()
        self.addCleanup(lock.release)
        # Of an Exception twistd tells its first process, and takes the pidfile away; else that
        # process would wait in the terminal for ever.
        error = self.assertRaises(StateDirectoryInUse, daemon.startService)
        assert_that(logged, equal_to([str(error)]))
        sys.excepthook(type(error), error, error.__traceback__)
        assert_that(self.stderr.getvalue(), equal_to(""))

    def test_garbage(self) -> None:
        """What start-up has made is not looked through again: that would stop the node."""
        daemon = self.daemon()
        self.patch(daemon.node, "startService", lambda: None)
        self.patch(daemon.control, "startService", lambda: None)
        self.patch(daemon._reporter, "start", lambda parts: None)
        self.patch(daemon._hooked, "start", lambda reconciler: None)
        daemon.node.parts = SimpleNamespace(reconciler=None, notifiers=[], hooked=[])
        self.addCleanup(gc.unfreeze)
        self.patch(gc, "collect", lambda: 0)  # it would take seconds in a process with all tests
        daemon.startService()
        assert_that(gc.get_freeze_count(), greater_than(10_000))

    def test_hooks_find_the_gate(self) -> None:
        """`ip_up` learns where to leave its announcements while the node has no quorum."""
        daemon = self.daemon()
        assert_that(daemon._runner._environ[b"FLIP_GATE"].decode(), equal_to(daemon._hooked.name))

    def test_muting_outlasts_exec(self) -> None:
        """The descriptor that keeps VIPs muted passes to the next run."""
        daemon = self.daemon()
        with open(os.devnull) as file:
            daemon.node.next_ticket = RestartTicket(0.0, muted_hooked=MutedVips(file.fileno()))
            daemon._state_for_next_run()
            assert_that(os.get_inheritable(file.fileno()))

    def test_node_before_control(self) -> None:
        """At the end ``flip status`` can be asked until the node has left."""
        daemon = self.daemon()
        left: Deferred[None] = Deferred()
        ends: list[str] = []

        def end_control() -> Deferred[None]:
            ends.append("control")
            return succeed(None)

        self.patch(daemon.node, "stopService", lambda: left)
        self.patch(daemon.control, "stopService", end_control)
        daemon.node.shutdown = Shutdown(self.reactor, None, None)
        stopped = daemon.stopService()
        self.assertNoResult(stopped)
        assert_that(ends, empty())
        left.callback(None)
        self.successResultOf(stopped)
        assert_that(ends, equal_to(["control"]))

    def test_error_while_stopping(self) -> None:
        """It goes to the log: whoever stops the process asks for no result."""
        daemon = self.daemon()
        self.patch(daemon.node, "stopService", lambda: fail(KeyError("a bug")))
        self.successResultOf(daemon.stopService())
        assert_that(self.flushLoggedErrors(KeyError), has_length(1))

    def test_must_not_go_on(self) -> None:
        """A node that has to give way ends the process, with an error."""
        at_exit: list[tuple[object, ...]] = []
        self.patch(atexit, "register", lambda *call: at_exit.append(call))
        daemon = self.daemon()
        for _ in range(2):  # also when a signal was faster
            daemon.node._failed()
        assert_that(self.reactor.stops, equal_to(2))
        assert_that(at_exit[0], equal_to((os._exit, BAD_CONFIGURATION)))

    def test_warnings(self) -> None:
        """What is doubtful in the configuration is logged when the node starts."""
        said: list[str] = []
        self.patch(flip.daemon._log, "warn", lambda format, doubt: said.append(str(doubt)))
        self.patch(sys, "excepthook", sys.excepthook)
        daemon = self.daemon(key="short")

        def refuse() -> None:
            raise CannotListen("(taken)")

        self.patch(daemon.node, "startService", refuse)
        self.assertRaises(CannotListen, daemon.startService)
        assert_that(said, not_(empty()))
        assert_that(said[0], contains_string("key"))
