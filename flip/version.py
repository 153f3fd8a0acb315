"""The version of this build. Every commit has a distinct version."""

from __future__ import annotations

import re
from contextlib import suppress
from functools import cache
from pathlib import Path

from flip.errors import NoExitStatus

NEXT = "0.2.0"  # the version of the next release
GIT_TIMEOUT = 5  # timeout for git, in seconds


@cache
def version() -> str:
    """Return the version of the running code, cached so that later commits do not change it."""
    return find(Path(__file__).parent.parent)


def find(root: Path) -> str:
    """Return the version of the sources, or of the installed package, in a directory.

    In a checkout, it consists of `NEXT`, the commit date and the commit hash, for example
    0.2.0.dev20260102+g1a2b3c4d. Packages built from a checkout carry it in their metadata.
    """
    if (root / ".git").exists():
        return _of_checkout(root)
    # An unpacked source release, or an installed wheel.
    files = [*root.glob("PKG-INFO")] or [*root.glob("flip-*.dist-info/METADATA")]
    if len(files) == 1:
        return _in_metadata(files[0])
    from importlib import metadata  # knows all other layouts, but stays in memory with 1.5 MiB

    try:
        return metadata.version("flip")
    except metadata.PackageNotFoundError:
        return f"{NEXT}.dev0"


def _in_metadata(file: Path) -> str:
    with suppress(OSError):
        if match := re.search(rb"(?m)^Version: ([!-~]+)", file.read_bytes()):
            return match[1].decode()
    return f"{NEXT}.dev0"


def _of_checkout(root: Path) -> str:
    from flip.subprocesses import run_command  # slow to import

    # Pass --git-dir explicitly, because a deployment hook may have set GIT_DIR to a different
    # repository. Do not lock the index, which would make a concurrent commit fail.
    git = ["git", "--no-optional-locks", f"--git-dir={root / '.git'}", f"--work-tree={root}"]
    log_command = [*git, "log", "-1", "--format=%cd+g%H", "--date=format:%Y%m%d"]
    status_command = [*git, "status", "--porcelain", "--untracked-files=no"]
    try:
        last = run_command(log_command, timeout=GIT_TIMEOUT)
        changes = run_command(status_command, timeout=GIT_TIMEOUT)
    except NoExitStatus:
        return f"{NEXT}.dev0"
    if last.returncode or changes.returncode:
        return f"{NEXT}.dev0"
    day, _, commit = last.stdout.partition("+")
    short_commit = commit[:9]  # "g" and eight digits of the hash
    return f"{NEXT}.dev{day}+{short_commit}{'.changed' if changes.stdout else ''}"
