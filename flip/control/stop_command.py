"""``python -m flip.control.stop_command UNIT``: what flip-handover.service runs when it stops.

It asks the unit's node to hand its VIPs over, and waits for that. Any trouble ends the wait,
because the node's own stop follows in any case.
"""

from __future__ import annotations

import os
import socket
import struct
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from flip.control import client
from flip.control.socket_discovery import directories, discover
from flip.errors import FlipError
from flip.process.host_shutdown import host_is_stopping
from flip.units.systemd import Systemd

LIMIT = 65.0  # seconds for the whole wait; the units' TimeoutStopSec is longer
ANSWER_LIMIT = 3.0  # seconds for one answer of the node or of systemd
POLL = 0.1  # seconds

_CREDENTIALS = struct.Struct("iII")  # struct ucred: process, user and group


def wait_for_handover(
    ask: Callable[[], Mapping[str, Any]],
    now: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], object] = time.sleep,
) -> str:
    """Repeat the request until nothing is left to wait for, and describe the outcome.

    :param ask: returns the fields of an `EarlyHandover`.
    """
    began = advanced = now()
    fewest_steps = sys.maxsize
    while True:
        progress = ask()
        if progress["state"] == "done":
            return str(progress["text"])
        if progress["state"] != "moving":
            fewest_steps = sys.maxsize  # a later move starts afresh
        elif progress["steps"] < fewest_steps:
            advanced = now()
            fewest_steps = progress["steps"]
        is_stuck = progress["state"] == "moving" and now() >= advanced + progress["allowance"]
        if is_stuck or now() >= began + LIMIT:
            return f"gave up waiting for {progress['text']}"
        sleep(POLL)


def control_socket(pid: int) -> Path | None:
    """Return the control socket on which a process listens; a host can have several nodes."""
    user = os.geteuid()
    sockets = discover(directories(os.environ, user), user).answering
    return next((path for path in sockets if _listener(path) == pid), None)


def _listener(path: Path) -> int | None:
    """Return the ID of the process that listens on a socket, or None if that is not known."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.setblocking(False)
        try:
            connection.connect(str(path))
        except OSError:
            return None
        answer = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, _, _ = _CREDENTIALS.unpack(answer)
    return int(pid)


def _hand_over(unit: str) -> str:
    (service,) = Systemd(timeout=ANSWER_LIMIT).show([unit], "MainPID").values()
    path = control_socket(int(service["MainPID"]))
    if path is None:
        return f"none, because no control socket of {unit} answers"
    ask = partial(client.request, path, "hand-over", timeout=ANSWER_LIMIT, host=host_is_stopping())
    return wait_for_handover(ask)


def main(unit: str) -> None:
    """Wait for the handover, and log the outcome."""
    began = time.monotonic()
    try:
        outcome = _hand_over(unit)
    except FlipError as error:  # the node hangs, has exited, or runs an older version
        outcome = f"failed: {error}"
    print(f"handover before the stop: {outcome} (after {time.monotonic() - began:.1f} s)")


if __name__ == "__main__":
    main(sys.argv[1])
