"""Turns unexpected exceptions into errors that their callers handle.

A module that is imported on demand can raise anything: a library may be broken, or an upgrade may
have replaced flip's files under the running node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from traceback import walk_tb

from twisted.internet.defer import CancelledError

from flip.base.log import Logger
from flip.errors import FlipError

LONGEST = 200  # the most characters of an exception's text that a message shows

_log = Logger()


class UnexpectedErrors:
    """Logs each unexpected exception once, however often the work is retried.

    :param activity: completes "unexpected error while".
    :param error: makes the error to raise instead, from a message with advice.
    """

    def __init__(self, activity: str, error: Callable[[str], FlipError]) -> None:
        self._activity = activity
        self._error = error
        self._logged: set[object] = set()

    @contextmanager
    def converted(self) -> Iterator[None]:
        """Let the block raise only a `FlipError`, or be cancelled."""
        try:
            yield
        except FlipError, CancelledError:
            raise
        except Exception as error:
            *_, (frame, line) = walk_tb(error.__traceback__)  # the innermost frame
            origin = type(error).__name__, frame.f_code.co_filename, line
            if origin not in self._logged:
                self._logged.add(origin)
                _log.failure("unexpected error while {activity}", activity=self._activity)
            text = " ".join(str(error).split())[:LONGEST]
            raise self._error(
                f"unexpected error while {self._activity} ({type(error).__name__}: {text}); see the"
                " node's log, repair its installation, and run 'flip restart' on it"
            ) from error
