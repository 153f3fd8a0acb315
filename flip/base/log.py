"""Twisted's logger, with one level threshold for all of flip.

twistd owns the observers (``--logfile``, ``--syslog``, ``--logger``). A threshold there would also
filter the events of other libraries, so flip filters its events when it emits them.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from constantly import NamedConstant
from twisted.logger import LogLevel, eventAsText

from twisted import logger

LEVELS = {
    "debug": LogLevel.debug,
    "info": LogLevel.info,
    "warning": LogLevel.warn,
    "error": LogLevel.error,
    "fatal": LogLevel.critical,
}

_DEBUG = LogLevel.debug
_threshold: NamedConstant = LogLevel.info
_admits: Callable[[NamedConstant, str], bool] | None = None


def set_level(name: str) -> None:
    """Emit only events of at least this level: one of the keys of `LEVELS`."""
    global _threshold
    _threshold = LEVELS[name]


def set_limit(admits: Callable[[NamedConstant, str], bool] | None) -> None:
    """Emit only events for whose level and text `admits` returns True, except when debugging."""
    global _admits
    _admits = admits


def debugging() -> bool:
    """Return whether debug events are emitted, so that callers can skip building them."""
    return _threshold is _DEBUG


class Logger(logger.Logger):
    """A `twisted.logger.Logger` that obeys `set_level` and `set_limit`."""

    def emit(self, level: NamedConstant, format: str | None = None, **kwargs: Any) -> None:
        if level < _threshold:
            return
        if _admits is not None and not debugging():
            event = {**kwargs, "log_format": format}
            text = eventAsText(event, includeTimestamp=False, includeSystem=False)
            if not _admits(level, text):
                return
        super().emit(level, format, **kwargs)
