"""The progress of a command that waits, usually for a handover that it has begun.

`flip move`, `disable`, `enable` and `drain --wait` poll the node with `follow`. The wait ends when
the resources are served or stopped, when that fails, or when their state has been unknown for
`PATIENCE` seconds.
"""

from __future__ import annotations

import math
import sys
import time
from collections.abc import Callable
from typing import Any

from flip.base.escaping import escape_line
from flip.errors import ControlUnavailable
from flip.monitoring.history.wording import without_countdown

# By final state. Only `flip disable` has "stopped", and "unverified" if it cannot ask a node.
EXIT_STATUSES = {"served": 0, "stopped": 0, "unknown": 3, "unverified": 3, "failed": 5}
POLL = 0.1  # seconds between requests for the progress
# A large node's answer is expensive, so the pause is this multiple of its time, up to a limit.
PAUSE_FACTOR = 10
LONGEST_PAUSE = 5.0  # seconds
# The pause is also half of the time that the remaining steps will take, at their pace so far.
# A step counts with at most these seconds, so that a few slow hooks do not delay the result.
SLOWEST_STEP = 0.001
REMINDER = 10.0  # seconds after which an unchanged progress is printed again
REFRESH = 2.0  # seconds after which a terminal gets the new figures of a countdown
PATIENCE = 30.0  # seconds for which the node may be silent or without quorum, as in a restart

# A `text`, and a `state`: "moving", or a key of `EXIT_STATUSES`. A move may also have the number of
# `steps` that remain, and the `allowance` in seconds for one of them.
Progress = dict[str, Any]


def print_wait(command: str, text: str) -> None:
    """Print what the node has postponed a request for, apart from the command's output."""
    print(f"flip {command}: {escape_line(text)}", file=sys.stderr, flush=True)


def print_interruption(command: str) -> None:
    """Print what Ctrl-C means for a change that the node may have postponed."""
    print(
        f"flip {command}: interrupted. A change that was still waiting is abandoned;"
        " 'flip config --history' shows what is committed.",
        file=sys.stderr,
    )


def follow(
    name: str,
    ask: Callable[[float], Progress],
    *,
    quiet: bool = False,
    interval: float | None = None,
) -> Progress:
    """Print the progress until it ends, and return the last one; the caller prints a failure.

    :param name: begins each printed line.
    :param ask: requests the progress, given the seconds since the wait began.
    :param interval: the fewest seconds between requests; by default, `POLL`.
    """
    began = time.monotonic()
    last_known_at = began
    printed_at = began
    printed_text = ""
    most_steps = 0
    stall = _Stall()
    while True:
        pause = interval or POLL
        try:
            waited = time.monotonic() - began
            progress = stall.check(ask(waited), waited)
            took = time.monotonic() - began - waited
            steps = progress.get("steps", 0)
            most_steps = max(most_steps, steps)
            pace = min(waited / (most_steps - steps), SLOWEST_STEP) if steps < most_steps else 0.0
            pause = max(pause, min(max(PAUSE_FACTOR * took, steps * pace / 2), LONGEST_PAUSE))
            text = progress["text"]
        except ControlUnavailable as error:
            progress = {"state": "unknown", "text": str(error)}
            text = "this node does not respond"
        if progress["state"] != "unknown":
            last_known_at = time.monotonic()
        unknown_for = time.monotonic() - last_known_at
        if progress["state"] in ("failed", "unverified") or unknown_for > PATIENCE:
            return progress
        if not quiet and _is_due(text, printed_text, time.monotonic() - printed_at):
            printed_text = text
            printed_at = time.monotonic()
            print(escape_line(f"{name}: {text} ({printed_at - began:.1f} s)"), flush=True)
        if progress["state"] in ("served", "stopped"):
            return progress
        time.sleep(pause)


def _is_due(text: str, printed: str, age: float) -> bool:
    """Return whether to print a text, `age` seconds after the last one."""
    if age > REMINDER or without_countdown(text) != without_countdown(printed):
        return True
    return text != printed and age > REFRESH and sys.stdout.isatty()


class _Stall:
    """A detector of a move that comes no closer to its end, whatever the cause."""

    def __init__(self) -> None:
        # Only a new minimum of the remaining steps is an advance, so that flapping also stalls.
        self._fewest_steps = math.inf
        self._advanced_at = 0.0  # seconds after the wait began

    def check(self, progress: Progress, waited: float) -> Progress:
        """Return the progress after `waited` seconds, or a failure instead."""
        if progress["state"] != "moving" or "steps" not in progress:
            return progress
        if progress["steps"] < self._fewest_steps:
            self._fewest_steps = progress["steps"]
            self._advanced_at = waited
        if (stalled := waited - self._advanced_at) > progress["allowance"] + PATIENCE:
            return {
                "state": "failed",
                "text": f"{stalled:.0f} s without progress; {progress['text']}",
            }
        return progress
