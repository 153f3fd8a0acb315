"""Removal of stale pidfiles.

twistd refuses to start while any process has the PID in its pidfile. After a reboot that PID may
belong to an unrelated process, and in a container it nearly always does. The lock in the state
directory, not the pidfile, keeps a node from running twice.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path

from flip.base.log import Logger

PROC = Path("/proc")

_log = Logger()


def clear(path: Path, node: str | None) -> None:
    """Remove a pidfile if its process is known not to be this node.

    :param node: this node's ID; None matches any node.
    """
    with suppress(OSError, ValueError):  # twistd reports an unusable pidfile itself
        content = path.read_text("ascii").strip("\0 \n")  # may be empty after a power failure
        if content and _may_be(int(content), node):
            return
        path.unlink()
        _log.warn(
            "removed stale pidfile {path}: process {pid} is not this node",
            path=path,
            pid=content or "-",
        )


def _may_be(pid: int, node: str | None) -> bool:
    """Return whether a process may be this node; true if /proc cannot rule it out."""
    if pid == os.getpid():  # an earlier run had the same PID, as is usual in a container
        return False
    try:
        words = (PROC / str(pid) / "cmdline").read_text("utf-8", "replace").split("\0")
    except FileNotFoundError:
        return True  # twistd handles a PID that does not exist
    if not any("twist" in word for word in words):
        return False
    process_node = _id_in(words)
    return node is None or process_node is None or process_node == node


def _id_in(words: list[str]) -> str | None:
    """Return the value of ``--id`` in a command line, or None."""
    for word, following in zip(words, [*words[1:], ""], strict=True):
        if word == "--id":
            return following
        if word.startswith("--id="):
            return word.removeprefix("--id=")
    return None
