"""What the guard writes to standard error, when it cannot log through the daemon."""

from __future__ import annotations

import os
import socket
import time
from functools import cache
from threading import Event

from flip.base.escaping import escape_text
from flip.base.plurals import quantity
from flip.process.sinks import STANDARD_ERROR, SharedStream
from flip.process.spool import Spool
from flip.process.systemd import is_journal

FLUSH_TIMEOUT = 1.0  # seconds to wait for standard error to be flushed at exit


def log_critical(node: str, text: str) -> bool:
    """Send a critical line to journald, if that takes it without a wait; return whether it did."""
    if not is_journal(STANDARD_ERROR, os.environ):
        return False
    line = f"<2>[flip-guard {node}] {escape_text(text)}\n"
    try:
        with socket.fromfd(STANDARD_ERROR, socket.AF_UNIX, socket.SOCK_STREAM) as journal:
            journal.send(line.encode("utf-8", "backslashreplace"), socket.MSG_DONTWAIT)
    except OSError:
        return False
    return True


def log_line(node: str, text: str) -> None:
    """Write to standard error from a thread, because its reader or disk may block."""
    # journald adds its own timestamp, and reads the severity "warning" from this prefix.
    to_journal = is_journal(STANDARD_ERROR, os.environ)
    prefix = "<4>" if to_journal else time.strftime("%Y-%m-%dT%H:%M:%S%z ")
    for line in escape_text(text).splitlines():
        _spool().put(f"{prefix}[flip-guard {node}] {line}\n")


def flush() -> None:
    """Wait briefly for the lines of `log_line` to be written."""
    has_logged = _spool.cache_info().currsize > 0
    if has_logged:
        _spool().finish(FLUSH_TIMEOUT)


@cache
def _spool() -> Spool[str]:
    """Start the thread that writes the log, on first use.

    A thread that hangs on a disk keeps a killed process from exiting, and so from freeing its lock
    for a replacement. While the daemon runs, the guard logs through it instead.
    """
    stream = SharedStream(STANDARD_ERROR, leaving=Event())  # never set, so writes are retried
    spool = Spool(
        deliver=lambda lines: stream.write("".join(lines).encode("utf-8", "backslashreplace")),
        gap=lambda count, seconds: (
            f"[flip-guard] {quantity(count, 'log line was', 'log lines were')} dropped\n"
        ),
    )
    spool.start()
    return spool
