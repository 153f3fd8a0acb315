"""Whether a node could use its state directory and its control socket, before it has to."""

from __future__ import annotations

import os
import pwd
import socket
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path


def complaints(state_dir: Path, control: Path) -> dict[str, str]:
    """What is wrong with them, by the name of the setting.

    Root may write everywhere. So it looks with the eyes of whom `state_dir` belongs to: that is who
    runs the node.
    """
    with _as_owner(state_dir):
        found = {"state_dir": _unwritable(state_dir), "control": _unusable(control)}
    return {name: trouble for name, trouble in found.items() if trouble is not None}


@contextmanager
def _as_owner(path: Path) -> Iterator[None]:
    owner = 0
    with suppress(OSError):
        owner = path.stat().st_uid
    if os.geteuid() != 0 or owner == 0:
        yield
        return
    groups, group = os.getgroups(), os.getegid()
    try:
        with suppress(KeyError):  # a number without a name has no groups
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
    """Why nothing can be made there; a directory that is missing will be made."""
    trouble = _closed(directory)
    if trouble is not None or not directory.exists():
        return trouble
    for path in directory.iterdir():
        if not os.access(path, os.R_OK | os.W_OK, effective_ids=True):
            return f"{path} belongs to another user, and {_user()} cannot write it"
    return None


def _closed(directory: Path) -> str | None:
    here = directory
    while not os.path.lexists(here) and here != here.parent:
        here = here.parent
    if not here.is_dir():
        return f"{here} is not a directory"
    if not os.access(here, os.R_OK | os.W_OK | os.X_OK, effective_ids=True):
        make = "" if here == directory else f", so {directory} cannot be made"
        return f"{_user()} cannot write to {here}{make}"
    return None


def _unusable(control: Path) -> str | None:
    """Why no socket can be made there; one of a node that runs is as it should be."""
    try:
        found = control.lstat()
    except OSError:  # it is not there, or the directory says why
        return _closed(control.parent) or _no_socket(control)
    if not stat.S_ISSOCK(found.st_mode):
        return f"{control} is in the way: it is not a socket"
    try:
        if answers(control):
            return None
    except OSError as error:
        return f"{control} is another user's: {error.strerror} for {_user()}"
    directory = control.parent.stat()
    owners = {0, found.st_uid, directory.st_uid}
    if directory.st_mode & stat.S_ISVTX and os.geteuid() not in owners:
        return f"{control} is left from another user's node, and {_user()} cannot remove it"
    return _closed(control.parent) or _no_socket(control)


def answers(control: Path) -> bool:
    """Whether somebody listens on a socket, or it is left from a node that was killed.

    :raises OSError: this user may not ask.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(str(control))
        except ConnectionRefusedError:
            return False
        except BlockingIOError:  # its queue is full: somebody is there
            return True
        return True


def _no_socket(control: Path) -> str | None:
    """Try it: not every file system has sockets."""
    if not control.parent.exists():
        return None
    trial = control.with_name(f".{os.getpid()}")
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as one:
            one.bind(str(trial))
        trial.unlink()
    except OSError as error:
        return f"no socket can be made in {control.parent}: {error.strerror or error}"
    return None


def _user() -> str:
    try:
        return f"user {pwd.getpwuid(os.geteuid()).pw_name}"
    except KeyError:
        return f"user {os.geteuid()}"
