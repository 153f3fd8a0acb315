"""A hook's process: started without a fork, in a session of its own, read and reaped.

Why not reactor.spawnProcess: it cannot call setsid. Twisted could only do that in a
forked child, and a fork costs five to ten times as much as posix_spawn (4 to 10 ms
against 0.8) and grows with the daemon's memory; a launcher such as setsid(1) costs
one more exec (1.4 to 4 ms), hides why an exec failed, and macOS has none.
os.posix_spawn makes the session itself, and reports a failed exec as an OSError. The
rest is what Twisted's own Process does, by the same public means: descriptors in the
reactor, and the reactor's reaper, which runs on SIGCHLD.
"""

from __future__ import annotations

import fcntl
import os
import signal
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from tempfile import TemporaryFile
from typing import Any

from twisted.internet.interfaces import IReadDescriptor
from twisted.internet.main import CONNECTION_DONE, CONNECTION_LOST
from twisted.internet.process import registerReapProcessHandler, unregisterReapProcessHandler
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.descriptors import free
from flip.programs.escalation import kill_group
from flip.programs.output import BREATH, CHUNK, FREE_BYTES, STDERR, STDOUT
from flip.programs.protection import expose

# Python ignores SIGPIPE; a hook must inherit no such thing, nor a blocked signal.
SIGNALS = tuple(map(int, signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}))

Received = Callable[[int, bytes], None]  # the number of the stream, and what came
Ended = Callable[[int | None], None]


class Child:
    """A process that leads its own session.

    :param reactor: for IReactorFDSet and IReactorTime.
    :param argv: the first one is an absolute path.
    :param given: what it can read on its standard input.
    :raises OSError: it cannot be started.
    :raises ValueError: an argument holds a NUL byte.
    """

    def __init__(
        self,
        reactor: Any,
        argv: Sequence[bytes],
        environ: Mapping[bytes, bytes],
        given: bytes = b"",
    ) -> None:
        opened: list[int] = []
        try:
            for _ in (STDOUT, STDERR):
                opened += os.pipe()
            if given:
                opened.append(_to_read(given))
            # A daemon that was started with closed standard streams gets their numbers.
            for n, fd in enumerate(opened):
                opened[n] = above_standard_streams(fd)
            out, out_end, err, err_end, *source = opened
            nothing = (os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0)
            streams = (
                (os.POSIX_SPAWN_DUP2, source[0], 0) if source else nothing,
                (os.POSIX_SPAWN_DUP2, out_end, STDOUT),
                (os.POSIX_SPAWN_DUP2, err_end, STDERR),
            )
            self.pid = spawn(argv, environ, streams)
            expose(self.pid)
        except BaseException:
            for fd in opened:
                os.close(fd)
            raise
        for fd in (out_end, err_end, *source):
            os.close(fd)
        self._reactor = reactor
        self._pipes = (_Pipe(reactor, STDOUT, out), _Pipe(reactor, STDERR, err))
        self._ended: Ended | None = None
        self._alive = True
        self._condemned = False

    def watch(self, received: Received, ended: Ended) -> None:
        """Begin to read and to wait.

        :param ended: called after all output, once: when the process has exited, whoever holds
            its pipes. It is given the exit code, negative for a signal; None: other code has it.
        """
        self._ended = ended
        for pipe in self._pipes:
            pipe.start(received)
        registerReapProcessHandler(self.pid, self)

    def signal_group(self, number: int) -> None:
        """Signal the process and all that it started and that stayed in its group.

        From the first signal on the whole group must go: what is left of it when
        the process exits is killed.

        :raises PermissionError: none of them may be signalled.
        """
        if self._alive:
            self._condemned = True
            os.killpg(self.pid, number)

    def reapProcess(self) -> None:
        """Look whether the process has exited; the reactor calls this on SIGCHLD."""
        if not self._alive:
            return
        status: int | None
        try:
            pid, status = os.waitpid(self.pid, os.WNOHANG)
        except ChildProcessError:
            # Other code in this process waited for it. To raise here would keep the
            # reactor from the other children.
            pid, status = self.pid, None
        if pid:
            unregisterReapProcessHandler(self.pid, self)
            self.processEnded(status)

    def processEnded(self, status: int | None) -> None:
        """The reactor's reaper found the process ended."""
        self._alive = False
        if self._condemned:
            kill_group(self.pid)
        for pipe in self._pipes:
            pipe.drain()
            pipe.close()
        if self._ended is not None:
            self._ended(None if status is None else os.waitstatus_to_exitcode(status))


@implementer(IReadDescriptor)
class _Pipe:
    """The reading end of a hook's standard output or error."""

    def __init__(self, reactor: Any, stream: int, fd: int) -> None:
        os.set_blocking(fd, False)
        self._reactor = reactor
        self._stream = stream
        self._fd = fd
        self._received: Received | None = None
        self._bytes = 0
        self._breath: Any = None

    def start(self, received: Received) -> None:
        self._received = received
        self._reactor.addReader(self)

    def fileno(self) -> int:
        return self._fd

    def logPrefix(self) -> str:
        return "hook"

    def doRead(self) -> Any:
        ended = self._read()
        if ended is None and self._bytes > FREE_BYTES and self._breath is None:
            # Not to read at all would block the hook; to read all the time, the node.
            self._reactor.removeReader(self)
            self._breath = self._reactor.callLater(BREATH, self._resume)
        return ended

    def connectionLost(self, reason: Failure) -> None:
        self.close()

    def drain(self) -> None:
        """Read what is there: a pipe's content at most, for somebody may still write."""
        if self._fd >= 0:
            self._read()

    def close(self) -> None:
        if self._breath is not None:
            self._breath.cancel()
            self._breath = None
        if self._fd >= 0:
            free(self._reactor, self, partial(os.close, self._fd))
            self._fd = -1

    def _resume(self) -> None:
        self._breath = None
        self._reactor.addReader(self)

    def _read(self) -> Any:
        """Read once; returns what tells the reactor that there will be no more."""
        try:
            data = os.read(self._fd, CHUNK)
        except (BlockingIOError, InterruptedError):
            return None
        except OSError:
            return CONNECTION_LOST
        if not data:
            return CONNECTION_DONE
        self._bytes += len(data)
        if self._received is not None:
            self._received(self._stream, data)
        return None


def spawn(argv: Sequence[bytes], environ: Mapping[bytes, bytes], streams: Sequence[Any]) -> int:
    """Start a process that leads its own session; returns its pid.

    :param streams: posix_spawn's file actions for its standard streams. Of all other
        descriptors it gets none.
    :raises OSError: it cannot be started.
    :raises ValueError: an argument holds a NUL byte.
    """
    actions = [*streams, *((os.POSIX_SPAWN_CLOSE, fd) for fd in _inheritable())]

    def start(**group: Any) -> int:
        return os.posix_spawn(
            argv[0],
            list(argv),
            environ,
            file_actions=actions,
            setsigmask=(),
            setsigdef=SIGNALS,
            **group,
        )

    try:
        return start(setsid=True)
    except NotImplementedError:
        # Some BSDs: a process group of its own keeps Ctrl-C away just as well.
        return start(setpgroup=0)


def _to_read(given: bytes) -> int:
    """A descriptor from which this can be read.

    A pipe may hold less, and would have to be filled for as long as somebody reads.
    """
    if hasattr(os, "memfd_create"):
        fd = os.memfd_create("given")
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


def _inheritable() -> list[int]:
    """Descriptors above the standard streams that a child would get.

    Python makes none such; these come from whoever started the daemon.
    """
    found = []
    for name in os.listdir("/dev/fd"):
        fd = int(name)
        try:
            if fd > STDERR and os.get_inheritable(fd):
                found.append(fd)
        except OSError:
            continue  # the descriptor of the listing itself
    return found


def above_standard_streams(fd: int) -> int:
    """Move a descriptor out of the way of 0, 1 and 2, if it is one of them."""
    if fd > STDERR:
        return fd
    moved = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, STDERR + 1)
    os.close(fd)
    return moved
