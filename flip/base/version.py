"""The version of this build.

`NEXT` and `RELEASED` state it. Git and package metadata only add the commit to the version of a
development build, as in 0.6.0.dev20270102+g1a2b3c4d.
"""

from __future__ import annotations

import re
from contextlib import suppress
from functools import cache
from pathlib import Path

from flip.errors import NoExitStatus

NEXT = "0.6.0"  # the release that this code is, or leads to
RELEASED = False  # False in a development build
GIT_TIMEOUT = 5  # timeout for git, in seconds
_ROOT = Path(__file__).parents[2]


@cache
def version() -> str:
    """Return the version of the running code, cached so that later commits do not change it."""
    if RELEASED:
        return NEXT
    recorded = _recorded(_ROOT)
    # The metadata may be left over from a different version.
    return recorded if recorded.startswith(f"{NEXT}.dev") else f"{NEXT}.dev0"


def find(root: Path) -> str:
    """Return the version of the sources, or of the installed package, in a directory.

    For any directory except that of this code, only Git and the metadata are read.
    """
    if root.resolve() == _ROOT.resolve():
        return version()
    return _recorded(root)


def _recorded(root: Path) -> str:
    if (root / ".git").exists():
        return _of_checkout(root)
    # An unpacked source release, or an installed wheel.
    files = [*root.glob("PKG-INFO")] or [*root.glob("flip-*.dist-info/METADATA")]
    if len(files) == 1:
        return _in_metadata(files[0])
    return f"{NEXT}.dev0"


def _in_metadata(file: Path) -> str:
    with suppress(OSError):
        if match := re.search(rb"(?m)^Version: ([!-~]+)", file.read_bytes()):
            return match[1].decode()
    return f"{NEXT}.dev0"


def _of_checkout(root: Path) -> str:
    from flip.base.subprocesses import run_command  # slow to import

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
