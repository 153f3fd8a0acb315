"""Gives all attempts to deliver a report one way to fail."""

from __future__ import annotations

from collections.abc import Awaitable

from twisted.internet.defer import CancelledError, Deferred

from flip.base.escaping import escape_line
from flip.base.unexpected import UnexpectedErrors
from flip.errors import DeliveryFailed, FlipError

LONGEST_REASON = 300  # characters
CANCELLED = "no response in time"

_errors = UnexpectedErrors("sending an alert", DeliveryFailed)


def attempt(delivery: Awaitable[None]) -> Deferred[None]:
    """Run a delivery; every failure, and a cancellation, is a `DeliveryFailed` of one line."""

    async def run() -> None:
        try:
            with _errors.converted():
                await delivery
        except CancelledError:
            raise DeliveryFailed(CANCELLED) from None
        except FlipError as error:
            reason = short_line(error.details, LONGEST_REASON)
            retry_after = error.retry_after if isinstance(error, DeliveryFailed) else 0.0
            raise DeliveryFailed(reason, retry_after=retry_after) from None

    return Deferred.fromCoroutine(run())


def short_line(text: str, longest: int) -> str:
    """Return a text as one printable line of at most `longest` characters."""
    line = escape_line(" ".join(text.split()))
    return line if len(line) <= longest else f"{line[: longest - 3]}..."
