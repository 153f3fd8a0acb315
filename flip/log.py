"""Twisted's logger, with one level threshold for all of flip.

twistd owns the observers (``--logfile``, ``--syslog``, ``--logger``). A threshold there would also
filter the events of other libraries, so flip filters its events when it emits them.
"""

from __future__ import annotations

from typing import Any

from constantly import NamedConstant
from twisted.logger import LogLevel

from flip.abbreviation import LISTED, few
from twisted import logger

__all__ = ["LEVELS", "LISTED", "Logger", "debugging", "few", "set_level"]

LEVELS = {
    "debug": LogLevel.debug,
    "info": LogLevel.info,
    "warning": LogLevel.warn,
    "error": LogLevel.error,
    "fatal": LogLevel.critical,
}

_DEBUG = LogLevel.debug
_threshold: NamedConstant = LogLevel.info


def set_level(name: str) -> None:
    """Emit only events of at least this level: one of the keys of `LEVELS`."""
    global _threshold
    _threshold = LEVELS[name]


def debugging() -> bool:
    """Return whether debug events are emitted, so that callers can skip building them."""
    return _threshold is _DEBUG


class Logger(logger.Logger):
    """A `twisted.logger.Logger` that is silent below flip's ``log_level``."""

    def emit(self, level: NamedConstant, format: str | None = None, **kwargs: Any) -> None:
        if level >= _threshold:
            super().emit(level, format, **kwargs)
