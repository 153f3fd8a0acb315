"""The comparison of messages that differ only in durations, counts and process IDs."""

from __future__ import annotations

import re

# A number that stands alone, unlike one in a name or an address. A status tells failures apart.
_FIGURE = re.compile(r"(?<![\w.:/-])(?<!status )\d+(\.\d+)?(?![\w-]|[.:]\w)")


def without_figures(message: str) -> str:
    """Return what stays the same each time that a message is repeated."""
    return _FIGURE.sub("#", message)


def exit_status(message: str) -> str | None:
    """Return the part of a message that gives a program's exit status, if there is one."""
    found = re.search(r"exit status \d{1,3}", message)
    return found[0] if found else None
