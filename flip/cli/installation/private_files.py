"""Creation of configuration and key files that only their owner and the service can read."""

from __future__ import annotations

import errno
import grp
import os
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from pathlib import Path

ACCOUNT = "flip"  # the name of the service's user and group
FILE_MODE, DIRECTORY_MODE = 0o640, 0o750  # with owner root and the service's group


def service_group() -> int | None:
    """Return the ID of the service's group; None if there is none, or this user is not root."""
    with suppress(KeyError):
        if os.geteuid() == 0:
            return grp.getgrnam(ACCOUNT).gr_gid
    return None


def create(files: Mapping[Path, str]) -> None:
    """Create all files and their directory, or none. Skip those that already have their content.

    :raises FileExistsError: a file exists with different content.
    :raises OSError: a file cannot be written.
    """
    missing = {path: text for path, text in files.items() if not has_content(path, text)}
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
        undo.pop_all()


def has_content(path: Path, text: str) -> bool:
    """Return whether a path is a regular file with exactly this content.

    :raises OSError: the file cannot be read.
    """
    return path.is_file() and path.read_bytes() == text.encode()
