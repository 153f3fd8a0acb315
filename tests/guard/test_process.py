"""The guard's real process, with real hooks: the tests are its daemon."""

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
from flip.guard.interface import ForcedRelease, Point, ReleaseStage
from flip.guard.messages import (
    Arm,
    Begin,
    Ended,
    GuardPing,
    GuardPong,
    Note,
    Order,
    Report,
    Run,
    Said,
    Started,
    decode_report,
    encode,
)
from flip.programs.call import Hook, HookCall
from tests.programs.test_protection import protect

PROGRAM = str(Path(flip.guard.__file__).parent)
CLOCK = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
LIMIT = 100.0  # seconds that anything may take on a busy machine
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

    def spawn(self) -> tuple[subprocess.Popen[bytes], socket.socket]:
        ours, theirs = socket.socketpair()
        ours.settimeout(LIMIT)
        with theirs, self.errors.open("ab") as errors:
            words = [sys.executable, "-IS", PROGRAM, "me", str(self.directory / "guard")]
            environ = os.environ | {"NOTIFY_SOCKET": "/x", "KEPT": "yes"}
            process = subprocess.Popen(
                words, stdin=theirs.fileno(), stderr=errors, start_new_session=True, env=environ
            )
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        self.addCleanup(ours.close)
        return process, ours

    def send(self, *orders: Order) -> None:
        self.connection.sendall(b"".join(encode(order) + b"\n" for order in orders))

    def until(self, wanted: type[Report]) -> list[Report]:
        """The reports up to the first of one kind."""
        reports: list[Report] = []
        while not reports or not isinstance(reports[-1], wanted):
            line = self.lines.readline()
            assert line, f"the guard has ended after {reports}: {self.errors.read_text()}"
            reports.append(decode_report(line))
        return reports

    def lose(self) -> None:
        """The daemon dies."""
        self.lines.close()
        self.connection.close()

    def call(self, event: str, script: str, *, timeout: float = LIMIT) -> HookCall:
        """A hook: a shell script, which writes down that it began."""
        path = self.directory / f"{event}-{len(list(self.directory.iterdir()))}"
        path.write_text(f"#!/bin/sh\necho $FLIP_EVENT >> {self.record}\n{script}\n")
        path.chmod(0o700)
        hook = Hook(path.name.split("-", maxsplit=1)[0], (str(path),))
        return HookCall(hook, event, *POINT, '{"x": 1}', "me", timeout, POINT[1:])

    def hold(self, alive: str, down: str, *, after: float = 60.0) -> int:
        """Arm, and order `alive`; returns its pid when it runs."""
        call = self.call("down", down)
        self.send(
            Arm(((POINT, now() + after),), (call,)), Run(1, self.call("alive", alive, timeout=60))
        )
        *_, started = self.until(Started)
        assert isinstance(started, Started)
        return started.pid

    def ran(self) -> list[str]:
        """The hooks that began, in order."""
        return self.record.read_text().split() if self.record.exists() else []

    def await_line(self, text: str) -> None:
        """Wait until a hook has written a line."""
        self.wait(lambda: text in self.ran())

    def wait(self, condition: Any) -> None:
        deadline = time.monotonic() + LIMIT
        while not condition():
            assert time.monotonic() < deadline, f"{self.ran()} {self.errors.read_text()}"
            time.sleep(0.005)


class HookTests(GuardTestCase):
    """It keeps the contract of docs/guides/hooks.md."""

    def test_group(self) -> None:
        """Runs once for each member; one that fails takes the others with it."""
        hook = self.call("alive", 'echo "$1:$FLIP_POINT"; test "$FLIP_EVENT $1" != "alive b"')
        group = hook._replace(members=("a", "b"), undo=hook.hook)
        down = group._replace(event="down", undo=None)
        self.send(Arm(((POINT, now() + 60),), (down,)), Run(1, group))
        reports = self.until(Ended)
        ended = reports[-1]
        assert isinstance(ended, Ended)
        assert_that(ended.failure, equal_to("b: alive: exit status 1 (last output: b:a b)"))
        assert_that(self.ran(), equal_to(["alive", "alive", "down", "down"]))
        said = [report for report in reports if isinstance(report, Said)]
        of = [f"{one.datum} {one.line}" for one in said]
        assert_that(of, equal_to([f"{m} of a b {m}:a b" for m in ("a", "b", "b", "a")]))

    def test_contract(self) -> None:
        """Arguments, environment, streams, session: as with any other hook."""
        script = (
            'echo "$#:$1:$2"; echo "$FLIP_SYSTEM:$FLIP_DATUM:$FLIP_NODE:$FLIP_CONFIG" >&2;'
            'echo "$KEPT:$NOTIFY_SOCKET:$(cat)"; ls /dev/fd | wc -l; ps -o sid= -p $$; echo $$'
        )
        self.send(Run(1, self.call("down", script)))
        reports = self.until(Ended)
        out = [r.line for r in reports if isinstance(r, Said) and not r.error]
        assert_that(out[:2], equal_to(['2:a b:{"x": 1}', "yes::"]))
        assert_that(int(out[2]), less_than(5))  # 0, 1, 2 and that of the listing
        assert_that(out[3].strip(), equal_to(out[4]))
        errors = [r.line for r in reports if isinstance(r, Said) and r.error]
        assert_that(errors, equal_to(['ip:a b:me:{"x": 1}']))
        started, ended = reports[0], reports[-1]
        assert isinstance(started, Started)
        assert isinstance(ended, Ended)
        assert_that((str(started.pid), ended.failure), equal_to((out[4], None)))

    def test_signals(self) -> None:
        """None is ignored or blocked in a hook, although the guard ignores some."""
        self.send(Run(1, self.call("down", "grep -E 'Sig(Ign|Blk)' /proc/self/status")))
        lines = [r.line for r in self.until(Ended) if isinstance(r, Said)]
        # The C library keeps two signals to itself: nobody can set or clear them.
        ours = sum(1 << (number - 1) for number in signal.valid_signals())
        masks = [int(line[-16:], 16) & ours for line in lines if line.startswith("Sig")]
        if sys.platform.startswith("linux"):
            assert_that(masks, equal_to([0, 0]))

    def test_priority(self) -> None:
        """What the guard may have of it is not for its hooks."""
        script = (
            "nice; ulimit -n; ! test -e /proc/self/autogroup || cut -d' ' -f2- /proc/self/autogroup"
        )
        self.send(Run(1, self.call("down", script)))
        lines = [r.line for r in self.until(Ended) if isinstance(r, Said)]
        here = subprocess.run(
            ["sh", "-c", script], capture_output=True, text=True, check=True, start_new_session=True
        )
        assert_that(lines, equal_to(here.stdout.splitlines()))

    def test_memory(self) -> None:
        """Nor is its protection from a kernel that runs out of memory."""
        protect(self, self.process.pid)
        self.send(Run(1, self.call("down", "cat /proc/self/oom_score_adj")))
        lines = [r.line for r in self.until(Ended) if isinstance(r, Said)]
        assert_that(lines, equal_to(["0"]))

    def test_failure(self) -> None:
        """Status and last words."""
        self.send(Run(1, self.call("down", "echo no such device >&2; exit 3")))
        *_, ended = self.until(Ended)
        assert isinstance(ended, Ended)
        assert_that(ended.failure, equal_to("down: exit status 3 (last output: no such device)"))

    def test_cannot_be_started(self) -> None:
        """The reason is that of exec, in an operator's words."""
        call = HookCall(Hook("down", ("/nowhere",)), "down", *POINT, "{}", "me", 1.0, POINT[1:])
        self.send(Run(1, call))
        *_, ended = self.until(Ended)
        assert isinstance(ended, Ended)
        self.assertIn("/nowhere or its #! interpreter", ended.failure or "")

    def test_timeout(self) -> None:
        """TERM and KILL for the whole group, within the timeout."""
        script = "trap '' TERM; sleep 60 & echo $!; wait; sleep 60"
        began = now()
        self.send(Run(1, self.call("down", script, timeout=4)))
        reports = self.until(Ended)
        took = now() - began
        (pid,) = (int(r.line) for r in reports if isinstance(r, Said))
        ended = reports[-1]
        assert isinstance(ended, Ended)
        self.assertIn("timed out after 4 s: terminated, then killed", ended.failure or "")
        assert_that(took, greater_than(3.99))
        self.wait(lambda: not _runs(pid))

    def test_background(self) -> None:
        """A hook has ended when its process exits, whoever holds its output."""
        self.send(Run(1, self.call("down", "sleep 60 & exit 0")))
        began = now()
        self.until(Ended)
        assert_that(now() - began, less_than(50))

    def test_flood(self) -> None:
        """Output is read, bounded and counted, and keeps nobody from being answered."""
        script = "yes | head -c 8000000; echo last >&2; exit 1"
        self.send(Run(1, self.call("down", script, timeout=LIMIT)), GuardPing(2))
        reports = self.until(Ended)
        lines = [r.line for r in reports if isinstance(r, Said)]
        assert_that(len(lines), equal_to(102))  # a hundred, the last words, the count
        self.assertIn("more bytes of output were not logged", lines[-1])
        assert_that(GuardPong(2) in reports, equal_to(True))
        ended = reports[-1]
        assert isinstance(ended, Ended)
        self.assertIn("last output: last", ended.failure or "")


class WatchTests(GuardTestCase):
    """It lets go, whatever happens."""

    def test_deadline(self) -> None:
        """`down` runs by itself, on time, and before it dies an `alive` that hangs."""
        pid = self.hold("sleep 60", DONE)
        self.await_line("alive")
        deadline = now() + 0.3
        self.send(Arm(((POINT, deadline),), ()))
        reports = self.until(ForcedRelease)
        late = now() - deadline
        assert_that(
            reports[-1],
            equal_to(ForcedRelease(POINT, ReleaseStage.BEGAN, "the lease deadline passed")),
        )
        assert_that(late, greater_than(-0.001))
        *_, ended = self.until(ForcedRelease)
        assert isinstance(ended, ForcedRelease)
        assert_that(ended.stage, equal_to(ReleaseStage.ENDED))
        assert_that((self.ran(), _runs(pid)), equal_to((["alive", "down"], False)))

    def test_daemon_dies(self) -> None:
        """The end of the connection is enough; then the guard ends, and has said what it did."""
        self.hold(DONE, "echo bye")
        self.until(Ended)
        self.lose()
        assert_that(self.process.wait(LIMIT), equal_to(0))
        assert_that(self.ran(), equal_to(["alive", "down"]))
        said = self.errors.read_text()
        self.assertIn("[flip-guard me] ip: releasing a b because the daemon exited", said)
        self.assertIn("ip: down a b output: bye", said)
        self.assertIn("ip: down a b done in", said)

    def test_escapes_its_log(self) -> None:
        """Its own log lines escape control characters in a data point."""
        point = ("ip", "a\x1b[2J")
        down = HookCall(self.call("down", DONE).hook, "down", *point, "{}", "me", LIMIT, point[1:])
        self.send(Arm(((point, now() + LIMIT),), (down,)), GuardPing(1))
        self.until(GuardPong)
        self.lose()
        self.process.wait(LIMIT)
        self.assertIn(r"a\x1b[2J", self.errors.read_text())
        self.assertNotIn("\x1b", self.errors.read_text())

    def test_errors_stand_still(self) -> None:
        """Nobody reads what it says when the daemon is gone: it lets go, and ends."""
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

    def test_nothing_to_guard(self) -> None:
        """It ends with its daemon."""
        self.lose()
        assert_that(self.process.wait(LIMIT), equal_to(0))
        assert_that(self.errors.read_text(), equal_to(""))

    def test_daemon_does_not_read(self) -> None:
        """A frozen daemon holds up nothing, however much there is to tell."""
        call = self.call("down", DONE, timeout=LIMIT)
        words = "yes 0123456789012345678901234567890123456789 | head -n 100"
        chatty = self.call("down", words, timeout=LIMIT)
        points = [("ip", f"p{n}") for n in range(100)]
        for number, (system, datum) in enumerate(points):
            chatter = HookCall(chatty.hook, "down", system, datum, "{}", "me", LIMIT, (datum,))
            self.send(Run(number, chatter))
        self.send(Arm(((POINT, now() + 0.2),), (call,)))
        self.wait(lambda: len(self.ran()) == len(points) + 1)

    def test_signals(self) -> None:
        """Whoever wants it to end must wait while something is armed."""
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

    def test_asked_to_end(self) -> None:
        """With nothing armed it does as it is told."""
        self.send(GuardPing(1))
        self.until(GuardPong)
        self.process.send_signal(signal.SIGTERM)
        assert_that(self.process.wait(LIMIT), equal_to(0))

    def test_killed(self) -> None:
        """Its `alive` dies with it; a `down` goes on, and the next guard waits for its end."""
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

    def test_killed_and_cannot_take_it(self) -> None:
        """A set-uid program does not die with its guard: `down` waits for the end of it.

        The kernel takes its parent-death signal away, as this one does itself.
        """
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

    def test_renewed_while_it_stood_still(self) -> None:
        """After a stall it hears first what it has missed, and only then judges its deadlines."""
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

    def test_killed_and_hanging(self) -> None:
        """A hook that nobody is left to end has an alarm clock of its own."""
        self.send(Run(1, self.call("down", "exec sleep 60", timeout=5)))
        *_, started = self.until(Started)
        assert isinstance(started, Started)
        self.await_line("down")
        self.process.kill()
        self.process.wait()
        assert_that(_runs(started.pid), equal_to(True))
        self.wait(lambda: not _runs(started.pid))

    def test_two_guards(self) -> None:
        """The next one runs nothing before the old one has let go."""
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
            notes, equal_to(["waiting for the previous instance to finish releasing resources"])
        )

    def test_nonsense(self) -> None:
        """A bug of the daemon's is no reason to keep what is armed."""
        self.hold(DONE, DONE)
        self.until(Ended)
        self.connection.sendall(b"nonsense\n")
        assert_that(self.process.wait(LIMIT), equal_to(0))
        assert_that(self.ran(), equal_to(["alive", "down"]))
        self.assertIn("Traceback", self.errors.read_text())


class SizeTests(GuardTestCase):
    """It is small."""

    def test_memory(self) -> None:
        """Private memory that is its own: a few megabytes."""
        self.send(GuardPing(1))
        self.until(GuardPong)
        try:
            status = Path(f"/proc/{self.process.pid}/status").read_text()
        except FileNotFoundError:
            self.skipTest("needs /proc")
        fields = dict(line.split(":", 1) for line in status.splitlines())
        assert_that(fields["Name"].strip(), equal_to("flip-guard"))
        assert_that(int(fields["RssAnon"].split()[0]), less_than(8_000))
        assert_that(int(fields["VmRSS"].split()[0]), less_than(16_000))

    def test_modules(self) -> None:
        """Nothing of Twisted, nothing of others."""
        maps = Path(f"/proc/{self.process.pid}/maps")
        if not maps.exists():
            self.skipTest("needs /proc")
        self.send(GuardPing(1))
        self.until(GuardPong)
        foreign = [line for line in maps.read_text().splitlines() if "site-packages" in line]
        assert_that(foreign, empty())


def _runs(pid: int) -> bool:
    """Whether a process runs: a zombie does not."""
    try:
        os.kill(pid, 0)
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (ProcessLookupError, FileNotFoundError):
        return False
