"""The releases for which a node that is about to exit must wait (R5).

Every `down` gets one complete run, however long it is queued. A `down` that has failed is retried
for as long as its `RetryPolicy` allows.
"""

from __future__ import annotations

import enum
import math
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from flip.config import System
from flip.guard.running import LONGEST
from flip.log import few
from flip.programs.escalation import GRACE
from flip.reconciler import orphaned
from flip.reconciler.hook_queue import STUCK
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.resource_table import Holding
from flip.wire.claims import Phase

RETRY_WINDOW = 8.0  # seconds for which a `down` with a shorter timeout is retried
NAMED = 3  # data points in one description


class RetryPolicy(enum.Enum):
    """How long a failing `down` delays the exit."""

    PERSIST = enum.auto()  # like BOUNDED, but an exclusive release is never given up
    BOUNDED = enum.auto()  # for the hook's timeout, and at least for `RETRY_WINDOW`
    HOST_STOPPING = enum.auto()  # for the hook's timeout

    def window(self, timeout: float, *, exclusive: bool) -> float:
        """Return the seconds, from the start of a `down` that fails, in which it is retried."""
        if self is RetryPolicy.HOST_STOPPING:
            return timeout
        return math.inf if exclusive and self is RetryPolicy.PERSIST else max(timeout, RETRY_WINDOW)


class Release(NamedTuple):
    """A data point that delays the exit.

    :ivar event: the hook that is running or due.
    :ivar error: the last failure of `down`, or None.
    """

    system: str
    datum: str
    event: str
    error: str | None


def awaited_releases(
    reconciler: Reconciler, policy: RetryPolicy, began: float, now: float
) -> Iterator[Release]:
    """Yield the releases that have neither ended nor used up their time.

    :param began: when the node began to release.
    """
    for name, one in reconciler.systems.items():
        system = one.system
        window = policy.window(system.hook_timeout, exclusive=system.exclusive)
        for datum, holding in one.holdings.items():
            if holding.running is None and holding.phase is None:
                continue
            failed = holding.phase is Phase.RELEASING and holding.failures > 0
            if window < math.inf or holding.phase is None:
                if holding.running and now > max(began, holding.began) + _limit(system, holding):
                    continue
                if failed and _retry_end(holding, now) > holding.failing_since + window:
                    continue
            event = "alive" if holding.running == "alive" else "down"
            yield Release(name, datum, event, holding.error if failed else None)
    yield from _orphans(reconciler, policy, began, now)


def _limit(system: System, holding: Holding) -> float:
    """Return the seconds after which a running hook must have survived SIGKILL."""
    timeout = max(system.hook_timeout, holding.timeout, LONGEST if system.exclusive else 0.0)
    runs = 2 if holding.running == "alive" else 1  # the rollback of a group has its own timeout
    members = max((len(point.members) for point in system.special.values()), default=1)
    return runs * (timeout + members * GRACE) + STUCK


def _retry_end(holding: Holding, now: float) -> float:
    """Return when the running or next retry ends, if it takes as long as the last run."""
    if holding.running is not None:
        return holding.began + holding.took
    return (now if holding.retry is None else holding.retry.getTime()) + holding.took


def _orphans(
    reconciler: Reconciler, policy: RetryPolicy, began: float, now: float
) -> Iterator[Release]:
    """Yield the awaited data points of earlier configurations, which are released one by one."""
    orphans = reconciler.orphaned
    started = orphans.hook_began
    stuck = started is not None and now > max(began, started) + 2 * orphaned.TIMEOUT + STUCK
    for held in orphans.left():
        error = orphans.errors.get((held.system, held.datum))
        one = reconciler.systems.get(held.system)
        window = policy.window(RETRY_WINDOW, exclusive=one is not None and one.system.exclusive)
        due = error is None or (now if started is None else started) <= began + window
        if window == math.inf or (due and not stuck):
            yield Release(held.system, held.datum, "down", error)


def describe(releases: Iterable[Release]) -> list[str]:
    """Return one phrase for each system and kind of release, failing ones first."""
    alike = defaultdict[tuple[bool, str, str], list[Release]](list)
    for one in releases:
        alike[one.error is None, one.system, one.event].append(one)
    phrases = []
    for (_, system, event), found in sorted(alike.items()):
        phrase = f"the {event} hook of {system}: {few([one.datum for one in found], NAMED)}"
        if (error := found[0].error) is not None:
            phrase += f", which fails ({error.removeprefix('down: ')})"
        phrases.append(phrase)
    return phrases
