"""Reports on the terminal why a daemonized node has failed to start.

twistd's parent process waits on a pipe for the result of the start, and prints the `repr` of the
first 100 bytes of an error. It has no public way to change that, so this module replaces its two
private methods. If Twisted renames them, its own report returns.
"""

from __future__ import annotations

import os
import select
import sys
from typing import Any

from flip.base.escaping import escape_text
from flip.errors import FlipError

_STARTED = b"0"
_FAILED = b"1 "  # the reason follows
_UNKNOWN = "The node has exited during its start; see its log."


def install() -> None:
    """Make twistd print the whole message; call this before it daemonizes."""
    module = sys.modules.get("twisted.scripts._twistd_unix")
    runner: Any = getattr(module, "UnixApplicationRunner", None)
    if hasattr(runner, "_formatChildException") and hasattr(runner, "_waitForStart"):
        runner._formatChildException = staticmethod(_encode)
        runner._waitForStart = staticmethod(_await_start)


def _encode(error: Exception) -> bytes:
    """Return the daemon's report, short enough for the parent to get it in one read."""
    text = str(error)
    if not isinstance(error, FlipError):
        text = f"The node has failed to start ({type(error).__name__}: {error}); see its log."
    return (_FAILED + escape_text(text).encode())[: select.PIPE_BUF]


def _await_start(pipe: int) -> int:
    """Wait for the daemon's report, print a failure, and return the parent's exit status."""
    report = os.read(pipe, select.PIPE_BUF)
    if report == _STARTED:
        return 0
    reason = report.removeprefix(_FAILED).decode(errors="replace") or _UNKNOWN
    print(f"flip: {reason}", file=sys.__stderr__, flush=True)  # `sys.stderr` goes to the log
    return 1
