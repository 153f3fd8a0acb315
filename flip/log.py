"""Twisted's logger with one threshold for all of flip.

twistd owns the observers (``--logfile``, ``--syslog``, ``--logger``); a level
set there would also silence other people's events, so the threshold sits where
flip's own events are emitted.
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

LISTED = 20  # what has a line each, or a place in one; more are counted

_DEBUG = LogLevel.debug
_threshold: NamedConstant = LogLevel.info


def set_level(name: str) -> None:
    """Emit only events of at least this level: one of the keys of `LEVELS`."""
    global _threshold
    _threshold = LEVELS[name]


def debugging() -> bool:
    """Whether events of the lowest level are emitted: to ask costs less than to make one."""
    return _threshold is _DEBUG


def few(items: Sequence[object], most: int = LISTED) -> str:
    """The first of them in words, and how many more there are."""
    listed = ", ".join(map(str, items[:most]))
    return f"{listed} and {len(items) - most} more" if len(items) > most else listed


class Logger(logger.Logger):
    """A `twisted.logger.Logger` that is silent below flip's ``log_level``."""

    def emit(self, level: NamedConstant, format: str | None = None, **kwargs: Any) -> None:
        if level >= _threshold:
            super().emit(level, format, **kwargs)
