"""Reads /proc/PID/stat, which proc(5) describes."""

from __future__ import annotations

import errno
import os
from typing import NamedTuple

# The indexes of its fields, counted from the first one after the program's name.
_STATE = 0
_PARENT = 1
_STARTED = 19


class ProcessStat(NamedTuple):
    """The state of a process.

    :ivar is_zombie: whether its main thread has exited; other threads may still run.
    :ivar parent: the ID of its parent, or 0.
    :ivar started: its start time, in clock ticks since boot.
    """

    is_zombie: bool
    parent: int
    started: int


def read_stat(process: str | os.PathLike[str]) -> ProcessStat:
    """Return the state of the process that has this directory in /proc.

    :raises OSError: the process is gone, or is hidden from this user.
    """
    with open(os.path.join(process, "stat"), "rb", buffering=0) as file:
        # The name is in parentheses, and may itself contain any byte.
        fields = file.read().rpartition(b")")[2].split()
    if len(fields) <= _STARTED:
        raise ProcessLookupError(errno.ESRCH, os.strerror(errno.ESRCH))
    return ProcessStat(fields[_STATE] in (b"Z", b"X"), int(fields[_PARENT]), int(fields[_STARTED]))
