"""The command line of a real node, and child processes that never outlive the tests."""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from flip.cli.demo.cluster import environment
from tests.labs.watchdog import NO_WATCHDOG

BIN = Path(sys.executable).parent  # where pip puts twistd and flip
FOREGROUND = ("-n", "--pidfile=")
SLOWDOWN = 10  # how many times slower a busy machine may be than an idle one
PR_SET_PDEATHSIG = 1

_prctl = getattr(ctypes.CDLL(None), "prctl", None)


def node_command(
    file: Path,
    id: str | None = None,
    options: Sequence[str] = FOREGROUND,
    runner: Sequence[str | Path] = (BIN / "twistd",),
) -> list[str]:
    """Return the command line of a node. To enter a namespace or change the user, prefix it.

    :param id: None lets the node identify itself.
    :param options: the runner's options.
    :param runner: a different twistd, or twist, preceded by its interpreter if necessary.
    """
    return [*map(str, runner), *options, "flip", "-c", str(file), *(("--id", id) if id else ())]


class Process:
    """A node or any other program, which runs in the directory of its log.

    :param environ: additions to the environment, in which Python imports this checkout.
    :param inherit: False makes `environ` the whole environment.
    :param output: a descriptor that replaces the log as standard output and error.
    :param group: start a new process group, as a shell does for a job.
    :ivar began: the start time, in nanoseconds of the wall clock.
    """

    def __init__(
        self,
        args: Sequence[str],
        log: Path,
        *,
        environ: Mapping[str, str] | None = None,
        inherit: bool = True,
        output: int | None = None,
        group: bool = False,
    ) -> None:
        self.log = log
        self.began = time.time_ns()
        with log.open("ab") as file:
            self._child = subprocess.Popen(
                args,
                stdin=subprocess.DEVNULL,
                stdout=output or file,
                stderr=subprocess.STDOUT,
                cwd=log.parent,
                env=(environment(os.environ) if inherit else {})
                | NO_WATCHDOG
                | dict(environ or {}),
                preexec_fn=tie_to_parent,
                process_group=0 if group else None,
            )
        self.pid = self._child.pid

    @property
    def running(self) -> bool:
        return self._child.poll() is None

    def send(self, number: int) -> None:
        """Send a signal, unless the process has exited."""
        self._child.send_signal(number)

    def wait(self, limit: float) -> int:
        """Return the exit status, negative for a signal; `limit` is for an idle machine."""
        try:
            return self._child.wait(limit * SLOWDOWN)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"no exit within {limit * SLOWDOWN} s\n{tail(self.log)}") from None

    def close(self) -> None:
        """Kill the process."""
        self._child.kill()
        self._child.wait()


def tail(log: Path, lines: int = 25) -> str:
    """Return the last lines of a log."""
    with suppress(FileNotFoundError):
        return "\n".join(log.read_text(errors="replace").splitlines()[-lines:])
    return "(no log)"


def tie_to_parent() -> None:
    """Make a child die with the test process (Linux only); runs between fork and exec.

    Also restores the signals that a test run in the background, or under nohup, ignores.
    """
    for number in (signal.SIGINT, signal.SIGQUIT, signal.SIGHUP):
        signal.signal(number, signal.SIG_DFL)
    if _prctl is not None and sys.platform == "linux":
        _prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
