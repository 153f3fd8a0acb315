"""Waiting for a handover that a command has begun."""

from __future__ import annotations

import time
from collections.abc import Callable

from flip.errors import ControlUnavailable
from flip.escaping import escape_line

EXIT_STATUSES = {"served": 0, "unknown": 3, "failed": 5}  # by final state
POLL = 0.1  # seconds between requests for the progress
REMINDER = 10.0  # seconds after which an unchanged progress is printed again
PATIENCE = 30.0  # seconds for which the node may be silent or without quorum, as in a restart

Progress = dict[str, str]  # a `text`, and a `state`: "moving", or a key of `EXIT_STATUSES`


def follow(name: str, ask: Callable[[float], Progress], *, quiet: bool = False) -> Progress:
    """Print the progress until it ends, and return the last one; the caller prints a failure.

    :param ask: requests the progress, given the seconds since the wait began.
    """
    began = known = printed = time.monotonic()
    last = None
    while True:
        try:
            now = ask(time.monotonic() - began)
            text = now["text"]
        except ControlUnavailable as error:
            now, text = {"state": "unknown", "text": str(error)}, "this node does not respond"
        if now["state"] != "unknown":
            known = time.monotonic()
        if now["state"] == "failed" or time.monotonic() - known > PATIENCE:
            return now
        if not quiet and (text != last or time.monotonic() - printed > REMINDER):
            last, printed = text, time.monotonic()
            print(escape_line(f"{name}: {text} ({printed - began:.1f} s)"), flush=True)
        if now["state"] == "served":
            return now
        time.sleep(POLL)
