"""The error type and exit statuses of the built-in hooks."""

from __future__ import annotations

FAILED = 1
REFUSED = 2  # the data point or the config is invalid, so retrying will not help


class HookError(Exception):
    """A hook failure, with a one-line message for the operator and an exit status.

    :ivar status: `FAILED`, `REFUSED` or `flip.base.unit_names.BETWEEN_RUNS`.
    """

    def __init__(self, message: str, status: int = FAILED) -> None:
        super().__init__(message)
        self.status = status
