"""The guard's real process, with real hooks; the tests act as its daemon."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from hamcrest import assert_that, empty, equal_to, greater_than, less_than
from twisted.trial.unittest import SynchronousTestCase

import flip.guard
from flip.base.points import Point
from flip.guard.core import LOST
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.messages import (
    Arm,
    Begin,
    Disarm,
    Ended,
    GuardPing,
    GuardPong,
    Note,
    Order,
    OutputLine,
    Report,
    Run,
    Started,
    decode_report,
    encode,
)
from flip.guard.running import PASSED
from flip.process.programs.call import Hook, HookCall
from tests.support import phrases
from tests.support.marks import needs_processes
from tests.support.waiting import LIMIT, wait_until
from tests.unit.process.programs.protection import protect

MARKS = [needs_processes]

PROGRAM = str(Path(flip.guard.__file__).parent)
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
POINT: Point = ("ip", "a b")
DONE = "exit 0"


def now() -> float:
    return time.clock_gettime(CLOCK)


class GuardTestCase(SynchronousTestCase):
    """A guard, and the daemon's end of its connection."""

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        self.record = self.directory / "record"
        self.errors = self.directory / "errors"
        self.process, self.connection = self.spawn()
        self.lines = self.connection.makefile("rb")
        self.addCleanup(lambda: self.lines.close())
        self.send(Begin(LIMIT))

    def spawn(self, *parent: str) -> tuple[subprocess.Popen[bytes], socket.socket]:
        ours, theirs = socket.socketpair()
        ours.settimeout(LIMIT)
        with theirs, self.errors.open("ab") as errors:
            command = [sys.executable, "-IS", PROGRAM, "me", str(self.directory / "guard")]
            environ = os.environ | {"NOTIFY_SOCKET": "/x", "KEPT": "yes"}
            process = subprocess.Popen(
                [*parent, *command],
                stdin=theirs.fileno(),
                stderr=errors,
                start_new_session=True,
                env=environ,
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.addCleanup(ours.close)
        return process, ours

    def send(self, *orders: Order) -> None:
        self.connection.sendall(b"".join(encode(order) + b"\n" for order in orders))

    def until(self, wanted: type[Report]) -> list[Report]:
        """Return the reports up to the first of the wanted type."""
        reports: list[Report] = []
        while not reports or not isinstance(reports[-1], wanted):
            line = self.lines.readline()
            assert line, f"the guard has ended after {reports}: {self.errors.read_text()}"
            reports.append(decode_report(line))
        return reports

    def lose(self) -> None:
        """Close the connection, as if the daemon had died."""
        self.lines.close()
        self.connection.close()

    def call(self, event: str, script: str, *, timeout: float = LIMIT) -> HookCall:
        """Return a call of a shell script that records its start."""
        path = self.directory / f"{event}-{len(list(self.directory.iterdir()))}"
        path.write_text(f"#!/bin/sh\necho $FLIP_EVENT >> {self.record}\n{script}\n")
        path.chmod(0o700)
        hook = Hook(path.name.split("-", maxsplit=1)[0], (str(path),))
        return HookCall(hook, event, *POINT, '{"x": 1}', "me", timeout, POINT[1:])

    def hold(self, alive: str, down: str, *, after: float = 60.0) -> int:
        """Arm, order `alive`, and return its pid once it runs."""
        call = self.call("down", down)
        self.send(
            Arm(((POINT, now() + after),), (call,)), Run(1, self.call("alive", alive, timeout=60))
        )
        *_, started = self.until(Started)
        assert isinstance(started, Started)
        return started.pid

    def ran(self) -> list[str]:
        """Return the hooks that started, in order."""
        return self.record.read_text().split() if self.record.exists() else []

    def await_line(self, text: str) -> None:
        """Wait until a hook has written a line."""
        self.wait(lambda: text in self.ran())

    def wait(self, condition: Any) -> None:
        wait_until(condition, lambda: f"{self.ran()} {self.errors.read_text()}")


class HookTests(GuardTestCase):
    """The guard keeps the contract of docs/reference/hooks.md."""

    def test_group_runs_per_member_and_is_undone_on_failure(self) -> None:
        hook = self.call("alive", 'echo "$1:$FLIP_POINT"; test "$FLIP_EVENT $1" != "alive b"')
        group = hook._replace(members=("a", "b"), undo=hook.hook)
        down = group._replace(event="down", undo=None)
        self.send(Arm(((POINT, now() + 60),), (down,)), Run(1, group))
        reports = self.until(Ended)
        ended = reports[-1]
        assert isinstance(ended, Ended)
        assert_that(ended.failure, equal_to("b: alive: exit status 1 (last output: b:a b)"))
        assert_that(self.ran(), equal_to(["alive", "alive", "down", "down"]))
        output = [report for report in reports if isinstance(report, OutputLine)]
        of = [f"{one.datum} {one.line}" for one in output]
        assert_that(of, equal_to([f"{m} of a b {m}:a b" for m in ("a", "b", "b", "a")]))

    def test_hook_gets_the_usual_arguments_environment_and_session(self) -> None:
        script = (
            'echo "$#:$1:$2"; echo "$FLIP_SYSTEM:$FLIP_DATUM:$FLIP_NODE:$FLIP_CONFIG" >&2;'
            'echo "$KEPT:$NOTIFY_SOCKET:$(cat)"; ls /dev/fd | wc -l; ps -o sid= -p $$; echo $$'
        )
        self.send(Run(1, self.call("down", script)))
        reports = self.until(Ended)
        out = [r.line for r in reports if isinstance(r, OutputLine) and not r.error]
        assert_that(out[:2], equal_to(['2:a b:{"x": 1}', "yes::"]))
        assert_that(int(out[2]), less_than(5))  # 0, 1, 2 and that of the listing
        assert_that(out[3].strip(), equal_to(out[4]))
        errors = [r.line for r in reports if isinstance(r, OutputLine) and r.error]
        assert_that(errors, equal_to(['ip:a b:me:{"x": 1}']))
        started, ended = reports[0], reports[-1]
        assert isinstance(started, Started)
        assert isinstance(ended, Ended)
        assert_that((str(started.pid), ended.failure), equal_to((out[4], None)))

    def test_hook_has_no_ignored_or_blocked_signals(self) -> None:
        self.send(Run(1, self.call("down", "grep -E 'Sig(Ign|Blk)' /proc/self/status")))
        lines = [r.line for r in self.until(Ended) if isinstance(r, OutputLine)]
        # The C library reserves two signals, which cannot be set or cleared.
        ours = sum(1 << (number - 1) for number in signal.valid_signals())
        masks = [int(line[-16:], 16) & ours for line in lines if line.startswith("Sig")]
        if sys.platform.startswith("linux"):
            assert_that(masks, equal_to([0, 0]))

    def test_hook_does_not_inherit_priority_or_limits(self) -> None:
        script = (
            "nice; ulimit -n; ! test -e /proc/self/autogroup || cut -d' ' -f2- /proc/self/autogroup"
        )
        self.send(Run(1, self.call("down", script)))
        lines = [r.line for r in self.until(Ended) if isinstance(r, OutputLine)]
        here = subprocess.run(
            ["sh", "-c", script], capture_output=True, text=True, check=True, start_new_session=True
        )
        assert_that(lines, equal_to(here.stdout.splitlines()))

    def test_hook_does_not_inherit_oom_protection(self) -> None:
        protect(self, self.process.pid)
        self.send(Run(1, self.call("down", "cat /proc/self/oom_score_adj")))
        lines = [r.line for r in self.until(Ended) if isinstance(r, OutputLine)]
        assert_that(lines, equal_to(["0"]))

    def test_failure_reports_exit_status_and_last_output(self) -> None:
        self.send(Run(1, self.call("down", "echo no such device >&2; exit 3")))
        *_, ended = self.until(Ended)
        assert isinstance(ended, Ended)
        assert_that(ended.failure, equal_to("down: exit status 3 (last output: no such device)"))

    def test_exec_error_names_the_missing_program(self) -> None:
        call = HookCall(Hook("down", ("/nowhere",)), "down", *POINT, "{}", "me", 1.0, POINT[1:])
        self.send(Run(1, call))
        *_, ended = self.until(Ended)
        assert isinstance(ended, Ended)
        self.assertIn("/nowhere or its #! interpreter", ended.failure or "")

    def test_timeout_kills_the_whole_process_group(self) -> None:
        script = "trap '' TERM; sleep 60 & echo $!; wait; sleep 60"
        began = now()
        self.send(Run(1, self.call("down", script, timeout=4)))
        reports = self.until(Ended)
        took = now() - began
        (pid,) = (int(r.line) for r in reports if isinstance(r, OutputLine))
        ended = reports[-1]
        assert isinstance(ended, Ended)
        self.assertIn(f" 4 s: {phrases.ESCALATED}", ended.failure or "")
        assert_that(took, greater_than(3.99))
        self.wait(lambda: not _runs(pid))

    def detached_child(self) -> str:
        """Return a script that starts a child in a new process group, and records its PID."""
        return f"timeout 600 sh -c 'trap \"\" TERM; echo $$ >> {self.record}; exec sleep 600' &"

    def await_child(self) -> int:
        self.wait(lambda: len(self.ran()) > 1)
        return int(self.ran()[1])

    def test_killed_alive_takes_the_other_groups_of_its_session_along(self) -> None:
        self.hold(f"{self.detached_child()} wait", DONE)
        child = self.await_child()
        self.lose()
        self.wait(lambda: not _runs(child))

    def test_session_ends_with_a_hook_that_its_own_timer_has_ended(self) -> None:
        """That happens while the guard is stalled."""
        self.send(Run(1, self.call("down", f"{self.detached_child()} wait")))
        child = self.await_child()
        os.kill(os.getsid(child), signal.SIGALRM)
        self.wait(lambda: not _runs(child))

    def test_successful_hook_keeps_the_rest_of_its_session(self) -> None:
        self.hold(self.detached_child(), DONE)
        child = self.await_child()
        self.addCleanup(os.kill, child, signal.SIGKILL)
        self.until(Ended)
        self.lose()
        self.process.wait()
        assert_that(_runs(child), equal_to(True))

    def test_next_guard_kills_the_session_of_an_orphaned_hook_at_its_limit(self) -> None:
        self.send(Run(1, self.call("down", f"{self.detached_child()} wait", timeout=3)))
        child = self.await_child()
        self.process.kill()
        self.process.wait()
        self.lose()
        self.process, self.connection = self.spawn()
        self.lines = self.connection.makefile("rb")
        self.send(Begin(LIMIT), Run(2, self.call("down", DONE)))
        self.until(Ended)
        self.wait(lambda: not _runs(child))

    def test_background_child_does_not_delay_the_result(self) -> None:
        self.send(Run(1, self.call("down", "sleep 60 & exit 0")))
        began = now()
        self.until(Ended)
        assert_that(now() - began, less_than(50))

    def test_background_child_can_write_after_the_guard_has_exited(self) -> None:
        go, end = Path(self.mktemp()).absolute(), Path(self.mktemp()).absolute()
        job = f"until [ -e {go} ]; do sleep 0.02; done; head -c 200000 /dev/zero; echo $? > {end}"
        self.send(Run(1, self.call("down", f"({job}) &")))
        self.until(Ended)
        self.process.kill()
        self.process.wait()
        go.touch()
        self.wait(lambda: end.exists() and end.read_text())
        assert_that(end.read_text(), equal_to("0\n"))

    def test_output_flood_is_bounded_and_does_not_block_pings(self) -> None:
        script = "yes | head -c 8000000; echo last >&2; exit 1"
        self.send(Run(1, self.call("down", script, timeout=LIMIT)), GuardPing(2))
        reports = self.until(Ended)
        lines = [r.line for r in reports if isinstance(r, OutputLine)]
        assert_that(len(lines), equal_to(102))  # a hundred, the last line, the count
        self.assertIn("more bytes of output were not logged", lines[-1])
        assert_that(GuardPong(2) in reports, equal_to(True))
        ended = reports[-1]
        assert isinstance(ended, Ended)
        self.assertIn("last output: last", ended.failure or "")


class ReleaseTests(GuardTestCase):
    """The guard releases armed resources under all circumstances."""

    def test_deadline_kills_a_hanging_alive_and_runs_down(self) -> None:
        pid = self.hold("sleep 60", DONE)
        self.await_line("alive")
        deadline = now() + 0.3
        self.send(Arm(((POINT, deadline),), ()))
        reports = self.until(ForcedRelease)
        late = now() - deadline
        assert_that(
            reports[-1],
            equal_to(ForcedRelease(POINT, ReleaseStage.BEGAN, PASSED)),
        )
        assert_that(late, greater_than(-0.001))
        *_, ended = self.until(ForcedRelease)
        assert isinstance(ended, ForcedRelease)
        assert_that(ended.stage, equal_to(ReleaseStage.ENDED))
        assert_that((self.ran(), _runs(pid)), equal_to((["alive", "down"], False)))

    def test_disconnect_makes_the_guard_release_log_and_exit(self) -> None:
        self.hold(DONE, "echo bye")
        self.until(Ended)
        self.lose()
        assert_that(self.process.wait(LIMIT), equal_to(0))
        assert_that(self.ran(), equal_to(["alive", "down"]))
        output = self.errors.read_text()
        self.assertIn(f"[flip-guard me] ip: releasing a b because {LOST}", output)
        self.assertIn("ip: down a b output: bye", output)
        self.assertIn("ip: down a b done in", output)

    def test_death_of_the_daemon_counts_although_its_connection_stays_open(self) -> None:
        """A thread that hangs on a disk keeps the descriptors of a killed process open."""
        if sys.platform != "linux":
            self.skipTest("needs PR_SET_PDEATHSIG")
        self.lose()
        daemon, self.connection = self.spawn("sh", "-c", '"$@"; exit', "sh")
        self.lines = self.connection.makefile("rb")
        self.send(Begin(LIMIT))
        self.hold(DONE, DONE, after=10 * LIMIT)
        self.until(Ended)
        daemon.kill()
        self.await_line("down")

    def test_log_escapes_control_characters(self) -> None:
        point = ("ip", "a\x1b[2J")
        down = HookCall(self.call("down", DONE).hook, "down", *point, "{}", "me", LIMIT, point[1:])
        self.send(Arm(((point, now() + LIMIT),), (down,)), GuardPing(1))
        self.until(GuardPong)
        self.lose()
        self.process.wait(LIMIT)
        self.assertIn(r"a\x1b[2J", self.errors.read_text())
        self.assertNotIn("\x1b", self.errors.read_text())

    def test_blocked_stderr_does_not_prevent_release_or_exit(self) -> None:
        self.errors = self.directory / "stuck"
        os.mkfifo(self.errors)
        reader = os.open(self.errors, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        with self.errors.open("wb", buffering=0) as pipe:
            os.set_blocking(pipe.fileno(), False)
            while pipe.write(b" " * 4096):
                pass
        self.process, self.connection = self.spawn()
        self.lines = self.connection.makefile("rb")
        self.send(Begin(1.0))
        self.hold(DONE, DONE)
        self.until(Ended)
        self.lose()
        assert_that(self.process.wait(LIMIT), equal_to(0))
        assert_that(self.ran(), equal_to(["alive", "down"]))

    def test_idle_guard_exits_silently_with_its_daemon(self) -> None:
        self.lose()
        assert_that(self.process.wait(LIMIT), equal_to(0))
        assert_that(self.errors.read_text(), equal_to(""))

    def test_daemon_that_does_not_read_blocks_no_hook(self) -> None:
        call = self.call("down", DONE, timeout=LIMIT)
        command = "yes 0123456789012345678901234567890123456789 | head -n 100"
        chatty = self.call("down", command, timeout=LIMIT)
        points = [("ip", f"p{n}") for n in range(100)]
        for number, (system, datum) in enumerate(points):
            chatter = HookCall(chatty.hook, "down", system, datum, "{}", "me", LIMIT, (datum,))
            self.send(Run(number, chatter))
        self.send(Arm(((POINT, now() + 0.2),), (call,)))
        self.wait(lambda: len(self.ran()) == len(points) + 1)

    def test_armed_guard_ignores_signals(self) -> None:
        self.hold(DONE, DONE)
        self.until(Ended)
        for number in (
            signal.SIGTERM,
            signal.SIGQUIT,
            signal.SIGHUP,
            signal.SIGTSTP,
            signal.SIGUSR1,
        ):
            self.process.send_signal(number)
        self.send(GuardPing(5))
        assert_that(self.until(GuardPong)[-1], equal_to(GuardPong(5)))
        assert_that(self.process.poll(), equal_to(None))
        self.lose()
        assert_that(self.process.wait(LIMIT), equal_to(0))

    def test_idle_guard_exits_on_sigterm(self) -> None:
        self.send(GuardPing(1))
        self.until(GuardPong)
        self.process.send_signal(signal.SIGTERM)
        assert_that(self.process.wait(LIMIT), equal_to(0))

    def test_alive_dies_with_the_guard_and_the_next_guard_awaits_down(self) -> None:
        if not sys.platform.startswith("linux"):
            self.skipTest("needs PR_SET_PDEATHSIG")
        pid = self.hold("exec sleep 60", DONE)
        self.await_line("alive")
        other = HookCall(
            self.call("down", "sleep 0.5; echo over >> " + str(self.record)).hook,
            "down",
            "ip",
            "b",
            "{}",
            "me",
            LIMIT,
            ("b",),
        )
        self.send(Run(2, other))
        self.await_line("down")
        self.process.kill()
        self.process.wait()
        self.wait(lambda: not _runs(pid))
        self.lines.close()
        self.process, self.connection = self.spawn()
        self.lines = self.connection.makefile("rb")
        again = HookCall(self.call("down", DONE).hook, "down", "ip", "b", "{}", "me", LIMIT, ("b",))
        self.send(Begin(LIMIT), Run(3, again))
        self.until(Ended)
        assert_that(self.ran(), equal_to(["alive", "down", "over", "down"]))

    def test_down_waits_for_a_set_uid_alive_that_outlives_the_guard(self) -> None:
        """Set-uid programs lose their parent-death signal; this hook clears its own instead."""
        if not sys.platform.startswith("linux"):
            self.skipTest("needs PR_SET_PDEATHSIG")
        script = self.directory / "program"
        script.write_text(
            "import ctypes, time; ctypes.CDLL(None).prctl(1, 0)\n"
            f"out = open({str(self.record)!r}, 'a'); print('deaf', file=out, flush=True)\n"
            "time.sleep(0.7); print('over', file=out)"
        )
        self.hold(f"exec {sys.executable} -IS {script}", DONE)
        self.await_line("deaf")
        self.process.kill()
        self.process.wait()
        self.lines.close()
        self.process, self.connection = self.spawn()
        self.lines = self.connection.makefile("rb")
        self.send(Begin(LIMIT), Run(2, self.call("down", DONE)))
        self.until(Ended)
        assert_that(self.ran(), equal_to(["alive", "deaf", "over", "down"]))

    def test_renewal_sent_during_a_stall_prevents_the_release(self) -> None:
        deadline = now() + 4.0
        self.hold(DONE, DONE, after=4.0)
        self.until(Ended)
        self.process.send_signal(signal.SIGSTOP)
        if now() > deadline - 0.1:
            self.skipTest("this machine is too busy to stop it in time")
        self.wait(lambda: now() > deadline + 0.1)
        self.send(Arm(((POINT, now() + 60),), ()), GuardPing(5))
        self.process.send_signal(signal.SIGCONT)
        assert_that(self.until(GuardPong), equal_to([GuardPong(5)]))
        self.send(GuardPing(6))
        assert_that(self.until(GuardPong), equal_to([GuardPong(6)]))

    def test_orphaned_hook_is_ended_by_its_own_alarm(self) -> None:
        self.send(Run(1, self.call("down", "exec sleep 60", timeout=5)))
        *_, started = self.until(Started)
        assert isinstance(started, Started)
        self.await_line("down")
        self.process.kill()
        self.process.wait()
        assert_that(_runs(started.pid), equal_to(True))
        self.wait(lambda: not _runs(started.pid))

    def test_new_guard_waits_until_the_old_one_has_released(self) -> None:
        free = self.directory / "free"
        script = f"until test -e {free}; do sleep 0.01; done; echo over >> {self.record}"
        self.hold(DONE, script)
        self.until(Ended)
        self.lose()
        self.process, self.connection = self.spawn()
        self.lines = self.connection.makefile("rb")
        self.send(Begin(LIMIT), Run(1, self.call("down", DONE)))
        reports = self.until(Note)
        free.touch()
        *more, ended = self.until(Ended)
        assert isinstance(ended, Ended)
        assert_that(ended.failure, equal_to(None))
        assert_that(self.ran(), equal_to(["alive", "down", "over", "down"]))
        notes = [r.text for r in reports + more if isinstance(r, Note)]
        assert_that(
            notes, equal_to(["<6>waiting for the previous instance to finish releasing resources"])
        )

    def test_order_after_a_malformed_one_does_not_call_off_the_release(self) -> None:
        self.hold(DONE, DONE)
        self.until(Ended)
        self.connection.sendall(b"nonsense\n" + encode(Disarm((POINT,))) + b"\n")
        self.process.wait(LIMIT)
        assert_that(self.ran(), equal_to(["alive", "down"]))

    def test_malformed_order_makes_the_guard_release_and_exit(self) -> None:
        self.hold(DONE, DONE)
        self.until(Ended)
        self.connection.sendall(b"nonsense\n")
        assert_that(self.process.wait(LIMIT), equal_to(0))
        assert_that(self.ran(), equal_to(["alive", "down"]))
        self.assertIn("Traceback", self.errors.read_text())


class SizeTests(GuardTestCase):
    """The guard's memory footprint."""

    if "coverage_startup" in sys.modules:
        skip = "`make coverage` loads coverage.py into the guard"

    def test_guard_uses_only_a_few_megabytes(self) -> None:
        self.send(GuardPing(1))
        self.until(GuardPong)
        try:
            status = Path(f"/proc/{self.process.pid}/status").read_text()
        except FileNotFoundError:
            self.skipTest("needs /proc")
        fields = dict(line.split(":", 1) for line in status.splitlines())
        assert_that(fields["Name"].strip(), equal_to("flip-guard"))
        # The interpreter and its library differ by megabytes between versions of Python.
        # From 3.14 on, a postponed annotation in a NamedTuple loads the module ast.
        script = "import contextlib, ctypes, json, selectors, signal, socket, subprocess, typing"
        script += "; typing.NamedTuple('A', [('a', 'int')])"
        script += "; print(open('/proc/self/status').read(), end='')"
        status = subprocess.check_output([sys.executable, "-IS", "-c", script], text=True)
        bare = dict(line.split(":", 1) for line in status.splitlines())
        for name, limit in {"RssAnon": 3_000, "VmRSS": 4_000}.items():
            own = int(fields[name].split()[0]) - int(bare[name].split()[0])
            assert_that(own, less_than(limit), name)

    def test_guard_maps_no_third_party_library(self) -> None:
        maps = Path(f"/proc/{self.process.pid}/maps")
        if not maps.exists():
            self.skipTest("needs /proc")
        self.send(GuardPing(1))
        self.until(GuardPong)
        foreign = [line for line in maps.read_text().splitlines() if "site-packages" in line]
        assert_that(foreign, empty())


def _runs(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        os.kill(pid, 0)
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except ProcessLookupError, FileNotFoundError:
        return False
