"""The comparison of messages that differ only in durations, counts and process IDs."""

from __future__ import annotations

import math
import re

# A number that stands alone, unlike one in a name or an address. A status tells failures apart.
_FIGURE = re.compile(r"(?<![\w.:/-])(?<!status )\d+(\.\d+)?(?![\w-]|[.:]\w)")
_COUNTDOWN = re.compile(r"\d+(?= open, at most | s left$)")


def countdown(seconds: float, connections: int | None = None) -> str:
    """Describe what remains of connection draining, for the end of a message."""
    left = f"at most {math.ceil(seconds)} s left"
    return left if connections is None else f"{connections} open, {left}"


def without_countdown(message: str) -> str:
    """Return what stays the same while the `countdown` of a message runs."""
    return _COUNTDOWN.sub("#", message)


def without_figures(message: str) -> str:
    """Return what stays the same each time that a message is repeated."""
    return _FIGURE.sub("#", message)


def exit_status(message: str) -> str | None:
    """Return the part of a message that gives a program's exit status, if there is one."""
    found = re.search(r"exit status \d{1,3}", message)
    return found[0] if found else None
