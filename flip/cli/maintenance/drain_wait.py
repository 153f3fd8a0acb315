"""``flip drain --wait``: wait until other nodes serve the resources, and connections have ended."""

from __future__ import annotations

import shlex
import sys
from pathlib import Path

from flip.base.escaping import escape_line, escape_text
from flip.cli.progress import EXIT_STATUSES, Progress, follow
from flip.control import client
from flip.errors import ControlUnavailable, RequestRefused

GRACE = 5.0  # seconds for an obstacle to clear by a retry, or by news of a peer's undrain


def warn_of_obstacle(path: Path, system: str | None) -> None:
    """Print a warning if a node that was just drained cannot hand over, or cannot tell."""
    try:
        progress = client.request(path, "drain-progress", system=system)
    except ControlUnavailable, RequestRefused:  # the drain itself has succeeded
        return
    if progress["state"] in ("blocked", "unknown"):
        print(escape_line(f"Warning: {progress['text']}."))


def advise_waiting(path: Path, system: str | None) -> None:
    """Print how to wait, if connections may depend on a node that was just drained."""
    try:
        seconds = client.request(path, "drain-time", system=system)
    except ControlUnavailable, RequestRefused:  # the drain itself has succeeded
        return
    if seconds:
        command = f"flip drain {shlex.quote(system)} --wait" if system else "flip drain --wait"
        print(
            f"Open connections may take {seconds:.0f} s to finish. Before you stop their"
            f" service, wait for them with '{command}'."
        )


def wait_for_drain(path: Path, system: str | None) -> int:
    """Print the progress of a drain until it has ended, and return the exit status."""
    try:
        end = follow("drain", _Drain(path, system).ask)
    except RequestRefused as error:  # the system is gone
        end = {"state": "unknown", "text": str(error)}
    if end["state"] == "failed":
        print(escape_line(f"flip drain: not handed over: {end['text']}."), file=sys.stderr)
    elif end["state"] == "unknown":
        print(escape_text(f"flip drain: the result is unknown: {end['text']}"), file=sys.stderr)
    if end["state"] != "served":
        print("This command has not undone the drain; see 'flip status'.", file=sys.stderr)
    return EXIT_STATUSES[end["state"]]


class _Drain:
    """A source of progress that reports a failure once a drain is blocked for `GRACE` seconds."""

    def __init__(self, path: Path, system: str | None) -> None:
        self._path = path
        self._system = system
        self._last_unblocked = 0.0  # seconds after the drain

    def ask(self, waited: float) -> Progress:
        """Request the progress, `waited` seconds after the drain."""
        progress = client.request(self._path, "drain-progress", system=self._system, waited=waited)
        if progress["state"] != "blocked":
            self._last_unblocked = waited
            return {**progress}
        blocked_for = waited - self._last_unblocked
        return {**progress, "state": "failed" if blocked_for > GRACE else "moving"}
