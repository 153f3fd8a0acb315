"""Waiting for a handover that a command has begun."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Any

from flip.errors import ControlUnavailable
from flip.escaping import escape_line

EXIT_STATUSES = {"served": 0, "unknown": 3, "failed": 5}  # by final state
POLL = 0.1  # seconds between requests for the progress
REMINDER = 10.0  # seconds after which an unchanged progress is printed again
PATIENCE = 30.0  # seconds for which the node may be silent or without quorum, as in a restart

# A `text`, and a `state`: "moving", or a key of `EXIT_STATUSES`. A move may also have the number of
# `steps` that remain, and the `allowance` in seconds for one of them.
Progress = dict[str, Any]


def follow(name: str, ask: Callable[[float], Progress], *, quiet: bool = False) -> Progress:
    """Print the progress until it ends, and return the last one; the caller prints a failure.

    :param ask: requests the progress, given the seconds since the wait began.
    """
    began = known = printed = time.monotonic()
    last = None
    stall = _Stall()
    while True:
        try:
            waited = time.monotonic() - began
            now = stall.check(ask(waited), waited)
            text = now["text"]
        except ControlUnavailable as error:
            now = {"state": "unknown", "text": str(error)}
            text = "this node does not respond"
        if now["state"] != "unknown":
            known = time.monotonic()
        if now["state"] == "failed" or time.monotonic() - known > PATIENCE:
            return now
        if not quiet and (text != last or time.monotonic() - printed > REMINDER):
            last = text
            printed = time.monotonic()
            print(escape_line(f"{name}: {text} ({printed - began:.1f} s)"), flush=True)
        if now["state"] == "served":
            return now
        time.sleep(POLL)


class _Stall:
    """Fails a move that comes no closer to its end, whatever the cause."""

    def __init__(self) -> None:
        self._fewest = math.inf  # steps left; only a new minimum counts, so flapping also ends
        self._advanced = 0.0

    def check(self, now: Progress, waited: float) -> Progress:
        """Return the progress after `waited` seconds, or a failure instead."""
        if now["state"] != "moving" or "steps" not in now:
            return now
        if now["steps"] < self._fewest:
            self._fewest = now["steps"]
            self._advanced = waited
        if (stalled := waited - self._advanced) > now["allowance"] + PATIENCE:
            return {"state": "failed", "text": f"{stalled:.0f} s without progress; {now['text']}"}
        return now
