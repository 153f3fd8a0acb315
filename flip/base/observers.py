"""Notification of subscribers that must not depend on one another."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from flip.base.log import Logger

_log = Logger()


def call_each[*Arguments](
    observers: Iterable[Callable[[*Arguments], object]], *arguments: *Arguments
) -> None:
    """Call every observer. If one raises, log the bug; the others and the caller continue."""
    for observer in observers:
        try:
            observer(*arguments)
        except Exception:  # noqa: BLE001
            _log.failure("unexpected error in the subscriber {observer!r}", observer=observer)


def isolated[*Arguments](observer: Callable[[*Arguments], object]) -> Callable[[*Arguments], None]:
    """Return a function that calls one observer as `call_each` does."""

    def call(*arguments: *Arguments) -> None:
        call_each((observer,), *arguments)

    return call
