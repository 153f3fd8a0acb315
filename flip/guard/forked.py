"""Hook processes that the guard forks, reads from and reaps.

Forking is cheap in such a small process, and allows setup that `spawn` does not: an `alive`
asks the kernel to kill it when the guard dies (Linux), and every hook gets a SIGALRM timer that
ends it if the guard cannot.
"""

from __future__ import annotations

import ctypes
import os
import selectors
import signal
import sys
from collections.abc import Callable, Mapping
from typing import NoReturn

from flip.base.sessions import kill_session, signal_session
from flip.guard.messages import OutputLine
from flip.process.programs.call import HookCall, arguments, environment, verdict, why_not
from flip.process.programs.output import (
    CHUNK,
    FREE_BYTES,
    STDERR,
    STDOUT,
    THROTTLE_INTERVAL,
    HookOutput,
)
from flip.process.programs.spawning import discard_output, restore_signals

CANNOT_EXEC = 127  # the exit status of a child that has not reached its program, as in a shell
PR_SET_PDEATHSIG = 1  # from <linux/prctl.h>
_SHORTEST_ALARM = 0.001  # seconds; 0 would disable the timer

# A callback, unrelated to the report of the same name in `flip.guard.messages`.
# Called with a hook's number, its failure or None, and its last line of output.
Ended = Callable[[int, str | None, str], None]

_prctl = ctypes.CDLL(None).prctl if sys.platform == "linux" else None


def signal_at_parent_death(number: signal.Signals) -> None:
    """Ask Linux for a signal when the thread that has started this process exits."""
    if _prctl is not None:
        _prctl(PR_SET_PDEATHSIG, number)


class ForkedHooks:
    """Runs hooks as forked processes; see `flip.guard.running.HookStarter`.

    :param environ: the environment that hooks inherit.
    :param on_output: called with each line of hook output.
    :param prepare: called in each child before exec.
    """

    def __init__(
        self,
        clock: Callable[[], float],
        selector: selectors.BaseSelector,
        environ: Mapping[bytes, bytes],
        on_output: Callable[[OutputLine], None],
        prepare: Callable[[], None] = lambda: None,
    ) -> None:
        self._clock = clock
        self._selector = selector
        self._environ = environ
        self._on_output = on_output
        self._prepare = prepare
        self._by_pid: dict[int, _Child] = {}
        self._by_number: dict[int, _Child] = {}
        self._null = os.open(os.devnull, os.O_RDONLY)
        self._guard_pid = os.getpid()

    def start(self, number: int, call: HookCall, limit: float) -> int:
        """Start a hook and return its pid; see `HookStarter.start`."""
        argv = arguments(call)
        environ = environment(call, self._environ)
        opened: list[int] = []
        all_signals = signal.valid_signals()
        # Block signals so that the child never runs the guard's handlers.
        former_mask = signal.pthread_sigmask(signal.SIG_BLOCK, all_signals)
        try:
            for _ in range(3):  # for standard output, standard error, and a failure to exec
                opened += os.pipe()
            read_ends = opened[::2]
            write_ends = opened[1::2]
            pid = os.fork()
            if pid == 0:
                self._exec(call, limit, argv, environ, write_ends)
        except BaseException:
            for fd in opened:
                os.close(fd)
            raise
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, former_mask)
        for fd in write_ends:
            os.close(fd)
        child = _Child(number, pid, call, read_ends, self._selector, self._on_output)
        self._by_pid[pid] = child
        self._by_number[number] = child
        return pid

    def _exec(
        self,
        call: HookCall,
        limit: float,
        argv: list[bytes],
        environ: Mapping[bytes, bytes],
        pipes: list[int],
    ) -> NoReturn:
        """Set up the forked child and exec the hook.

        If that fails, the child writes the errno to the last pipe, which `_Child.close` reads.
        """
        out, err, exec_error = pipes
        try:
            os.setsid()
            if call.event == "alive" and _prctl is not None:
                signal_at_parent_death(signal.SIGKILL)
                # If the guard died before the prctl call, the signal would never be sent.
                if os.getppid() != self._guard_pid:
                    os._exit(CANNOT_EXEC)
            signal.setitimer(signal.ITIMER_REAL, max(limit - self._clock(), _SHORTEST_ALARM))
            self._prepare()
            for stream, fd in enumerate((self._null, out, err)):
                os.dup2(fd, stream)
            restore_signals()
            os.execve(argv[0], argv, environ)
        except OSError as error:
            os.write(exec_error, str(error.errno or 0).encode())
        finally:
            os._exit(CANNOT_EXEC)

    def signal(self, number: int, signal: signal.Signals) -> None:
        """Signal a hook's session. The rest of it is killed when the hook exits."""
        child = self._by_number.get(number)
        if child is not None:
            child.signal(signal)

    def reap(self, ended: Ended) -> None:
        """Reap the hooks that have exited, and call `ended` for each."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:  # there are no children
                return
            if not pid:
                return
            child = self._by_pid.pop(pid, None)
            if child is not None:
                del self._by_number[child.number]
                failure, last_line = child.close(os.waitstatus_to_exitcode(status))
                ended(child.number, failure, last_line)

    def read_throttled(self) -> float | None:
        """Read from throttled output streams; return the time of the next read, if any."""
        now = self._clock()
        times = [child.read_throttled(now) for child in self._by_pid.values()]
        return min((at for at in times if at is not None), default=None)


class _Child:
    """A running hook process and its output streams."""

    def __init__(
        self,
        number: int,
        pid: int,
        call: HookCall,
        pipes: list[int],
        selector: selectors.BaseSelector,
        on_output: Callable[[OutputLine], None],
    ) -> None:
        self.number = number
        self._pid = pid
        self._call = call
        self._selector = selector
        self._on_output = on_output
        self._signalled = False
        self._bytes_read = 0
        self._throttled: list[int] = []  # descriptors that are read only at intervals
        self._next_read = 0.0
        out, err, self._exec_error = pipes
        self._output = HookOutput(
            on_stdout=lambda line: self._report(line, error=False),
            on_stderr=lambda line: self._report(line, error=True),
        )
        self._streams = {out: STDOUT, err: STDERR}
        for fd in self._streams:
            os.set_blocking(fd, False)
            selector.register(fd, selectors.EVENT_READ, lambda fd=fd: self._readable(fd))

    def signal(self, signum: signal.Signals) -> None:
        self._signalled = True
        try:
            signal_session(self._pid, signum)
        except ProcessLookupError:
            # The child has no process group yet. It has not been reaped, so its PID is valid.
            os.kill(self._pid, signum)
        except PermissionError:
            # The hook has switched users, for example with sudo. Its SIGALRM timer still applies.
            self._report(f"(cannot send {signum.name}: the hook runs as a different user)")

    def _report(self, line: str, *, error: bool = True) -> None:
        call = self._call
        self._on_output(OutputLine(call.system, call.event, call.subject, error, line))

    def _readable(self, fd: int) -> None:
        if not self._read(fd):
            self._selector.unregister(fd)
        elif self._bytes_read > FREE_BYTES:
            # Throttle: not reading would block the hook, and reading nonstop would stall the guard.
            self._selector.unregister(fd)
            self._throttled.append(fd)

    def _read(self, fd: int) -> bool:
        """Read once, and return whether the stream is still open."""
        try:
            data = os.read(fd, CHUNK)
        except BlockingIOError:
            return True
        self._bytes_read += len(data)
        self._output.received(self._streams[fd], data)
        return bool(data)

    def read_throttled(self, now: float) -> float | None:
        if not self._throttled:
            return None
        if now >= self._next_read:
            self._next_read = now + THROTTLE_INTERVAL
            self._throttled = [fd for fd in self._throttled if self._read(fd)]
        return self._next_read

    def close(self, code: int) -> tuple[str | None, str]:
        """Clean up after the exit; return the error, if any, and the last line of output."""
        if self._signalled or code == -signal.SIGALRM:  # its own timer, if the guard was stalled
            kill_session(self._pid)
        registered = self._selector.get_map()
        for fd in self._streams:
            self._read(fd)  # only once, because background processes may keep writing
            if fd in registered:
                self._selector.unregister(fd)
            discard_output(fd)  # gives the pipe a new reader, so that those get no SIGPIPE
            os.close(fd)
        note_on_dropped_output = self._output.ended()
        if note_on_dropped_output is not None:
            self._report(note_on_dropped_output)
        exec_errno = os.read(self._exec_error, 16) if code == CANNOT_EXEC else b""
        os.close(self._exec_error)
        if exec_errno:
            error = OSError(int(exec_errno), os.strerror(int(exec_errno)))
            return f"cannot be started: {why_not(self._call, error)}", ""
        failure = verdict(code)  # describes the exit status or signal; None on success
        return failure, self._output.last
