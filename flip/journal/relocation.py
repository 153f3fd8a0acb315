"""Moves a node's state to a different directory, between the two runs of a graceful restart."""

from __future__ import annotations

import os
import shutil
from contextlib import ExitStack
from pathlib import Path

from flip.journal.disk import REGISTER, StateDirectory

DATABASE = "journal.sqlite"
# A `state_dir` may contain other files too, so these are named.
STATE = (
    DATABASE, f"{DATABASE}-wal", f"{DATABASE}-shm", "journal.stale", REGISTER, "agreement.json",
    "revisions", "hooks",
)  # fmt: skip


def must_move(source: Path, target: Path) -> bool:
    """Return whether `source` has state, and is not the same directory as `target`."""
    has_state = any(os.path.exists(source / name) for name in STATE)
    return has_state and not (os.path.exists(target) and source.samefile(target))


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
        incoming, aside = target / f"incoming-{mark}", target / f"replaced-{mark}"
        incoming.mkdir(mode=0o700)
        stack.callback(shutil.rmtree, incoming, ignore_errors=True)
        names = [name for name in STATE if (source / name).exists()]
        for name in names:
            copy = shutil.copytree if (source / name).is_dir() else shutil.copy2
            copy(source / name, incoming / name)
        for path in incoming.rglob("*"):
            _sync(path)
        for name in STATE:
            if (target / name).exists():
                aside.mkdir(mode=0o700, exist_ok=True)
                (target / name).rename(aside / name)
        for name in names:
            (incoming / name).rename(target / name)
        _sync(target)
    # A later run must not take the copy that is left behind for current.
    for path in (source / name for name in names):
        try:
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        except OSError:
            continue  # a read-only disk is a reason to move


def _sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
