"""Starts processes in sessions of their own, with posix_spawn where that can create one.

The guard also imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import fcntl
import os
import select
import signal
from collections.abc import Mapping, Sequence
from typing import NoReturn

from flip.process.programs.call import DEFAULT_PATH
from flip.process.programs.output import STDERR

# Python ignores SIGPIPE. A hook must not inherit ignored or blocked signals.
SIGNALS = tuple(map(int, signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}))
# The shell exits at once, so that init inherits cat. It gives a background command /dev/null as
# its standard input, unless that is redirected from a different descriptor.
_DISCARD = (b"/bin/sh", b"-c", b"exec 3<&0 >/dev/null 2>&1; cat <&3 &")
CANNOT_EXEC = 127  # the exit status of a child that has not reached its program, as in a shell


def spawn(argv: Sequence[bytes], environ: Mapping[bytes, bytes], streams: Sequence[int]) -> int:
    """Start a process that leads its own session, and return its PID.

    :param streams: the descriptors, all above 2, that become its first standard streams. It
        inherits the remaining streams, and no other descriptor.
    :raises OSError: the process cannot be started.
    :raises ValueError: an argument contains a NUL byte.
    """
    actions = [
        *((os.POSIX_SPAWN_DUP2, fd, stream) for stream, fd in enumerate(streams)),
        *((os.POSIX_SPAWN_CLOSE, fd) for fd in _inheritable()),
    ]
    try:
        return os.posix_spawn(
            argv[0],
            list(argv),
            environ,
            file_actions=actions,
            setsid=True,
            setsigmask=(),
            setsigdef=SIGNALS,
        )
    except NotImplementedError:  # portable builds of Python, such as conda-forge's, lack setsid
        return _fork(argv, environ, streams)


def _fork(argv: Sequence[bytes], environ: Mapping[bytes, bytes], streams: Sequence[int]) -> int:
    """Do the work of `spawn` in a forked child, which reports a failure through a pipe."""
    reader, writer = map(above_standard_streams, os.pipe())
    with open(reader, "rb") as failure:
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)  # the child must run no handler
        try:
            pid = os.fork()
            if pid == 0:
                _exec(argv, environ, streams, writer)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
            os.close(writer)
        report = failure.read()
    if not report:
        return pid
    os.waitpid(pid, 0)
    if report.isdigit():
        raise OSError(int(report), os.strerror(int(report)), argv[0])
    raise ValueError(report.decode())


def _exec(
    argv: Sequence[bytes], environ: Mapping[bytes, bytes], streams: Sequence[int], failure: int
) -> NoReturn:
    try:
        os.setsid()
        for stream, fd in enumerate(streams):
            os.dup2(fd, stream)
        for fd in _inheritable():
            os.close(fd)
        for number in signal.sigpending():  # the daemon's; see `keep_signals_across_forks`
            signal.signal(number, signal.SIG_IGN)  # which discards it
        restore_signals()
        os.execve(argv[0], list(argv), environ)
    except OSError as error:
        os.write(failure, str(error.errno).encode())
    except ValueError as error:
        os.write(failure, str(error).encode())
    finally:
        os._exit(CANNOT_EXEC)


def restore_signals() -> None:
    """Give all signals their default action and unblock them, in a forked child."""
    for number in SIGNALS:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


def discard_output(pipe: int) -> int | None:
    """Hand the output pipe of a hook that has exited to a process that discards the rest.

    A background job that still has the pipe would die of SIGPIPE at its next line of output. The
    reader is a process of its own, because the job also outlives a restart or stop of flip.

    :returns: the PID of a short-lived child that the caller must reap; None if the pipe has no
        writer left, or no process can be started.
    """
    poll = select.poll()
    poll.register(pipe, select.POLLIN)
    if any(events & select.POLLHUP for _, events in poll.poll(0)):
        return None
    try:
        os.set_blocking(pipe, True)
        return spawn(_DISCARD, {b"PATH": DEFAULT_PATH.encode()}, [pipe])
    except OSError:
        return None


def _inheritable() -> list[int]:
    """Return the descriptors above 2 that a child would inherit.

    Python creates none of these; they come from the process that started the daemon.
    """
    descriptors = []
    for name in os.listdir("/dev/fd"):
        fd = int(name)
        try:
            if fd > STDERR and os.get_inheritable(fd):
                descriptors.append(fd)
        except OSError:
            continue  # the descriptor that listdir itself used
    return descriptors


def above_standard_streams(fd: int) -> int:
    """Return `fd`, moved to a higher number if it is 0, 1 or 2."""
    if fd > STDERR:
        return fd
    moved = fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, STDERR + 1)
    os.close(fd)
    return moved
