"""Preflight checks that a node could use its state directory and control socket."""

from __future__ import annotations

import os
import pwd
import socket
import stat
import struct
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from flip.base.advice import command
from flip.base.container import OWN_FILES, Remedy, in_container

UNKNOWN_PID = 0  # from `listener`, on a system that does not tell who listens
_UCRED = struct.Struct("3i")  # struct ucred; see unix(7)


def problems(state_dir: Path, control: Path) -> dict[str, str]:
    """Return the problems with both paths, keyed by setting name.

    Root can write anywhere, so it checks as the owner of `state_dir`, who is assumed to run the
    node. In flip's container, root runs the node itself, and cannot change users.
    """
    with _as_owner(state_dir):
        problems_by_setting = {"state_dir": _unwritable(state_dir), "control": _unusable(control)}
    return {name: problem for name, problem in problems_by_setting.items() if problem is not None}


def access_remedy(state_dir: Path) -> str:
    """Return the advice for a user who is denied access to a node's state."""
    if in_container():
        return f"To correct that, {OWN_FILES}"
    user = _user_name()
    chown = command("chown", "-R", user, str(state_dir))
    return f"If the directory is only for a node that runs as {user}, run as root: {chown}"


@contextmanager
def _as_owner(path: Path) -> Iterator[None]:
    """Act with the rights of a path's owner if this is root; otherwise change nothing."""
    owner = 0
    with suppress(OSError):
        owner = path.stat().st_uid
    if os.geteuid() != 0 or owner == 0 or in_container():
        yield
        return
    groups = os.getgroups()
    group = os.getegid()
    try:
        with suppress(KeyError):  # a UID without a passwd entry has no groups
            user = pwd.getpwuid(owner)
            os.setgroups(os.getgrouplist(user.pw_name, user.pw_gid))
            os.setegid(user.pw_gid)
        os.seteuid(owner)
        yield
    finally:
        os.seteuid(0)
        os.setegid(group)
        os.setgroups(groups)


def _unwritable(directory: Path) -> str | None:
    """Return why a directory cannot be written or, if missing, created; None if it can."""
    problem = _inaccessible(directory)
    if problem is not None:
        return f"{problem}{Remedy.STATE_MOUNT}"
    if not directory.exists():
        return None
    for path in directory.iterdir():
        if not os.access(path, os.R_OK | os.W_OK, effective_ids=True):
            return (
                f"{path} belongs to a different user, and {_user()} cannot write to it."
                f" {access_remedy(directory)}"
            )
    return None


def _inaccessible(directory: Path) -> str | None:
    """Return why a directory, or else its nearest existing ancestor, cannot be written."""
    ancestor = directory
    while not os.path.lexists(ancestor) and ancestor != ancestor.parent:
        ancestor = ancestor.parent
    if not ancestor.is_dir():
        return f"{ancestor} is not a directory"
    if not os.access(ancestor, os.R_OK | os.W_OK | os.X_OK, effective_ids=True):
        consequence = "" if ancestor == directory else f", so {directory} cannot be created"
        return f"{_user()} cannot write to {ancestor}{consequence}"
    return None


def _unusable(control: Path) -> str | None:
    """Return why the control socket cannot be created; a running node's socket is no error."""
    try:
        status = control.lstat()
    except OSError:  # the socket does not exist, or its directory is inaccessible
        problem = _inaccessible(control.parent) or _bind_problem(control)
        return None if problem is None else f"{problem}{Remedy.CONTROL_MOUNT}"
    if not stat.S_ISSOCK(status.st_mode):
        return f"{control} exists and is not a socket"
    try:
        if is_listening(control):
            return None
    except OSError as error:
        return f"{control} belongs to a different user: {error.strerror} for {_user()}"
    directory = control.parent.stat()
    # In a sticky directory such as /tmp, only these users can remove the socket.
    owners = {0, status.st_uid, directory.st_uid}
    if directory.st_mode & stat.S_ISVTX and os.geteuid() not in owners:
        return f"{control} is a stale socket of a different user, and {_user()} cannot remove it"
    return _inaccessible(control.parent) or _bind_problem(control)


def is_listening(control: Path) -> bool:
    """Return whether a process listens on a socket, as opposed to the socket being stale.

    :raises OSError: this user may not connect to it.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(str(control))
        except ConnectionRefusedError:
            return False
        except BlockingIOError:  # the backlog is full, so there is a listener
            return True
        return True


def listener(path: Path) -> int | None:
    """Return the ID of the process that listens on a socket.

    :returns: None if no connection is possible; `UNKNOWN_PID` if the system does not tell the ID.
    """
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(5)
        try:
            probe.connect(str(path))
        except OSError:
            return None
        if sys.platform != "linux":
            return UNKNOWN_PID
        credentials = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
        pid, _uid, _gid = _UCRED.unpack(credentials)
        return int(pid)


def wait_until_thawed(path: Path) -> None:
    """Block for as long as the file system of a path, which need not exist yet, is frozen."""
    path = path.absolute()
    existing = next(filter(os.path.exists, (path, *path.parents)))
    with suppress(OSError):  # Linux waits before it checks the permission
        os.chown(existing, -1, -1)  # counts as a write, but leaves the owner as it is


def _bind_problem(control: Path) -> str | None:
    """Bind a test socket, because some file systems do not support them; return any error."""
    if not control.parent.exists():
        return None
    trial = control.with_name(f".{os.getpid()}")
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as trial_socket:
            trial_socket.bind(str(trial))
        trial.unlink()
    except OSError as error:
        return f"cannot create a socket in {control.parent}: {error.strerror or error}"
    return None


def _user() -> str:
    return f"user {_user_name()}"


def _user_name() -> str:
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return str(os.geteuid())
