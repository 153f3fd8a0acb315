"""Starts processes with posix_spawn.

The guard also imports this module, so it uses only the standard library.
"""

from __future__ import annotations

import fcntl
import os
import select
import signal
from collections.abc import Mapping, Sequence
from typing import Any

from flip.process.programs.call import DEFAULT_PATH
from flip.process.programs.output import STDERR, STDOUT

# Python ignores SIGPIPE. A hook must not inherit ignored or blocked signals.
SIGNALS = tuple(map(int, signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}))
# The shell exits at once, so that init inherits cat. It gives a background command /dev/null as
# its standard input, unless that is redirected from a different descriptor.
_DISCARD = (b"/bin/sh", b"-c", b"exec 3<&0; cat <&3 &")


def spawn(argv: Sequence[bytes], environ: Mapping[bytes, bytes], streams: Sequence[Any]) -> int:
    """Start a process that leads its own session, and return its PID.

    :param streams: the posix_spawn file actions for the standard streams. No other descriptor is
        inherited.
    :raises OSError: the process cannot be started.
    :raises ValueError: an argument contains a NUL byte.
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
        # Some BSDs lack setsid here. A separate process group also shields the hook from Ctrl-C.
        return start(setpgroup=0)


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
    streams = (
        (os.POSIX_SPAWN_DUP2, pipe, 0),
        (os.POSIX_SPAWN_OPEN, STDOUT, os.devnull, os.O_WRONLY, 0),
        (os.POSIX_SPAWN_DUP2, STDOUT, STDERR),
    )
    try:
        os.set_blocking(pipe, True)
        return spawn(_DISCARD, {b"PATH": DEFAULT_PATH.encode()}, streams)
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
