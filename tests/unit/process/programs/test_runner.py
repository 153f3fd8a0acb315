"""Hooks as real processes, both well-behaved and misbehaving."""

from __future__ import annotations

import errno
import fcntl
import json
import os
import resource
import signal
import sys
import time
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hamcrest import (
    assert_that,
    contains_string,
    equal_to,
    greater_than,
    has_length,
    instance_of,
    less_than,
    less_than_or_equal_to,
    matches_regexp,
)
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.protocol import ProcessProtocol
from twisted.internet.task import Clock, LoopingCall, deferLater
from twisted.logger import ILogObserver, LogEvent, LogLevel, globalLogPublisher
from twisted.trial.unittest import SynchronousTestCase, TestCase
from zope.interface import provider

from flip.errors import HookFailed
from flip.process.programs import escalation
from flip.process.programs import runner as module
from flip.process.programs.call import DEFAULT_PATH, EventCall, Hook, HookCall, HookResult
from flip.process.programs.child import Ended, Received
from flip.process.programs.output import LINES
from flip.process.programs.runner import HookRunner
from flip.process.programs.running_hooks import RunningHooks
from tests.support.checkout import ROOT
from tests.support.marks import needs_processes
from tests.support.matchers import all_of, has_entries, has_item, is_not, not_
from tests.support.waiting import wait_in_reactor, wait_until
from tests.unit.process.programs.protection import protect


def call(hook: Hook, **changes: Any) -> HookCall:
    values: dict[str, Any] = {
        "event": "alive",
        "system": "ip",
        "datum": "192.0.2.1",
        "config": '{"interface": "eth0"}',
        "node": "flip1",
        "timeout": 10.0,
    }
    values |= changes
    return HookCall(hook, **{"members": (values["datum"],), **values})


def logged(case: SynchronousTestCase) -> list[LogEvent]:
    """Return a list that collects the runner's log events during this test."""
    events: list[LogEvent] = []

    @provider(ILogObserver)
    def observe(event: LogEvent) -> None:
        if event.get("log_namespace") == module.__name__:
            events.append(event)

    globalLogPublisher.addObserver(observe)
    case.addCleanup(globalLogPublisher.removeObserver, observe)
    return events


def open_descriptors() -> int:
    return len(os.listdir("/dev/fd"))


# Starts a child that ignores SIGTERM in a new process group, and writes its PID to a file.
OWN_GROUP = """timeout 600 sh -c 'trap "" TERM; echo $$ > pid; exec sleep 600' &"""


@needs_processes
class ProcessTests(TestCase):
    """`HookRunner.run` with the real reactor and shell scripts."""

    timeout = 200

    async def setUp(self) -> None:  # type: ignore[override]  # trial takes coroutines
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        await deferLater(reactor, 0)  # a running reactor has descriptors of its own
        self.runner = HookRunner(reactor, os.environ)
        self.events = logged(self)
        self.patch(escalation, "GRACE", 10.0)  # so that only what ignores TERM is killed
        self.addCleanup(
            lambda left: Deferred.fromCoroutine(self.assert_nothing_left(left)), open_descriptors()
        )

    async def assert_nothing_left(self, descriptors: int) -> None:
        await deferLater(reactor, 0)  # descriptors are closed in the next iteration
        # There are fewer if an earlier test's descriptors were closed only now.
        assert_that(open_descriptors(), less_than_or_equal_to(descriptors), "open descriptors")

        def childless() -> bool:
            try:
                os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            except ChildProcessError:
                return True
            return False

        # The shell that starts the reader for a background job is reaped after the hook's result.
        await wait_in_reactor(reactor, childless, "no child is left, running or zombie", 30)

    def script(self, text: str, interpreter: str = "/bin/sh") -> Hook:
        path = self.directory / "hook"
        path.write_text(f"#!{interpreter}\n{text}\n")
        path.chmod(0o755)
        return Hook("hook", (str(path),))

    def run_hook(self, text: str, **changes: Any) -> Deferred[HookResult]:
        return self.runner.run(call(self.script(text), **changes))

    async def failure(self, text: str, **changes: Any) -> str:
        error = await self.assertFailure(self.run_hook(text, **changes), HookFailed)
        return str(error)

    async def timed_out(self, prepare: str, hang: str) -> str:
        """Return the failure of a hook that exceeds its 0.2 s, but only after `prepare` has run."""
        done = self.run_hook(f"cd {self.directory}\n{prepare}\n: > ready\n{hang}", timeout=0.2)
        # Blocks the reactor, and with it the timeout.
        wait_until((self.directory / "ready").exists, "the hook is ready")
        return str(await self.assertFailure(done, HookFailed))

    def lines(self) -> list[str]:
        return [event["line"] for event in self.events if "line" in event]

    async def exists(self, name: str) -> str:
        """Wait for a file that a hook writes, and return its content."""
        path = self.directory / name
        await wait_in_reactor(
            reactor, lambda: path.exists() and path.read_text().endswith("\n"), name
        )
        return path.read_text()

    async def test_success_fires_with_the_duration(self) -> None:
        result = await self.run_hook("sleep 0.1")
        assert_that(result.duration, all_of(greater_than(0.1), less_than(60)))

    async def test_hook_does_not_inherit_oom_protection(self) -> None:
        protect(self)
        await self.run_hook("sleep 0.05; cat /proc/self/oom_score_adj")
        assert_that(self.lines(), equal_to(["0"]))

    async def test_group_runs_per_member_with_its_id_in_flip_point(self) -> None:
        group = {"datum": "web", "members": ("a", "b"), "event": "down"}
        await self.run_hook('echo "$FLIP_EVENT $1 $FLIP_DATUM $FLIP_POINT"', **group)
        assert_that(self.lines(), equal_to(["down b b web", "down a a web"]))
        assert_that([event["datum"] for event in self.events], equal_to(["b of web", "a of web"]))

    async def test_failed_member_undoes_the_group_and_is_named(self) -> None:
        hook = self.script('echo "$FLIP_EVENT $1"; test "$FLIP_EVENT $1" != "alive b"')
        group = call(hook, datum="web", members=("a", "b", "c"), undo=hook)
        error = await self.assertFailure(self.runner.run(group), HookFailed)
        assert_that(self.lines(), equal_to(["alive a", "alive b", "down b", "down a"]))
        assert_that(str(error), contains_string("b: hook: exit status 1 (last output: alive b)"))

    async def test_cancelled_group_starts_no_further_member(self) -> None:
        done = self.run_hook(
            f"echo x > {self.directory}/began; exec sleep 60", members=("a", "b"), datum="a"
        )
        await self.exists("began")
        (self.directory / "began").unlink()
        done.cancel()
        await self.assertFailure(done, HookFailed)
        await self.runner.end_all()
        assert_that((self.directory / "began").exists(), equal_to(False))

    async def test_shutdown_starts_no_further_member_of_a_group(self) -> None:
        hook = self.script(f"echo x > {self.directory}/began; exec sleep 60")
        done = self.runner.run(call(hook, members=("a", "b"), datum="a", undo=hook))
        await self.exists("began")
        ended = self.runner.end_all()
        error = await self.assertFailure(done, HookFailed)
        await ended
        assert_that(str(error), contains_string("a: hook: flip is shutting down: terminated"))
        assert_that(str(error), contains_string("not started because flip is shutting down"))

    async def test_hook_gets_the_documented_arguments_environment_and_session(self) -> None:
        text = (
            "import json, os, sys\n"
            "print(json.dumps([sys.argv[1:], dict(os.environ), sys.stdin.read(), os.getpid(),"
            " os.getpgid(0), os.getsid(0), sorted(os.listdir('/dev/fd'))]))"
        )
        self.runner = HookRunner(reactor, {"HOME": "/x", "NOTIFY_SOCKET": "/y", "FLIP_NODE": "z"})
        self.patch(sys.modules["flip.process.programs.output"], "LINE_BYTES", 10000)
        await self.runner.run(call(self.script(text, f"{sys.executable} -IS")))
        arguments, environ, stdin, pid, group, session, fds = json.loads(self.lines()[0])
        assert_that(arguments, equal_to(["192.0.2.1", '{"interface": "eth0"}']))
        assert_that(
            environ,
            has_entries(
                FLIP_EVENT="alive",
                FLIP_SYSTEM="ip",
                FLIP_DATUM="192.0.2.1",
                FLIP_POINT="192.0.2.1",
                FLIP_NODE="flip1",
                FLIP_CONFIG='{"interface": "eth0"}',
                HOME="/x",
                PATH=DEFAULT_PATH,
            ),
        )
        assert_that(environ, not_(has_item("NOTIFY_SOCKET")))
        assert_that((stdin, group, session), equal_to(("", pid, pid)))
        assert_that(fds, has_length(4), "0, 1, 2 and that of the listing")

    async def test_notify_program_may_read_or_ignore_a_large_input(self) -> None:
        given = b"x" * 1_000_000
        program = self.script(f'echo "$FLIP_EVENT $# $(wc -c)" > {self.directory}/read')
        await self.runner.tell(EventCall(program, "down", {"FLIP_EVENT": "down"}, given, 10.0))
        assert_that((await self.exists("read")).split(), equal_to(["down", "0", "1000000"]))
        await self.runner.tell(EventCall(self.script("exit 0"), "down", {}, given, 10.0))

    async def test_descriptors_are_not_inherited(self) -> None:
        null = os.open("/dev/null", os.O_RDONLY)
        self.addCleanup(os.close, null)
        fd = fcntl.fcntl(null, fcntl.F_DUPFD, 100)  # shells use those from 10 on
        self.addCleanup(os.close, fd)
        os.set_inheritable(fd, True)
        await self.run_hook(f"if [ -e /dev/fd/{fd} ]; then exit 1; fi")

    async def test_signals_are_not_ignored(self) -> None:
        """Python ignores SIGPIPE; a hook starts with the default."""
        assert_that(signal.getsignal(signal.SIGPIPE), equal_to(signal.SIG_IGN))
        message = await self.failure("kill -PIPE $$; exit 0")
        assert_that(message, contains_string("killed by SIGPIPE"))

    async def test_awkward_data_points_arrive_unchanged(self) -> None:
        for datum in ("-x", "", "two\nlines", "*$(exit 3)'\"", "grün \U0001f600", "x" * 10000):
            expected = datum.replace("'", "'\\''")
            await self.run_hook(f"[ \"$1\" = '{expected}' ]", datum=datum)

    async def test_failure_reports_exit_status_and_last_stderr_line(self) -> None:
        message = await self.failure("echo why >&2; echo because >&2; echo bye; exit 3")
        assert_that(message, contains_string("hook: exit status 3 (last output: because)"))

    async def test_silent_failure_reports_only_the_exit_status(self) -> None:
        message = await self.failure("exit 1")
        assert_that(message, equal_to("A hook failed. hook: exit status 1"))

    async def test_fatal_signal_is_named(self) -> None:
        message = await self.failure("kill -KILL $$")
        assert_that(message, contains_string("killed by SIGKILL"))

    async def test_output_is_logged_per_line_with_system_event_and_datum(self) -> None:
        await self.run_hook("echo one; echo two >&2; printf three")
        assert_that(sorted(self.lines()), equal_to(["one", "three", "two"]))
        assert_that(
            self.events,
            has_item(
                has_entries(
                    line="two",
                    system="ip",
                    event="alive",
                    datum="192.0.2.1",
                    log_level=LogLevel.warn,
                )
            ),
        )

    async def test_binary_output_is_logged_without_an_error(self) -> None:
        await self.run_hook("head -c 3000 /dev/urandom; printf '\\377\\000'")
        assert_that(self.lines(), is_not(equal_to([])))

    async def test_hanging_hook_is_terminated_at_its_timeout(self) -> None:
        started = time.monotonic()
        message = await self.timed_out("echo waiting", "sleep 77 & sleep 78")
        assert_that(
            message, contains_string("timed out after 0.2 s: terminated (last output: waiting)")
        )
        assert_that(time.monotonic() - started, less_than(60))

    async def test_hook_that_ignores_term_is_killed_with_its_children(self) -> None:
        self.patch(escalation, "GRACE", 2.0)
        text = "trap '' TERM; sleep 77 & echo $! > child"
        failure = self.timed_out(text, "while :; do sleep 1; done")
        assert_that(await failure, contains_string("terminated, then killed"))
        await self.assert_ends(int(await self.exists("child")))

    async def test_child_in_its_own_process_group_is_killed_at_the_timeout(self) -> None:
        text = f"{OWN_GROUP}\nuntil [ -s pid ]; do sleep 0.02; done"
        await self.timed_out(text, "wait")
        await self.assert_ends(int(await self.exists("pid")))

    async def test_next_run_kills_the_session_of_a_leftover_hook(self) -> None:
        path = self.directory / "hooks"
        self.runner = HookRunner(reactor, os.environ, running_hooks=RunningHooks(path))
        run = self.run_hook(f"cd {self.directory}\n{OWN_GROUP}\nwait")
        pid = int(await self.exists("pid"))
        RunningHooks(path).end_former()
        await self.assertFailure(run, HookFailed)
        await self.assert_ends(pid)

    async def test_exit_status_zero_after_the_timeout_is_a_failure(self) -> None:
        message = await self.timed_out("trap 'exit 0' TERM", "sleep 77 & wait")
        assert_that(message, contains_string("timed out after 0.2 s: terminated"))

    async def test_survivors_of_a_terminated_hook_are_killed(self) -> None:
        """They would otherwise run alongside the next attempt."""
        text = "trap '' TERM; sleep 77 & echo $! > pid; trap - TERM"
        message = await self.timed_out(text, "wait")
        assert_that(message, contains_string("terminated"))
        await self.assert_ends(int(await self.exists("pid")))

    async def assert_ends(self, pid: int) -> None:
        """Wait until a process is gone or is a zombie."""

        def ended() -> bool:
            try:
                return Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()[0] == "Z"
            except FileNotFoundError:
                return True

        # The limit is shorter than the hooks' sleeps, which must not end by themselves.
        await wait_in_reactor(reactor, ended, f"process {pid} ends", 30)

    async def test_background_child_survives_and_does_not_delay_the_result(self) -> None:
        started = time.monotonic()
        await self.run_hook(f"sleep 77 & echo $! > {self.directory}/pid; echo done")
        pid = int(await self.exists("pid"))
        self.addCleanup(os.kill, pid, signal.SIGKILL)
        assert_that(time.monotonic() - started, less_than(60))
        assert_that(self.lines(), equal_to(["done"]))
        os.kill(pid, 0)  # and it was left alone

    async def test_background_child_can_write_after_the_hook_has_exited(self) -> None:
        here = self.directory
        job = "head -c 200000 /dev/zero && head -c 200000 /dev/zero >&2; echo $? >"
        await self.run_hook(f"(until [ -e {here}/go ]; do sleep 0.02; done; {job} {here}/end) &")
        Path(here, "go").touch()
        assert_that(int(await self.exists("end")), equal_to(0))

    async def test_output_flood_neither_blocks_the_reactor_nor_fills_the_log(self) -> None:
        ticks = 0

        def tick() -> None:
            nonlocal ticks
            ticks += 1

        loop = LoopingCall(tick)
        loop.start(0.005)
        message = await self.failure("yes 'a line of output' & yes >&2", timeout=2)
        loop.stop()
        assert_that(message, matches_regexp(r"terminated \(last output: (y|a line of output)\)"))
        assert_that(self.lines(), has_length(2 * LINES + 1))
        assert_that(self.lines()[-1], contains_string("more bytes of output were not logged"))
        assert_that(ticks, greater_than(5))

    async def test_large_output_is_no_failure_and_its_last_line_is_kept(self) -> None:
        await self.run_hook("head -c 3000000 /dev/zero | tr '\\0' 'x'")
        message = await self.failure("seq 100000 >&2; exit 1")
        assert_that(message, contains_string("(last output: 100000)"))

    async def test_ctrl_c_at_the_terminal_does_not_reach_hooks(self) -> None:
        waiting = "while [ ! -e interrupted ]; do sleep 0.02; done"
        hook = self.script(f"cd {self.directory}; echo > started; {waiting}; echo ended > ended")
        daemon = self.directory / "daemon.py"
        daemon.write_text(DAEMON)
        terminal = Terminal()
        process = reactor.spawnProcess(
            terminal,
            sys.executable,
            [sys.executable, str(daemon), hook.argv[0], str(self.directory)],
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            usePTY=True,
        )
        await self.exists("started")
        process.write(b"\x03")
        await self.exists("interrupted")
        assert_that(await self.exists("ended"), equal_to("ended\n"))
        await terminal.ended

    async def test_concurrent_hooks_leak_no_processes_or_descriptors(self) -> None:
        hook = self.script("echo $1; exit $1")
        runs = [self.runner.run(call(hook, datum=str(n % 2))) for n in range(40)]
        outcomes = [await run.addErrback(lambda failure: failure.trap(HookFailed)) for run in runs]
        assert_that(outcomes.count(HookFailed), equal_to(20))

    async def test_hook_reaped_elsewhere_fails_and_later_hooks_still_work(self) -> None:
        taken = self.run_hook(f"echo $$ > {self.directory}/pid; exec sleep 0.2")
        pid = int(await self.exists("pid"))
        os.waitpid(pid, 0)
        error = await self.assertFailure(taken, HookFailed)
        assert_that(str(error), contains_string("exit status unknown"))
        await self.run_hook("exit 0")

    async def test_cancel_kills_the_hook_and_fails_with_hook_failed(self) -> None:
        run = self.run_hook(f"trap '' TERM; echo $$ > {self.directory}/pid; sleep 77")
        pid = int(await self.exists("pid"))
        run.cancel()
        error = await self.assertFailure(run, HookFailed)
        assert_that(str(error), contains_string("cancelled"))
        await wait_in_reactor(reactor, lambda: not self.runner_still_waits(pid), "the hook ends")

    async def test_end_all_terminates_hooks_and_refuses_new_ones(self) -> None:
        text = "trap 'echo bye; exit 0' TERM; echo $$ > pid; sleep 77 & wait"
        run = self.run_hook(f"cd {self.directory}; {text}")
        pid = int(await self.exists("pid"))
        ended = self.runner.end_all()
        await ended
        error = self.failureResultOf(run, HookFailed).value
        assert_that(
            str(error), contains_string("flip is shutting down: terminated (last output: bye)")
        )
        assert_that(self.runner_still_waits(pid), equal_to(False))
        assert_that(
            await self.failure("exit 0"),
            contains_string("not started because flip is shutting down"),
        )

    async def test_end_all_kills_a_hook_that_ignores_term(self) -> None:
        self.patch(escalation, "GRACE", 0.1)
        run = self.run_hook(f"trap '' TERM; echo $$ > {self.directory}/pid; sleep 77; sleep 77")
        await self.exists("pid")
        await self.runner.end_all()
        error = self.failureResultOf(run, HookFailed).value
        assert_that(str(error), contains_string("flip is shutting down: terminated, then killed"))

    async def test_end_all_completes_at_once_without_running_hooks(self) -> None:
        await self.run_hook("exit 0")
        self.successResultOf(self.runner.end_all())

    async def test_next_run_kills_only_the_recorded_leftover_hook(self) -> None:
        path = self.directory / "hooks"
        self.runner = HookRunner(reactor, os.environ, running_hooks=RunningHooks(path))
        run = self.run_hook(f"trap '' TERM; echo $$ > {self.directory}/pid; sleep 77; sleep 77")
        pid = int(await self.exists("pid"))
        await self.run_hook("exit 0")
        former = path.read_text()
        path.write_text(former.replace(f"{pid} ", f"{pid} 1"))  # with a different start time
        HookRunner(reactor, os.environ, running_hooks=RunningHooks(path)).end_former()
        assert_that(self.runner_still_waits(pid), equal_to(True))
        path.write_text(former)
        HookRunner(reactor, os.environ, running_hooks=RunningHooks(path)).end_former()
        error = await self.assertFailure(run, HookFailed)
        assert_that(str(error), contains_string("killed by SIGKILL"))
        assert_that(path.read_text(), equal_to(""))

    def runner_still_waits(self, pid: int) -> bool:
        try:
            os.kill(pid, 0)
        except ProcessLookupError:
            return False
        return True


DAEMON = """
import pathlib, signal, sys
from twisted.internet import reactor
from flip.process.programs.hooks import Hook
from flip.process.programs.runner import HookCall, HookRunner

directory = pathlib.Path(sys.argv[2])
note = lambda *_: (directory / "interrupted").write_text("interrupted\\n")
signal.signal(signal.SIGINT, note)
run = HookRunner(reactor, {}).run(
    HookCall(Hook("hook", (sys.argv[1],)), "alive", "ip", "x", "{}", "flip", 10.0, ("x",))
)
run.addBoth(lambda _: reactor.stop())
reactor.run()
"""


class Terminal(ProcessProtocol):
    """The keyboard of a daemon that runs in the foreground."""

    def __init__(self) -> None:
        self.ended: Deferred[None] = Deferred()

    def processEnded(self, reason: object) -> None:
        self.ended.callback(None)


class SpawnErrorTests(SynchronousTestCase):
    """A hook that cannot be started fails at once, with a clear reason."""

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.path = Path(directory.name, "hook")
        self.descriptors = open_descriptors()

    def reason(self, runner: HookRunner | None = None, **changes: Any) -> str:
        hook = changes.pop("hook", Hook("hook", (str(self.path),)))
        runner = runner or HookRunner(reactor, os.environ)
        failure = self.failureResultOf(runner.run(call(hook, **changes)), HookFailed)
        assert_that(open_descriptors(), less_than_or_equal_to(self.descriptors), "open descriptors")
        return str(failure.value)

    def write(self, content: bytes, mode: int = 0o755) -> None:
        self.path.write_bytes(content)
        self.path.chmod(mode)

    def test_deleted_hook_is_reported_with_its_path(self) -> None:
        assert_that(self.reason(), contains_string(f"{self.path} or its #! interpreter"))

    def test_script_without_a_shebang_is_not_passed_to_a_shell(self) -> None:
        self.write(b"echo hello\n")
        assert_that(self.reason(), contains_string("nor a script with a #! line"))

    def test_non_executable_hook_suggests_chmod(self) -> None:
        self.write(b"#!/bin/sh\n", 0o644)
        assert_that(self.reason(), contains_string(f"chmod +x {self.path}"))

    def test_oversized_argument_is_reported(self) -> None:
        """Linux allows 128 KiB for one argument."""
        self.write(b"#!/bin/sh\n")
        assert_that(self.reason(datum="x" * 10**7), contains_string("exceed the kernel's limit"))

    def test_null_byte_in_an_argument_is_reported(self) -> None:
        self.write(b"#!/bin/sh\n")
        assert_that(self.reason(datum="a\0b"), contains_string("null byte"))

    def test_lone_surrogate_is_reported_as_invalid_utf8(self) -> None:
        """JSON can express strings that cannot be encoded."""
        self.write(b"#!/bin/sh\n")
        for datum in ("\ud800", "\udc80"):
            assert_that(self.reason(datum=datum), contains_string("is not valid UTF-8"))

    def test_hook_without_an_executable_is_reported(self) -> None:
        """A damaged state database can contain one."""
        assert_that(self.reason(hook=Hook("?", ())), contains_string("no executable is known"))

    def test_descriptor_exhaustion_is_reported_without_a_leak(self) -> None:
        self.write(b"#!/bin/sh\n")
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        used = max(int(name) for name in os.listdir("/dev/fd"))
        fillers = [os.open(os.devnull, os.O_RDONLY) for _ in range(used)]
        runner = HookRunner(reactor, os.environ)
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(fillers) + 1, hard))
        try:
            run = runner.run(call(Hook("hook", (str(self.path),))))
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
            for fd in fillers:
                os.close(fd)
        reason = str(self.failureResultOf(run, HookFailed).value)
        assert_that(reason, contains_string("too many open files"))
        assert_that(open_descriptors(), less_than_or_equal_to(self.descriptors))

    def test_process_exhaustion_names_the_limit(self) -> None:

        def spawn(*_: object) -> Any:
            raise OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))

        reason = self.reason(HookRunner(Clock(), {}, spawn))
        assert_that(reason, contains_string("too many processes, TasksMax="))


class FakeProcess:
    """A process that ends when the test says so."""

    pid = 4711

    def __init__(self, *_: object) -> None:
        self.signals: list[int] = []
        self.exited = False

    def watch(self, received: Received, ended: Ended) -> None:
        self.ended = ended

    def end(self, number: int = 0) -> None:
        """Exit with status 0, or by the given signal."""
        self.ended(-number)

    def signal_session(self, number: int) -> None:
        self.signals.append(number)

    def reapProcess(self) -> None:
        if self.exited:
            self.end()


class ClockTests(SynchronousTestCase):
    """Timing, on a fake clock."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.process = FakeProcess()
        self.events = logged(self)

        def spawn(_: Any, argv: Any, environ: Mapping[bytes, bytes], given: bytes) -> FakeProcess:
            return self.process

        runner = HookRunner(self.clock, {}, spawn)
        self.done = runner.run(call(Hook("hook", ("/bin/hook",)), timeout=10))

    def test_result_has_the_clock_duration_and_leaves_no_timer(self) -> None:
        self.clock.advance(3)
        self.process.end()
        assert_that(self.successResultOf(self.done).duration, equal_to(3))
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_timeout_sends_term_then_kill_then_logs_an_error(self) -> None:
        self.clock.advance(9.9)
        assert_that(self.process.signals, equal_to([]))
        self.clock.advance(0.1)
        assert_that(self.process.signals, equal_to([signal.SIGTERM]))
        self.clock.advance(0.9)
        assert_that(self.process.signals, equal_to([signal.SIGTERM]))
        self.clock.advance(0.1)
        assert_that(self.process.signals, equal_to([signal.SIGTERM, signal.SIGKILL]))
        self.clock.advance(1)
        assert_that(self.events, has_item(has_entries(pid=4711, log_level=LogLevel.error)))
        self.assertNoResult(self.done)
        self.process.end(9)
        error = self.failureResultOf(self.done, HookFailed).value
        assert_that(str(error), contains_string("timed out after 10 s: terminated, then killed"))
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_hook_that_exited_during_a_stall_has_not_timed_out(self) -> None:
        self.process.exited = True
        self.clock.advance(1000)
        assert_that(self.successResultOf(self.done), instance_of(HookResult))
        assert_that(self.process.signals, equal_to([]))

    def test_cancel_sends_kill_and_leaves_no_timer_after_the_exit(self) -> None:
        self.done.cancel()
        self.failureResultOf(self.done, HookFailed)
        assert_that(self.process.signals, equal_to([signal.SIGKILL]))
        self.process.end(9)
        assert_that(self.clock.getDelayedCalls(), equal_to([]))

    def test_cancelling_an_unkillable_hook_fails_at_once_and_logs_no_more(self) -> None:
        self.clock.advance(10)
        self.clock.advance(1)
        self.clock.advance(1)
        count = len(self.events)
        self.done.cancel()
        self.failureResultOf(self.done, HookFailed)
        self.clock.advance(10)
        assert_that(self.events, has_length(count))
        self.process.end(9)

    def test_refused_signal_is_logged_and_the_hook_is_still_awaited(self) -> None:
        """A hook can become a different user's process."""

        def refuse(number: int) -> None:
            raise PermissionError(errno.EPERM, "Operation not permitted")

        self.patch(self.process, "signal_session", refuse)
        self.clock.advance(10)
        assert_that(self.events, has_item(has_entries(name="SIGTERM", log_level=LogLevel.error)))
        self.process.end()
        self.failureResultOf(self.done, HookFailed)
