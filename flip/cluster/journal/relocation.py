"""Moves a node's state to a different directory, between the two runs of a graceful restart."""

from __future__ import annotations

import glob
import os
import shutil
from contextlib import ExitStack, suppress
from pathlib import Path

import msgspec

from flip.base.atomic_files import sync
from flip.base.service_files import make_directory, open_file
from flip.cluster.journal.disk import AGREEMENT, REGISTER, RUN, StateDirectory

DATABASE = "journal.sqlite"
# A `state_dir` may contain other files too, so these are named.
STATE = (
    DATABASE, f"{DATABASE}-wal", f"{DATABASE}-shm", "journal.stale", REGISTER, AGREEMENT, RUN,
    "hooks",
)  # fmt: skip
HISTORY = "revisions"  # a subdirectory with the files NUMBER.json


def state_files(directory: Path) -> list[str]:
    """Return the relative paths of the regular files in a directory that are a node's state."""
    return [name for name in _entries(directory) if os.path.isfile(directory / name)]


def _entries(directory: Path) -> list[str]:
    """Return the names of state files that exist in a directory, even as a link or a directory."""
    history = sorted(glob.glob(f"{HISTORY}/*.json", root_dir=directory))
    names = (*STATE, *(name for name in history if Path(name).stem.isdecimal()))
    return [name for name in names if os.path.lexists(directory / name)]


def occupants(source: Path, target: Path) -> list[str]:
    """Return the entries of `target` that have the name of a state file, and so are in the way.

    The files of an earlier copy of `source` do not count, because `move` sets them aside.
    """
    identity = _identity(source)
    is_copy = identity is not None and identity == _identity(target)
    copied = state_files(target) if is_copy else ()
    return [name for name in _entries(target) if name not in copied]


def _identity(directory: Path) -> object:
    """Return the identity of the storage, as the consensus state records it, or None."""
    try:
        return msgspec.json.decode((directory / AGREEMENT).read_bytes(), type=dict).get("disk")
    except OSError, ValueError:
        return None


def must_move(source: Path, target: Path) -> bool:
    """Return whether `source` has state, and is not the same directory as `target`."""
    return bool(state_files(source)) and not is_same(source, target)


def is_same(source: Path, target: Path) -> bool:
    """Return whether two paths name one directory, which need not exist."""
    exist = os.path.exists(source) and os.path.exists(target)
    return source.samefile(target) if exist else source == target


def move(source: Path, target: Path, mark: str) -> None:
    """Move the state durably. State that `target` already has is outdated, and is set aside.

    :param mark: makes the name of the directory for that state unique.
    :raises StateDirectoryInUse: a running node uses `target`.
    :raises OSError: the state is still in `source`.
    """
    directory = StateDirectory(target)
    directory.lock()
    with ExitStack() as stack:
        stack.callback(directory.unlock)
        incoming = target / f"incoming-{mark}"
        aside = target / f"replaced-{mark}"
        make_directory(incoming)
        stack.callback(shutil.rmtree, incoming, ignore_errors=True)
        names = state_files(source)
        # Copy everything first, so that a failed copy replaces none of the state in `target`.
        for name in names:
            _copy(source / name, _prepared(incoming, name))
            sync(incoming / name)
            _prepared(target, name)  # only creates the directories for the rename
        for name in state_files(target):
            (target / name).rename(_prepared(aside, name))
        for name in names:
            (incoming / name).rename(target / name)
        for parent in {(target / name).parent for name in names}:
            sync(parent)
    # A later run must not take the copy that is left behind for current.
    for name in names:
        with suppress(OSError):  # a read-only disk is a reason to move
            (source / name).unlink()
    with suppress(OSError):
        (source / HISTORY).rmdir()


def _copy(source: Path, target: Path) -> None:
    """Copy a file with its modification time, which dates a revision or the write-ahead log."""
    with (
        open(source, "rb", opener=open_file) as original,
        open(target, "wb", opener=open_file) as copy,
    ):
        shutil.copyfileobj(original, copy)
        copy.flush()
        status = os.fstat(original.fileno())
        os.utime(copy.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))


def _prepared(directory: Path, name: str) -> Path:
    """Create the directories for a state file, and return its path."""
    make_directory(directory)
    make_directory((directory / name).parent)
    return directory / name
