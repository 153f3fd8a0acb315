"""Tells the lease watchdog when exclusive VIPs may expire; see `flip.guard.expiry`.

One window covers all systems, and nothing waits for the watchdog to receive it.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator

from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.lifetimes import SHORTEST, Lifetimes
from flip.addresses.vips.managed import ManagedAddresses
from flip.base.timers import Timers

INTERVAL = SHORTEST / 2  # seconds between updates, so that a healthy node never reaches its window
OVERRUN = 0.2  # seconds; more than a lifetime can exceed its deadline by
HEADROOM = 1.0  # further seconds, so that not every grant needs an update


class ExpiryWindow:
    """The period that includes the end of every exclusive lifetime, even if the daemon stops now.

    :param send: see `flip.guard.remote.RemoteGuard.watch_expiry`.
    """

    def __init__(
        self,
        clock: IReactorTime,
        managed: ManagedAddresses,
        lifetimes: Lifetimes,
        send: Callable[[float | None, float], None],
    ) -> None:
        self._clock = clock
        self._managed = managed
        self._lifetimes = lifetimes
        self._send = send
        self._timers = Timers(clock)
        self._end = -math.inf

    def cover(self, deadline: float) -> None:
        """Extend the window, before the kernel gets a lifetime for this deadline."""
        if deadline + OVERRUN > self._end:
            self._end = deadline + OVERRUN + HEADROOM
            self._update()

    def close_if_unused(self) -> None:
        """Cancel the window after the last release, so that the watchdog exits with the daemon."""
        if self._end > -math.inf and not self._lifetimes.armed:
            self._end = -math.inf
            self._timers.clear()
            self._send(None, 0.0)

    def stop(self) -> None:
        """Stop the updates. The last window stays in effect for VIPs that were not released."""
        self._timers.stop()

    def _update(self) -> None:
        first_new_end = self._clock.seconds() + SHORTEST  # of lifetimes that are set from now on
        self._send(min([first_new_end, *self._present_ends()]), self._end)
        self._timers.start(INTERVAL, self._update)

    def _present_ends(self) -> Iterator[float]:
        managed = self._managed
        for system in self._lifetimes.armed_by_system():  # each is a cohort of its own
            terms = [group.term for group in managed.groups[system]]
            terms += (managed[point].term for point in managed.ungrouped[system])
            yield from (term.ends for term in terms if term.ends is not None)
