"""Which nodes run on this host, for who does not say which one is meant.

One directory has the control socket of each: the socket itself, which is there by default, or a
link to it. A node that was killed leaves both behind, so whoever looks tries them.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Mapping
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from tempfile import gettempdir
from typing import NamedTuple

from flip.config.paths import run_directory
from flip.process.preflight import answers

VARIABLE = "FLIP_RUNTIME_DIR"  # another directory; empty: none
SOCKET, LINK = ".sock", ".link"


class DiscoveredSockets(NamedTuple):
    """The control sockets that were found.

    :ivar answering: somebody listens.
    :ivar silent: nobody does, or this user may not ask.
    """

    answering: list[Path]
    silent: list[Path]


def directories(environ: Mapping[str, str], user: int) -> list[Path]:
    """Where a user's nodes leave a link, which is the first one, and where to look for others."""
    if VARIABLE in environ:
        return [Path(environ[VARIABLE])] if environ[VARIABLE] else []
    own = run_directory(environ, user) or Path(gettempdir(), f"flip-{user}")
    common = run_directory({}, 0)
    return [own] if common in (own, None) else [own, common]


def leave_link(directory: Path, control: Path) -> None:
    """Let others find a control socket; links to what is there no more are removed.

    :raises OSError: there is no such directory, and it cannot be made.
    """
    if control.parent == directory and control.suffix == SOCKET:
        return
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for link in directory.glob(f"*{LINK}"):
        with suppress(OSError):  # another user's, say
            if not link.exists():
                link.unlink()
    new = directory / f"{os.getpid()}.new"
    new.unlink(missing_ok=True)
    new.symlink_to(control)
    new.replace(_link(directory, control))


def remove_link(directory: Path, control: Path) -> None:
    """Undo that."""
    with suppress(OSError):  # whoever looks tries whether somebody answers
        _link(directory, control).unlink()


def _link(directory: Path, control: Path) -> Path:
    return directory / f"{sha256(os.fsencode(control)).hexdigest()[:16]}{LINK}"


def look(places: Iterable[Path], user: int) -> DiscoveredSockets:
    """Find the control sockets in these directories, unless they are a stranger's."""
    found = DiscoveredSockets([], [])
    for directory in places:
        with suppress(OSError):  # it is not there, or not for this user
            if not _trusted(directory, user):
                continue
            for path in sorted(directory.iterdir()):
                if path.suffix == LINK and path.is_symlink():
                    _try(path.readlink(), found)
                elif path.suffix == SOCKET:
                    _try(path, found)
    return found


def _trusted(directory: Path, user: int) -> bool:
    """Not one that anybody could have made, as in /tmp."""
    owned = directory.lstat().st_uid in (user, 0)
    return owned or not directory.parent.stat().st_mode & stat.S_IWOTH


def _try(control: Path, found: DiscoveredSockets) -> None:
    if control in found.answering or control in found.silent:
        return
    try:
        answering = answers(control)
    except FileNotFoundError:
        return
    except OSError:
        answering = False
    (found.answering if answering else found.silent).append(control)
