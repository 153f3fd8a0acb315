"""The system calls that the evictor needs, and Python lacks. They raise `OSError`."""

from __future__ import annotations

import ctypes
import fcntl
import os
import struct
from contextlib import ExitStack
from pathlib import Path

PIDFD_OPEN, PIDFD_GETFD = 434, 438  # since Linux 5.6
SIOCUNIXFILE = 0x89E0
AT_FDCWD = -100
AT_STATX_DONT_SYNC = 0x4000
STATX = struct.Struct("136x II 112x")  # only stx_dev_major and stx_dev_minor

_libc = ctypes.CDLL(None, use_errno=True)


def device_of_file(path: Path) -> int:
    """Return `st_dev`. Unlike `os.stat`, this does not wait for a file server that hangs."""
    result = ctypes.create_string_buffer(STATX.size)
    _checked(_libc.statx(AT_FDCWD, bytes(path), AT_STATX_DONT_SYNC, 0, result))
    return os.makedev(*STATX.unpack(result.raw))


def open_socket_file(pid: int, number: int) -> int:
    """Return an O_PATH descriptor of the file to which a Unix socket of a process is bound.

    :param number: the socket's descriptor in that process.
    """
    with ExitStack() as descriptors:
        process = _checked(_libc.syscall(PIDFD_OPEN, pid, 0))
        descriptors.callback(os.close, process)
        socket = _checked(_libc.syscall(PIDFD_GETFD, process, number, 0))
        descriptors.callback(os.close, socket)
        return fcntl.ioctl(socket, SIOCUNIXFILE)


def _checked(result: int) -> int:
    if result < 0:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
