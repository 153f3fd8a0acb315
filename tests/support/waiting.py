"""Waiting for a state of real processes, however busy the machine is."""

import time
from collections.abc import Callable, Iterator
from typing import Any

from twisted.internet.task import deferLater

LIMIT = 100.0  # seconds; only a failing test waits this long
INTERVAL = 0.02  # seconds between two polls
SELDOM = 0.2  # the same if polls are expensive, and the state lasts once it is reached

Condition = Callable[[], object]
Description = str | Callable[[], str]  # a function is called only after a timeout


def wait_until(
    condition: Condition, what: Description, limit: float = LIMIT, interval: float = INTERVAL
) -> float:
    """Block until `condition()` is true, and return the seconds that took.

    :raises AssertionError: `limit` seconds have passed; the message includes `what`.
    """
    began = time.monotonic()
    for _ in _unmet(condition, what, limit):
        time.sleep(interval)
    return time.monotonic() - began


async def wait_in_reactor(
    reactor: Any, condition: Condition, what: Description, limit: float = LIMIT
) -> None:
    """Wait like `wait_until`, but keep the reactor running."""
    for _ in _unmet(condition, what, limit):
        await deferLater(reactor, INTERVAL)


def _unmet(condition: Condition, what: Description, limit: float) -> Iterator[None]:
    deadline = time.monotonic() + limit
    while not condition():
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {limit:g} s: {what() if callable(what) else what}")
        yield
