"""Writing of configuration and key files that only their owner and the service can read."""

from __future__ import annotations

import errno
import grp
import os
import pwd
import re
import secrets
import stat
import sys
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from flip.base.atomic_files import staged, sync
from flip.base.container import lacks_volume
from flip.base.service_files import ACCOUNT
from flip.config.paths import SYSTEM_FILE

# The modes that go with the owner root and the service's group.
FILE_MODE = 0o640
DIRECTORY_MODE = 0o750

_ACCESS_ATTRIBUTES = ("system.posix_acl_access", "security.selinux")


class Account(NamedTuple):
    """The numeric user and group of a process."""

    user: int
    group: int


class _Access(NamedTuple):
    """Who may use a file; `attributes` has its `_ACCESS_ATTRIBUTES`."""

    owner: int
    group: int
    mode: int
    attributes: Mapping[str, bytes]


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
    with _staged(path, content, _Access(owner, group, mode, {})) as temporary:
        os.replace(temporary, path)
    sync(path.parent)


def update(contents: Mapping[Path, bytes]) -> dict[Path, Path]:
    """Replace existing files, or the targets of links, each atomically and with a backup.

    The files keep their owner, mode, ACL and SELinux label.

    :returns: the path of each file's backup.
    :raises OSError: a file cannot be written; those before it are restored.
    """
    backups = {}
    with ExitStack() as undo:
        for name, content in contents.items():
            path = Path(os.path.realpath(name))
            access = _access_to(path)
            backup = _next_backup(path)
            with _staged(path, path.read_bytes(), access) as temporary:
                os.link(temporary, backup)  # unlike a rename, this never overwrites
            try:
                with _staged(path, content, access) as temporary:
                    os.replace(temporary, path)
            except OSError:
                backup.unlink()
                raise
            undo.callback(os.replace, backup, path)
            sync(path.parent)
            backups[name] = backup
        undo.pop_all()
    return backups


def _next_backup(path: Path) -> Path:
    """Return NAME.N.bak, with a higher number than that of any existing backup."""
    pattern = re.compile(rf"{re.escape(path.name)}\.([0-9]+)\.bak")
    matches = filter(None, map(pattern.fullmatch, os.listdir(path.parent)))
    latest = max((int(match[1]) for match in matches), default=0)
    return path.with_name(f"{path.name}.{latest + 1}.bak")


def _access_to(path: Path) -> _Access:
    existing = path.stat()
    attributes = {}
    for name in _ACCESS_ATTRIBUTES:
        with suppress(OSError):  # the file, or its file system, has none
            attributes[name] = os.getxattr(path, name)
    return _Access(existing.st_uid, existing.st_gid, stat.S_IMODE(existing.st_mode), attributes)


@contextmanager
def _staged(path: Path, content: bytes, access: _Access) -> Iterator[Path]:
    """Provide a durable temporary file beside `path`, which the caller may rename."""
    # The name is unique, because several commands may write at once.
    temporary = path.with_name(f".{path.name}.{secrets.token_hex(8)}")
    with staged(temporary, content, opener=partial(_create_with, access), durable=True):
        yield temporary
    temporary.unlink(missing_ok=True)


def _create_with(access: _Access, path: str, flags: int) -> int:
    """Create an empty file that has this access, and return its descriptor."""
    try:
        descriptor = os.open(path, flags | os.O_EXCL, 0o600)
    except OSError as error:
        raise OSError(error.errno, error.strerror, os.path.dirname(path)) from None
    with ExitStack() as undo:
        undo.callback(os.close, descriptor)
        os.fchown(descriptor, access.owner, access.group)
        inherited = _access_to(Path(path)).attributes
        for attribute, value in access.attributes.items() - inherited.items():
            os.setxattr(descriptor, attribute, value)
        os.fchmod(descriptor, access.mode)
        undo.pop_all()
    return descriptor


def print_secret(text: str) -> None:
    """Print a text that has a secret. If it goes to a file, first close that to other users."""
    with suppress(AttributeError, OSError):  # standard output is closed, or is not this user's file
        _make_private(sys.stdout.fileno())
    print(text, flush=True)
    with suppress(AttributeError, OSError):
        if _is_public_file(sys.stdout.fileno()):
            print(
                "warning: the output has a secret, and its file is world-readable. Have its owner"
                " run 'chmod o-r' on it.",
                file=sys.stderr,
            )


def _is_public_file(descriptor: int) -> bool:
    mode = os.fstat(descriptor).st_mode
    return stat.S_ISREG(mode) and bool(mode & stat.S_IRWXO)


def _make_private(descriptor: int) -> None:
    """Give the service access only in its own directory, because the file may be a backup."""
    if not _is_public_file(descriptor):
        return
    os.fchmod(descriptor, 0o600)
    group = service_group()
    path = Path(os.readlink(f"/proc/self/fd/{descriptor}"))
    if group is not None and path.is_relative_to(SYSTEM_FILE.parent.resolve()):
        os.fchown(descriptor, -1, group)
        os.fchmod(descriptor, FILE_MODE)


def has_content(path: Path, text: str) -> bool:
    """Return whether a path is a regular file with exactly this content.

    :raises OSError: the file cannot be read.
    """
    return path.is_file() and path.read_bytes() == text.encode()
