"""``twistd flip``: its options, startup errors, clock and shutdown."""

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

import flip.node.daemon
from flip.base import log
from flip.base.log import LEVELS
from flip.cluster.consensus.acceptor_store import read
from flip.cluster.consensus.active_config import ActiveConfig
from flip.cluster.journal.disk import DirectoryLock
from flip.cluster.wire.seal import stretch
from flip.config import load
from flip.errors import BAD_CONFIGURATION, CannotListen, StateDirectoryInUse
from flip.monitoring.history.log_limit import LogLimit
from flip.node.daemon import Daemon
from flip.process import realtime
from flip.process.programs.call import Hook
from flip.process.reactor import use_monotonic_clock
from flip.process.signals import Signals
from flip.reconciler.checks.resolver import ThreadedResolver
from flip.reconciler.exits.shutdown import Shutdown
from flip.reconciler.restart_ticket import MutedVips, RestartTicket
from flip.tap import Options, makeService
from tests.simulated.scenarios.case import EXAMPLE_CONFIG
from tests.support.matchers import all_of, not_

HOUR = 3600.0


class OptionsTests(SynchronousTestCase):
    """The command line after ``twistd flip``."""

    def parse(self, *words: str) -> Options:
        options = Options()
        options.parseOptions(words)
        return options

    def test_default_configuration_is_the_system_wide_file(self) -> None:
        assert_that(self.parse(), has_entries(config="/etc/flip/flip.json", id=None))

    def test_config_and_id_options_are_parsed(self) -> None:
        expected = has_entries(config="a.json", id="flip1")
        assert_that(self.parse("-c", "a.json", "--id", "flip1"), expected)
        assert_that(self.parse("--config=a.json", "--id=flip1"), expected)

    def twistd(self, *words: str) -> ServerOptions:
        options = ServerOptions()
        options.parseOptions(words)
        return options

    def test_foreground_node_has_no_pidfile(self) -> None:
        """This allows several nodes to run in one directory."""
        assert_that(self.twistd("-n", "flip", "--id", "flip1")["pidfile"], equal_to(""))

    def test_daemon_pidfile_is_named_after_the_node(self) -> None:
        assert_that(
            self.twistd("flip", "--id", "flip1")["pidfile"],
            equal_to(os.path.abspath("flip-flip1.pid")),
        )
        self.patch(os, "environ", os.environ | {"FLIP_ID": "flip2"})
        assert_that(self.twistd("flip")["pidfile"], equal_to(os.path.abspath("flip-flip2.pid")))

    def test_explicit_pidfile_is_kept(self) -> None:
        for words in (("-n", "--pidfile=a.pid"), ("--pidfile=a.pid",)):
            options = self.twistd(*words, "flip", "--id=flip1")
            assert_that(options["pidfile"], equal_to(os.path.abspath("a.pid")))

    def test_unknown_option_is_a_usage_error(self) -> None:
        self.assertRaises(UsageError, self.parse, "--ids", "flip1")


class TapTestCase(SynchronousTestCase):
    """Provides a configuration file, captures stderr and restores the reactor's clock."""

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
        """Write the example configuration with some settings changed."""
        # The control socket is never opened here, and its path has to be short.
        paths = {"state_dir": str(self.directory / "state_dir"), "control": "/nowhere/control"}
        path = self.directory / "flip.json"
        # A key of 32 bytes in base64 is used as is, which skips key stretching.
        settings = {"id": "flip", "key": "a" * 43 + "="} | paths | changes
        path.write_text(json.dumps(EXAMPLE_CONFIG | settings))
        return str(path)


class MakeServiceTests(TapTestCase):
    """Building the service from the options."""

    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(gc.unfreeze)

    def make(self, path: str, id: str | None = None) -> Daemon:
        """Return the daemon that these options produce."""
        service = makeService({"config": path, "id": id})
        assert isinstance(service, Daemon), service
        return service

    def test_name_lookups_do_not_share_threads_with_disk_writes(self) -> None:
        self.make(self.file())
        pluggable: Any = reactor
        assert_that(pluggable.nameResolver, instance_of(ThreadedResolver))

    def test_node_id_comes_from_the_file_option_or_environment(self) -> None:
        path = self.file()
        for id, expected in ((None, "flip"), ("flip1", "flip1")):
            assert_that(self.make(path, id).node.config.id, equal_to(expected))
        os.environ["FLIP_ID"] = "flip2"
        self.addCleanup(os.environ.pop, "FLIP_ID")
        assert_that(self.make(path).node.config.id, equal_to("flip2"))
        assert_that(self.stderr.getvalue(), equal_to(""))

    def test_imported_objects_are_frozen_before_the_node_is_built(self) -> None:
        """Otherwise the garbage collector would scan them, which slows startup."""
        self.make(self.file())
        assert_that(gc.get_freeze_count(), greater_than(10_000))

    def test_foreground_node_raises_its_priority_before_it_is_built(self) -> None:
        raised = []
        self.patch(realtime, "precede", lambda: raised.append(nodaemon))
        for nodaemon in (False, True):
            options = Options()
            options.update(config=self.file(), id=None)
            options.parent = {"nodaemon": nodaemon}
            makeService(options)
        assert_that(raised, equal_to([True]))

    def test_configured_log_level_is_applied(self) -> None:
        makeService({"config": self.file(log_level="error"), "id": None})
        assert_that(log._threshold, is_(LEVELS["error"]))

    def refuse(self, path: str) -> str:
        """Assert that a configuration is rejected, and return the error output."""
        refusal = self.assertRaises(SystemExit, makeService, {"config": path, "id": None})
        assert_that(refusal.code, equal_to(BAD_CONFIGURATION))
        # No chained error: a traceback would hide the report.
        assert_that(refusal, has_properties(__cause__=None, __suppress_context__=True))
        return self.stderr.getvalue()

    def test_every_configuration_error_is_printed(self) -> None:
        output = self.refuse(self.file(quorum=9, ping_timeout="soon"))
        assert_that(output, all_of(contains_string("quorum"), contains_string("ping_timeout")))

    def test_missing_file_is_named_in_the_error(self) -> None:
        assert_that(self.refuse("nowhere.json"), contains_string("nowhere.json"))

    def test_unusable_hooks_are_reported_at_startup(self) -> None:
        for name in ("ip_up", "ip_down"):
            (self.directory / name).chmod(0o600)
        output = self.refuse(self.file())
        assert_that(output, all_of(contains_string("ip_up"), contains_string("ip_down")))

    def test_arbiter_needs_no_hooks(self) -> None:
        (self.directory / "ip_up").chmod(0o600)
        assert_that(self.make(self.file(id="flip2")).node._equipment.hooks, empty())

    def test_only_servers_of_an_exclusive_system_get_a_guard(self) -> None:
        """The guard process is not spawned until the node starts."""
        exclusive = copy.deepcopy(EXAMPLE_CONFIG["cluster"])
        exclusive["system"]["ip"]["exclusive"] = True
        for id, cluster, needed in (
            ("flip", exclusive, True),
            ("flip2", exclusive, False),  # an arbiter
            ("flip", EXAMPLE_CONFIG["cluster"], False),
        ):
            guard = self.make(self.file(id=id, cluster=cluster)).node.guard
            assert_that(guard is not None, equal_to(needed))
            if guard is not None:
                assert_that(guard.condition.pid, equal_to(None))


class ClockTests(TapTestCase):
    """The reactor's clock."""

    def test_wall_clock_step_does_not_affect_timers(self) -> None:
        use_monotonic_clock(reactor)
        before = reactor.seconds()
        call = reactor.callLater(HOUR, int)
        wall = time.time
        for step in (-HOUR, HOUR):
            self.patch(time, "time", lambda step=step: wall() + step)
            assert_that(reactor.seconds(), close_to(before, 60))
            assert_that(call.getTime(), close_to(before + HOUR, 60))
        call.cancel()

    def test_clock_counts_suspended_time_where_supported(self) -> None:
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
        hooks = {"ip": {"alive": hook, "down": hook}}
        loaded = ActiveConfig(config, hooks, tuple(map(stretch, config.keys)), file={}, shared={})
        return Daemon(self.reactor, loaded, read(None, lambda: "storage"))

    def test_startup_error_is_logged_once_and_raised_without_a_traceback(self) -> None:
        self.patch(sys, "excepthook", sys.excepthook)
        logged: list[str] = []
        self.patch(
            flip.node.daemon._log, "critical", lambda format, error: logged.append(str(error))
        )
        daemon = self.daemon()
        lock = DirectoryLock(self.directory / "state_dir")
        (self.directory / "state_dir").mkdir()
        lock.acquire()
        self.addCleanup(lock.release)
        # On an Exception, twistd notifies its parent process and removes the pidfile. Otherwise the
        # parent would wait in the terminal forever.
        error = self.assertRaises(StateDirectoryInUse, daemon.startService)
        assert_that(logged, equal_to([str(error)]))
        sys.excepthook(type(error), error, error.__traceback__)
        assert_that(self.stderr.getvalue(), equal_to(""))

    def test_objects_created_at_startup_are_frozen(self) -> None:
        """Otherwise the garbage collector would scan them, which stalls the node."""
        daemon = self.daemon()
        self.patch(daemon.node, "startService", lambda: None)
        self.patch(daemon.control, "startService", lambda: None)
        self.patch(daemon._reporter, "start", lambda parts: None)
        self.patch(daemon._hooked, "start", lambda reconciler: None)
        daemon.node.parts = SimpleNamespace(
            reconciler=None,
            notifiers=[],
            hooked_addresses=[],
            log_limit=LogLimit(self.reactor.seconds),
        )
        self.addCleanup(gc.unfreeze)
        self.patch(gc, "collect", lambda: 0)  # it would take seconds in a process with all tests
        daemon.startService()
        assert_that(gc.get_freeze_count(), greater_than(10_000))

    def test_hooks_get_the_announcement_gate_in_their_environment(self) -> None:
        """`ip_up` learns where to leave its announcements while the node has no quorum."""
        daemon = self.daemon()
        assert_that(daemon._runner._environ["FLIP_GATE"], equal_to(daemon._hooked.name))

    def test_descriptor_of_muted_vips_is_inherited_across_exec(self) -> None:
        daemon = self.daemon()
        with open(os.devnull) as file:
            daemon.node.next_ticket = RestartTicket(0.0, muted_hooked=MutedVips(file.fileno()))
            daemon._state_for_next_run()
            assert_that(os.get_inheritable(file.fileno()))

    def test_control_socket_closes_only_after_the_node_has_left(self) -> None:
        daemon = self.daemon()
        left: Deferred[None] = Deferred()
        ends: list[str] = []

        def end_control() -> Deferred[None]:
            ends.append("control")
            return succeed(None)

        self.patch(daemon.node, "stopService", lambda: left)
        self.patch(daemon.control, "stopService", end_control)
        daemon.node.parts = SimpleNamespace(shutdown=Shutdown(self.reactor, None, None))
        stopped = daemon.stopService()
        self.assertNoResult(stopped)
        assert_that(ends, empty())
        left.callback(None)
        self.successResultOf(stopped)
        assert_that(ends, equal_to(["control"]))

    def test_error_while_stopping_is_logged_not_raised(self) -> None:
        """The caller that stops the process ignores the result."""
        daemon = self.daemon()
        self.patch(daemon.node, "stopService", lambda: fail(KeyError("a bug")))
        self.successResultOf(daemon.stopService())
        assert_that(self.flushLoggedErrors(KeyError), has_length(1))

    def test_fatal_node_failure_exits_with_an_error_status(self) -> None:
        at_exit: list[tuple[object, ...]] = []
        self.patch(atexit, "register", lambda *call: at_exit.append(call))
        daemon = self.daemon()
        for _ in range(2):  # the reactor may be stopping already, after a signal
            daemon.node._env.failed()
        assert_that(self.reactor.stops, equal_to(2))
        assert_that(at_exit[0], equal_to((os._exit, BAD_CONFIGURATION)))

    def test_configuration_warnings_are_logged_at_startup(self) -> None:
        output: list[str] = []
        self.patch(flip.node.daemon._log, "warn", lambda format, doubt: output.append(str(doubt)))
        self.patch(sys, "excepthook", sys.excepthook)
        daemon = self.daemon(hook_dir="$HOME/hooks")

        def refuse() -> None:
            raise CannotListen("(taken)")

        self.patch(daemon.node, "startService", refuse)
        self.assertRaises(CannotListen, daemon.startService)
        assert_that(output, not_(empty()))
        assert_that(output[0], contains_string("hook_dir"))
