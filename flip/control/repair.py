"""Recreates the files of a control socket that were deleted while the node runs."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from flip.base.service_files import make_directory
from flip.control.listener import BoundSocket, FileId, bind, file_id
from flip.control.socket_discovery import create_link, is_registered


class SocketRepair:
    """Restores a socket, its link for discovery, and their directories. Every method may block.

    :param registry: the runtime directory in which the socket is discoverable, if any.
    """

    def __init__(self, path: Path, registry: Path | None) -> None:
        self._path = path
        self._registry = registry
        self._occupant: FileId | None = None  # the file at the path during the last `rebind`
        self._directories: dict[Path, os.stat_result] = {}
        for directory in filter(None, (path.parent, registry)):
            with suppress(OSError):
                self._directories[directory] = directory.stat()

    def is_needed(self, bound: BoundSocket) -> bool:
        """Return whether commands cannot reach or cannot discover a socket."""
        lacks_link = self._registry is not None and not is_registered(self._registry, self._path)
        return lacks_link or not bound.is_reachable()

    def rebind(self, bound: BoundSocket) -> BoundSocket | None:
        """Return a replacement for a socket; None if it needs none, or has to wait.

        :raises CannotListen: the path is in use, or the socket cannot be created.
        :raises OSError: its directory cannot be created.
        """
        if bound.is_reachable():
            return None
        previous = self._occupant
        self._occupant = file_id(self._path)
        if self._occupant not in (None, previous):
            return None  # a socket that was just bound looks stale until its node listens
        self._restore_directory(self._path.parent)
        return bind(self._path)

    def register(self) -> None:
        """Make the socket discoverable; a failure only makes commands need an option."""
        if self._registry is not None and not is_registered(self._registry, self._path):
            with suppress(OSError):
                self._restore_directory(self._registry)
                create_link(self._registry, self._path)

    def _restore_directory(self, directory: Path) -> None:
        """Create a missing directory with its former owner and mode."""
        former = self._directories.get(directory)
        if former is None or os.path.lexists(directory):
            return
        make_directory(directory)
        descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
        try:
            with suppress(PermissionError):  # it stays private to this user
                os.fchown(descriptor, former.st_uid, former.st_gid)
                os.fchmod(descriptor, stat.S_IMODE(former.st_mode))
        finally:
            os.close(descriptor)
