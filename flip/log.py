"""Twisted's logger, with one level threshold for all of flip.

twistd owns the observers (``--logfile``, ``--syslog``, ``--logger``). A threshold there would also
filter the events of other libraries, so flip filters its events when it emits them.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from constantly import NamedConstant
from twisted.logger import LogLevel

from twisted import logger

LEVELS = {
    "debug": LogLevel.debug,
    "info": LogLevel.info,
    "warning": LogLevel.warn,
    "error": LogLevel.error,
    "fatal": LogLevel.critical,
}

LISTED = 20  # items to list individually; the rest are only counted

_DEBUG = LogLevel.debug
_threshold: NamedConstant = LogLevel.info


def set_level(name: str) -> None:
    """Emit only events of at least this level: one of the keys of `LEVELS`."""
    global _threshold
    _threshold = LEVELS[name]


def debugging() -> bool:
    """Return whether debug events are emitted, so that callers can skip building them."""
    return _threshold is _DEBUG


def few(items: Sequence[object], most: int = LISTED) -> str:
    """Join the first `most` items with commas, and append the number of remaining ones."""
    listed = ", ".join(map(str, items[:most]))
    return f"{listed} and {len(items) - most} more" if len(items) > most else listed


class Logger(logger.Logger):
    """A `twisted.logger.Logger` that is silent below flip's ``log_level``."""

    def emit(self, level: NamedConstant, format: str | None = None, **kwargs: Any) -> None:
        if level >= _threshold:
            super().emit(level, format, **kwargs)
