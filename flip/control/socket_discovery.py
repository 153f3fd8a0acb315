"""Discovery of the nodes on this host, for commands that do not specify a node.

The runtime directory holds each node's control socket (the default) or a symlink to it. A killed
node leaves both behind, so discovery tries to connect to each socket.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple
lazy from hashlib import sha256
lazy from tempfile import gettempdir

from flip.config.paths import run_directory
from flip.process.preflight import is_listening

VARIABLE = "FLIP_RUNTIME_DIR"  # overrides the runtime directory; empty disables discovery
# The suffixes of the two kinds of entry in the runtime directory.
SOCKET = ".sock"
LINK = ".link"


class DiscoveredSockets(NamedTuple):
    """The control sockets found on this host.

    :ivar answering: sockets that accept a connection.
    :ivar silent: sockets that have no listener, or that this user may not access.
    """

    answering: list[Path]
    silent: list[Path]


def directories(environ: Mapping[str, str], user: int) -> list[Path]:
    """Return the directories to search; the user's own nodes register in the first one."""
    if VARIABLE in environ:
        return [Path(environ[VARIABLE])] if environ[VARIABLE] else []
    user_directory = run_directory(environ, user)
    if user_directory is None:
        user_directory = Path(gettempdir(), f"flip-{user}")
    system_directory = run_directory({}, 0)  # that of root, without its environment
    if system_directory is None or system_directory == user_directory:
        return [user_directory]
    return [user_directory, system_directory]


def create_link(directory: Path, control: Path) -> None:
    """Make a control socket discoverable through a symlink, and remove dangling symlinks.

    :raises OSError: the directory or the symlink cannot be created.
    """
    if _needs_no_link(directory, control):
        return
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for link in directory.glob(f"*{LINK}"):
        with suppress(OSError):  # for example, a different user's link
            if not link.exists():  # its target is gone
                link.unlink()
    # Create it under a temporary name, so that it replaces an existing link atomically.
    new = directory / f"{os.getpid()}.new"
    new.unlink(missing_ok=True)
    new.symlink_to(control)
    new.replace(_link(directory, control))


def is_registered(directory: Path, control: Path) -> bool:
    """Return whether a directory has the symlink to a control socket, or needs none."""
    try:
        return _needs_no_link(directory, control) or _link(directory, control).readlink() == control
    except OSError:
        return False


def _needs_no_link(directory: Path, control: Path) -> bool:
    return control.parent == directory and control.suffix == SOCKET


def remove_link(directory: Path, control: Path) -> None:
    """Remove the symlink that `create_link` created."""
    with suppress(OSError):  # a stale link is harmless: discovery tries to connect
        _link(directory, control).unlink()


def _link(directory: Path, control: Path) -> Path:
    return directory / f"{sha256(os.fsencode(control)).hexdigest()[:16]}{LINK}"


def discover(places: Iterable[Path], user: int) -> DiscoveredSockets:
    """Find the control sockets in the given directories, skipping untrusted directories."""
    sockets = DiscoveredSockets([], [])
    for directory in places:
        with suppress(OSError):  # the directory is missing, or this user may not read it
            if not _trusted(directory, user):
                continue
            for path in sorted(directory.iterdir()):
                if path.suffix == LINK and path.is_symlink():
                    _classify(path.readlink(), sockets)
                elif path.suffix == SOCKET:
                    _classify(path, sockets)
    return sockets


def _trusted(directory: Path, user: int) -> bool:
    """Return whether the user or root owns a directory, or its parent is not world-writable.

    In a place such as /tmp, anyone could have created it, with a socket that poses as a node.
    """
    owned = directory.lstat().st_uid in (user, 0)
    return owned or not directory.parent.stat().st_mode & stat.S_IWOTH


def _classify(control: Path, sockets: DiscoveredSockets) -> None:
    """Add a socket to the answering or the silent ones, unless it is listed or does not exist."""
    if control in sockets.answering or control in sockets.silent:
        return
    try:
        answering = is_listening(control)
    except FileNotFoundError:
        return
    except OSError:
        answering = False
    if answering:
        sockets.answering.append(control)
    else:
        sockets.silent.append(control)
