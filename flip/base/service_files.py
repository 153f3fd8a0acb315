"""Creates a node's files so that the service can use them, even if root runs the node.

Whatever root creates in a directory of the service's user is given to that user. That user can
replace any name there, so only new files change their owner, and only through a descriptor. Other
users get nothing: the state has the cluster key, and the control socket can run commands.
"""

from __future__ import annotations

import os
import pwd
import stat
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

ACCOUNT = "flip"  # the name of the service's user and group
FILE_MODE = 0o600
DIRECTORY_MODE = 0o700

AnyPath = str | os.PathLike[str]


def open_file(path: AnyPath, flags: int) -> int:
    """Open a private file, creating it if necessary. Also serves as the `opener` of `open`.

    :raises OSError: also if root finds a symbolic link in a directory of the service.
    """
    with _service_directory_of(path) as directory:
        if directory is None:
            return os.open(path, flags | os.O_CREAT, FILE_MODE)
        name = os.path.basename(path)
        try:
            descriptor = os.open(name, flags | os.O_CREAT | os.O_EXCL, FILE_MODE, dir_fd=directory)
        except FileExistsError:
            return os.open(name, flags | os.O_NOFOLLOW, FILE_MODE, dir_fd=directory)
        _copy_owner(directory, descriptor)
        return descriptor


def make_directory(path: AnyPath, mode: int = DIRECTORY_MODE) -> None:
    """Create a directory unless it exists. Missing parents get the default mode.

    :raises OSError: it cannot be created.
    """
    parent = os.path.dirname(path)
    if parent and not os.path.lexists(parent):
        make_directory(parent, 0o777)
    try:
        os.mkdir(path, mode)
    except OSError:
        if not os.path.isdir(path):
            raise
    else:
        _hand_over(path, lambda status: stat.S_ISDIR(status.st_mode))


def make_directory_like(path: AnyPath, model: AnyPath) -> None:
    """Create a private directory, which belongs to the service if the directory `model` does.

    :raises OSError: it exists, or cannot be created.
    """
    os.mkdir(path, DIRECTORY_MODE)
    # The parent of "MODEL/." is the model itself.
    with _service_directory_of(os.path.join(model, os.curdir)) as directory:
        if directory is not None:
            descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
            _copy_owner(directory, descriptor)
            os.close(descriptor)


def hand_over_socket(path: AnyPath) -> None:
    """Let the service replace a socket that has just been bound, in case this process is killed."""
    # A second link would mean a hard link to a socket elsewhere.
    _hand_over(path, lambda status: stat.S_ISSOCK(status.st_mode) and status.st_nlink == 1)


def _hand_over(path: AnyPath, is_expected: Callable[[os.stat_result], bool]) -> None:
    """Give a new file to the service, if root has created it in the service's directory.

    :param is_expected: rejects a file that the service's user has put in its place meanwhile.
    """
    with suppress(OSError), _service_directory_of(path) as directory:  # it may have been removed
        if directory is None:
            return
        descriptor = os.open(os.path.basename(path), os.O_PATH | os.O_NOFOLLOW, dir_fd=directory)
        try:
            if is_expected(os.fstat(descriptor)):
                _copy_owner(directory, f"/proc/self/fd/{descriptor}")  # fchown rejects O_PATH
        finally:
            os.close(descriptor)


def _copy_owner(directory: int, file: int | str) -> None:
    status = os.fstat(directory)
    # Without CAP_CHOWN, this run can still use the file, and the service reports the remedy.
    with suppress(OSError):
        os.chown(file, status.st_uid, status.st_gid)


@contextmanager
def _service_directory_of(path: AnyPath) -> Iterator[int | None]:
    """Yield a descriptor of the parent directory, if this is root and the service owns that."""
    if os.geteuid() != 0 or sys.platform != "linux":
        yield None
        return
    directory = os.open(os.path.dirname(path) or ".", os.O_PATH | os.O_DIRECTORY)
    try:
        yield directory if _is_service_user(os.fstat(directory).st_uid) else None
    finally:
        os.close(directory)


def _is_service_user(user: int) -> bool:
    try:
        return user != 0 and user == pwd.getpwnam(ACCOUNT).pw_uid
    except KeyError:
        return False
