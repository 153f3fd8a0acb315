"""Writing of configuration and key files that only their owner and the service can read."""

from __future__ import annotations

import errno
import grp
import os
import pwd
import stat
import sys
import tempfile
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NamedTuple

from flip.container import lacks_volume
from flip.service_files import ACCOUNT as ACCOUNT

# The modes that go with the owner root and the service's group.
FILE_MODE = 0o640
DIRECTORY_MODE = 0o750


class Account(NamedTuple):
    """The numeric user and group of a process."""

    user: int
    group: int


def service_account() -> Account | None:
    """Return the service's account; None if there is none, or this user is not root."""
    with suppress(KeyError):
        if (group := service_group()) is not None:
            return Account(pwd.getpwnam(ACCOUNT).pw_uid, group)
    return None


def service_group() -> int | None:
    """Return the ID of the service's group; None if there is none, or this user is not root."""
    with suppress(KeyError):
        if os.geteuid() == 0:
            return grp.getgrnam(ACCOUNT).gr_gid
    return None


def create(files: Mapping[Path, str]) -> None:
    """Create all files and their directory, or none. Skip those that already have their content.

    :raises FileExistsError: a file exists with different content.
    :raises OSError: a file cannot be written, or would be lost with flip's container.
    """
    missing = {path: text for path, text in files.items() if not has_content(path, text)}
    if any(map(lacks_volume, missing)):
        raise OSError(errno.EROFS, "not on a volume, so it would be lost with this container")
    for path in filter(os.path.lexists, missing):
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path))
    group = service_group()
    with ExitStack() as undo:  # a partial result would block the next attempt
        for path, text in missing.items():
            if not path.parent.exists():
                path.parent.mkdir()
                undo.callback(path.parent.rmdir)
                # Regardless of the umask: the node may run as a different user.
                path.parent.chmod(0o755 if group is None else DIRECTORY_MODE)
                if group is not None:
                    os.chown(path.parent, -1, group)
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            undo.callback(path.unlink)
            with open(descriptor, "w", encoding="utf-8") as file:
                if group is not None:
                    os.fchown(descriptor, -1, group)
                    os.fchmod(descriptor, FILE_MODE)
                file.write(text)
                file.flush()
                os.fsync(descriptor)
        undo.pop_all()  # all files are complete, so keep them


def replace(path: Path, content: bytes, reader: Account | None) -> None:
    """Create or replace a file, or the target of a link, atomically and durably.

    The file keeps its owner. Others lose their access, and `reader` gets it through its group.

    :raises OSError: it cannot be written, and is unchanged unless only the final sync has failed.
    """
    path = Path(os.path.realpath(path))
    try:
        existing = path.stat()
        owner = existing.st_uid
        group = existing.st_gid
        mode = stat.S_IMODE(existing.st_mode) & 0o660  # at most rw for the owner and the group
    except FileNotFoundError:
        owner = os.geteuid()
        service = service_group()
        group = -1 if service is None else service  # -1 leaves the group as it is
        mode = 0o600 if service is None else FILE_MODE
    if reader is not None and reader.user not in (0, owner):  # root and the owner can read it
        group = reader.group
        mode = FILE_MODE
    descriptor, temporary = tempfile.mkstemp(prefix=f".{path.name}.", dir=path.parent)
    try:
        with open(descriptor, "wb") as file:
            os.fchown(descriptor, owner, group)
            os.fchmod(descriptor, mode)
            file.write(content)
            file.flush()
            os.fsync(descriptor)
        os.replace(temporary, path)
    except BaseException:
        os.unlink(temporary)
        raise
    directory = os.open(path.parent, os.O_RDONLY)  # syncing it makes the rename durable
    try:
        os.fsync(directory)
    finally:
        os.close(directory)


def warn_if_output_is_public() -> None:
    """Warn after a command has printed the key, if the shell has put it into a public file.

    The file keeps its mode, because a node may be among the others that read it.
    """
    with suppress(AttributeError, OSError):  # standard output is closed, or is no file
        mode = os.fstat(sys.stdout.fileno()).st_mode
        if stat.S_ISREG(mode) and mode & stat.S_IROTH:
            print(
                "warning: the output has the cluster key, and its file is world-readable. Run"
                " 'chmod o-r' on it.",
                file=sys.stderr,
            )


def has_content(path: Path, text: str) -> bool:
    """Return whether a path is a regular file with exactly this content.

    :raises OSError: the file cannot be read.
    """
    return path.is_file() and path.read_bytes() == text.encode()
