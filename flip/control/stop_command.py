"""``python -m flip.control.stop_command UNIT``: what flip-handover.service runs when it stops.

It asks the unit's node to hand its VIPs over, and waits for that. Any trouble ends the wait,
because the node's own stop follows in any case.

Services that systemd does not hold back are already stopping, and the restart after a crash waits
for this command too. It must therefore start fast, and imports nothing of Twisted.
"""

from __future__ import annotations

import os
import shlex
import socket
import struct
import sys
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from flip.base.subprocesses import run_command
from flip.base.unit_names import ORDERING_TARGET
from flip.control import client
from flip.control.socket_discovery import directories, discover
from flip.errors import FlipError

LIMIT = 65.0  # seconds for the whole wait; the units' TimeoutStopSec is longer
ANSWER_LIMIT = 3.0  # seconds for one answer of the node or of systemd
POLL = 0.1  # seconds
SHUTDOWN = "shutdown.target"  # it has a job while the host reboots or powers off
AFTER_CANCEL = "Run 'flip undrain', and 'systemctl start' for the node's unit"

_CREDENTIALS = struct.Struct("iII")  # struct ucred: process, user and group


def wait_for_handover(
    ask: Callable[[float], Mapping[str, Any]],
    now: Callable[[], float] = time.monotonic,
    sleep: Callable[[float], object] = time.sleep,
) -> str:
    """Repeat the request until nothing is left to wait for, and describe the outcome.

    :param ask: takes the seconds waited so far, and returns the fields of an `EarlyHandover`.
    """
    began = advanced = now()
    state = None
    fewest_steps = sys.maxsize
    while True:
        progress = ask(now() - began)
        if progress["state"] == "done":
            return str(progress["text"])
        if progress["state"] != state or progress["steps"] < fewest_steps:
            advanced = now()
            state = progress["state"]
            fewest_steps = progress["steps"]
        is_stuck = state != "draining" and now() >= advanced + progress["allowance"]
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


def _systemctl(*arguments: str) -> list[str]:
    return run_command(("systemctl", *arguments), timeout=ANSWER_LIMIT).stdout.splitlines()


def _jobs(unit: str) -> dict[str, str]:
    """Return the types of the jobs for a unit and for `SHUTDOWN`, by unit."""
    rows = map(str.split, _systemctl("list-jobs", "--no-legend", "--full", unit, SHUTDOWN))
    return {name: job_type for _, name, job_type, _ in rows}


def _awaits_stop(unit: str, jobs: Mapping[str, str]) -> bool:
    return jobs.get(unit) in ("stop", "restart")


def _running_process(unit: str) -> int | None:
    """Return the ID of a unit's main process, unless the unit is starting or has crashed."""
    lines = _systemctl("show", "--property=ActiveState,MainPID", unit)
    properties = dict(line.split("=", 1) for line in lines)
    return int(properties["MainPID"]) if properties.get("ActiveState") == "active" else None


def _ordered_units() -> list[str]:
    """Return the units that a stopping host keeps running until flip has stopped."""
    lines = _systemctl("show", "--property=After", "--value", ORDERING_TARGET)
    return shlex.split(" ".join(lines))  # systemctl quotes a name that has a backslash


def _ask(unit: str, path: Path, waited: float) -> Any:
    """Send the request. During a long wait, the stop can be cancelled, or a reboot can begin."""
    jobs = _jobs(unit)
    if not _awaits_stop(unit, jobs):
        return {"state": "done", "text": f"the stop was cancelled. {AFTER_CANCEL}"}
    is_host_stopping = SHUTDOWN in jobs
    ordered = _ordered_units() if is_host_stopping else []
    return client.request(
        path,
        "hand-over",
        timeout=ANSWER_LIMIT,
        host=is_host_stopping,
        ordered=ordered,
        waited=waited,
    )


def hand_over(unit: str) -> str | None:
    """Wait for the handover, and describe the outcome; None unless the node is about to stop."""
    pid = _running_process(unit)
    if pid is None or not _awaits_stop(unit, _jobs(unit)):
        return None
    path = control_socket(pid)
    if path is None:
        return f"none, because no control socket of {unit} answers"
    return wait_for_handover(partial(_ask, unit, path))


def main(unit: str) -> None:
    """Wait for the handover, and log the outcome."""
    began = time.monotonic()
    try:
        outcome = hand_over(unit)
    except FlipError as error:  # the node hangs, has exited, or lacks the command
        outcome = f"failed: {error}"
    if outcome is not None:
        print(f"handover before the stop: {outcome} (after {time.monotonic() - began:.1f} s)")


if __name__ == "__main__":
    main(sys.argv[1])
