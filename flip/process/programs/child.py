"""A hook's process, spawned in its own session.

reactor.spawnProcess is not used because it cannot call setsid. Twisted could do that only in a
forked child, and a fork costs five to ten times as much as a vfork (4 to 10 ms versus 0.8 ms)
and grows with the daemon's memory. A launcher such as setsid(1) costs another exec (1.4 to 4 ms),
hides the cause of a failed exec, and does not exist on macOS. `spawn` creates the session
itself and reports a failed exec as an OSError. The rest uses the same public APIs as Twisted's
Process: descriptors in the reactor, and the reactor's SIGCHLD reaper.
"""

from __future__ import annotations

import ctypes
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from tempfile import TemporaryFile
from typing import Any

from twisted.internet.interfaces import IReadDescriptor
from twisted.internet.main import CONNECTION_DONE, CONNECTION_LOST
from twisted.internet.process import registerReapProcessHandler, unregisterReapProcessHandler
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.descriptors import free
from flip.base.sessions import kill_session, signal_session
from flip.base.timers import Timers
from flip.process.programs.output import CHUNK, FREE_BYTES, STDERR, STDOUT, THROTTLE_INTERVAL
from flip.process.programs.protection import expose
from flip.process.programs.spawning import above_standard_streams, discard_output, spawn

Received = Callable[[int, bytes], None]  # called with the stream number and the data
Ended = Callable[[int | None], None]  # called with the exit code; see `Child.watch`

MFD_CLOEXEC = 1  # from <linux/memfd.h>
# Portable builds of Python lack `os.memfd_create`, and a temporary file needs a working disk.
_memfd_create = getattr(ctypes.CDLL(None, use_errno=True), "memfd_create", None)


class Child:
    """A child process that leads its own session.

    :param reactor: provides IReactorFDSet and IReactorTime.
    :param argv: the command, starting with an absolute path.
    :param given: the content of standard input.
    :raises OSError: the process cannot be started.
    :raises ValueError: an argument contains a NUL byte.
    """

    def __init__(
        self,
        reactor: Any,
        argv: Sequence[bytes],
        environ: Mapping[bytes, bytes],
        given: bytes,
    ) -> None:
        opened: list[int] = []
        try:
            for _ in (STDOUT, STDERR):
                opened += os.pipe()
            opened.append(_input_file(given) if given else os.open(os.devnull, os.O_RDONLY))
            # If the daemon was started with closed standard streams, these may be 0, 1 or 2.
            for index, fd in enumerate(opened):
                opened[index] = above_standard_streams(fd)
            stdout_read, stdout_write, stderr_read, stderr_write, stdin = opened
            streams = stdin, stdout_write, stderr_write
            self.pid = spawn(argv, environ, streams)
            expose(self.pid)
        except BaseException:
            for fd in opened:
                os.close(fd)
            raise
        for fd in streams:
            os.close(fd)
        self._pipes = (_Pipe(reactor, STDOUT, stdout_read), _Pipe(reactor, STDERR, stderr_read))
        self._ended: Ended | None = None
        self._alive = True
        self._signalled = False

    def watch(self, received: Received, ended: Ended) -> None:
        """Start reading the output and waiting for the exit.

        :param ended: called once, after all output, when the process exits, even if other processes
            still hold its pipes. Receives the exit code, which is negative for a signal and None if
            other code reaped the process.
        """
        self._ended = ended
        for pipe in self._pipes:
            pipe.start(received)
        registerReapProcessHandler(self.pid, self)

    def signal_session(self, number: int) -> None:
        """Signal the process and the rest of its session.

        Once signalled, the whole session must end: any remaining members are killed when the leader
        exits.

        :raises PermissionError: no process in the leader's group may be signalled.
        """
        if self._alive:
            self._signalled = True
            signal_session(self.pid, number)

    def reapProcess(self) -> None:
        """Reap the process if it has exited; the reactor calls this on SIGCHLD."""
        if not self._alive:
            return
        status: int | None
        try:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
        except ChildProcessError:
            # Other code in this process has reaped it. Raising here would keep the reactor from
            # reaping its other children.
            pid = self.pid
            status = None
        if pid:
            unregisterReapProcessHandler(self.pid, self)
            self.processEnded(status)

    def processEnded(self, status: int | None) -> None:
        """Collect the remaining output and report the exit."""
        self._alive = False
        if self._signalled:
            kill_session(self.pid)
        for pipe in self._pipes:
            pipe.drain()
            pipe.abandon()
        if self._ended is not None:
            self._ended(None if status is None else os.waitstatus_to_exitcode(status))


class _Unobserved:
    """A child process whose exit status does not matter."""

    def __init__(self, pid: int) -> None:
        self._pid = pid

    def reapProcess(self) -> None:
        with suppress(ChildProcessError):  # other code in this process has reaped it
            exited_pid, _ = os.waitpid(self._pid, os.WNOHANG)
            if not exited_pid:
                return
        unregisterReapProcessHandler(self._pid, self)

    def processEnded(self, status: int | None) -> None:
        """Do nothing; Twisted calls this if the process exits before it is registered."""


@implementer(IReadDescriptor)
class _Pipe:
    """The read end of a hook's standard output or standard error."""

    def __init__(self, reactor: Any, stream: int, fd: int) -> None:
        os.set_blocking(fd, False)
        self._reactor = reactor
        self._stream = stream
        self._fd = fd  # -1 once it is closed
        self._received: Received | None = None
        self._bytes = 0  # read so far
        self._timers = Timers(reactor)

    def start(self, received: Received) -> None:
        self._received = received
        self._reactor.addReader(self)

    def fileno(self) -> int:
        return self._fd

    def logPrefix(self) -> str:
        return "hook"

    def doRead(self) -> Any:
        ended = self._read()
        if ended is None and self._bytes > FREE_BYTES and not self._timers.pending(self._resume):
            # Throttle: not reading would block the hook, and reading nonstop would stall the node.
            self._reactor.removeReader(self)
            self._timers.start(THROTTLE_INTERVAL, self._resume)
        return ended

    def connectionLost(self, reason: Failure) -> None:
        self.close()

    def drain(self) -> None:
        """Read at most one pipe buffer, because background processes may keep writing."""
        if self._fd >= 0:
            self._read()

    def abandon(self) -> None:
        """Close the pipe, without harm to background processes that still write to it."""
        if self._fd >= 0 and (pid := discard_output(self._fd)) is not None:
            registerReapProcessHandler(pid, _Unobserved(pid))
        self.close()

    def close(self) -> None:
        self._timers.stop()
        if self._fd >= 0:
            free(self._reactor, self, partial(os.close, self._fd))
            self._fd = -1

    def _resume(self) -> None:
        self._reactor.addReader(self)

    def _read(self) -> Any:
        """Read once; return the reactor's disconnection reason if the stream has ended."""
        try:
            data = os.read(self._fd, CHUNK)
        except BlockingIOError, InterruptedError:
            return None
        except OSError:
            return CONNECTION_LOST
        if not data:
            return CONNECTION_DONE
        self._bytes += len(data)
        if self._received is not None:
            self._received(self._stream, data)
        return None


def _input_file(given: bytes) -> int:
    """Return the descriptor of an anonymous file that contains `given`.

    A pipe might be too small, and would have to be refilled while the program reads.
    """
    if _memfd_create is not None:
        fd: int = _memfd_create(b"given", MFD_CLOEXEC)
        if fd < 0:
            number = ctypes.get_errno()
            raise OSError(number, os.strerror(number))
    else:
        with TemporaryFile() as file:
            fd = os.dup(file.fileno())
    try:
        with open(fd, "wb", closefd=False) as file:
            file.write(given)
        os.lseek(fd, 0, os.SEEK_SET)
    except OSError:
        os.close(fd)
        raise
    return fd
