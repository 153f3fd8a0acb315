"""The released description of a hook failure."""

from __future__ import annotations

from twisted.logger import Logger
from twisted.python.failure import Failure

from flip.errors import HookFailed

_log = Logger()


def trouble(failure: Failure) -> str:
    """Return why a hook failed; log the failure if the hook could not be run at all."""
    if isinstance(failure.value, HookFailed):
        return failure.value.details
    _log.failure("a hook could not be run", failure)
    return failure.getErrorMessage()
