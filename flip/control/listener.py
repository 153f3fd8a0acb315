"""A listening UNIX socket that a thread can bind, and that removes only its own file.

Twisted's port writes to the file system when it starts, which blocks the event loop if that is
frozen. When it stops, it removes whatever is at its path, even the socket of a different node.
"""

from __future__ import annotations

import socket
import stat
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, NamedTuple

from twisted.internet import tcp, unix
from twisted.python.failure import Failure

from flip.base.container import Remedy
from flip.base.service_files import FILE_MODE, hand_over_socket, make_directory
from flip.errors import CannotListen
from flip.process.preflight import is_listening

BACKLOG = 50  # connections that wait to be accepted

FileId = tuple[int, int]  # device and inode; the kernel does not reuse those of an open socket


def file_id(path: Path) -> FileId | None:
    """Return the identity of the file at a path; None if it is missing or inaccessible."""
    try:
        status = path.lstat()
    except OSError:
        return None
    return status.st_dev, status.st_ino


class BoundSocket(NamedTuple):
    """A listening socket, and the file that it was bound to."""

    listening: socket.socket
    path: Path
    file: FileId | None

    def is_reachable(self) -> bool:
        """Return whether the path still leads to this socket; may block."""
        return self.file is not None and file_id(self.path) == self.file

    def unlink(self) -> None:
        """Remove the file, unless a different one has taken its place; may block."""
        if self.is_reachable():
            with suppress(OSError):  # the next start replaces a stale socket
                self.path.unlink()


def bind(path: Path) -> BoundSocket:
    """Create a private socket, and its directory if that is missing; may block.

    :raises CannotListen: the path is in use, or the socket cannot be created.
    """
    try:
        make_directory(path.parent)
        _remove_stale(path)
        with ExitStack() as on_failure:
            listening = on_failure.enter_context(socket.socket(socket.AF_UNIX))
            listening.setblocking(False)
            listening.bind(str(path))
            path.chmod(FILE_MODE)  # before any client can connect
            listening.listen(BACKLOG)
            on_failure.pop_all()
    except OSError as error:
        raise CannotListen(f"{path}: {error}. {Remedy.CONTROL}.") from error
    hand_over_socket(path)  # so that the service can replace it if this process is killed
    return BoundSocket(listening, path, file_id(path))


class ControlPort(unix.Port):
    """Accepts the connections of a `BoundSocket`."""

    factory: Any  # never None

    def __init__(self, bound: BoundSocket, factory: Any, reactor: Any) -> None:
        super().__init__(bytes(bound.path), factory, reactor=reactor)
        self.bound = bound
        self._has_file = True

    def startListening(self) -> None:
        self.factory.doStart()
        self.socket = self.bound.listening
        self.fileno = self.socket.fileno  # type: ignore[method-assign]
        self.connected = True
        self.numberAccepts = BACKLOG
        self.startReading()

    def abandon(self) -> None:
        """Close a socket whose file is gone, without touching the file system."""
        self._has_file = False
        self.stopListening()

    def connectionLost(self, reason: Failure) -> None:
        if self._has_file:
            self.bound.unlink()
        tcp.Port.connectionLost(self, reason)


def _remove_stale(path: Path) -> None:
    """Remove the stale socket of a node that was killed.

    :raises CannotListen: the path is not a socket, or a process may be listening on it.
    """
    try:
        mode = path.lstat().st_mode
    except FileNotFoundError:
        return
    if not stat.S_ISSOCK(mode):
        raise CannotListen(f'{path} exists and is not a socket. Move it, or set "control".')
    try:
        in_use = is_listening(path)
    except PermissionError as error:
        raise CannotListen(
            f"{path} belongs to a different user. Stop that user's node or, if none is running,"
            " remove the socket."
        ) from error
    if in_use:
        raise CannotListen(f"{path} is in use: this node is already running.")
    path.unlink()
