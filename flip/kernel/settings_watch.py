"""Decides when the host's settings are checked. Linux reports changes of only a few of them."""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.kernel.macvlan.devices import Macvlans
from flip.log import Logger

SHORTEST = 0.005  # seconds between two checks, for each macvlan
LONGEST = 2.0  # seconds between two checks
SHARE = 0.05  # of the time since the last event, until the next check

_log = Logger()


class SettingsWatch:
    """Reconciles the macvlans' settings at each event, and then at growing intervals.

    udev applies sysctl.d to a new interface some milliseconds after its creation, or seconds on a
    busy host, and a program that changes one setting tends to change others.
    """

    def __init__(self, clock: IReactorTime, macvlans: Macvlans) -> None:
        self._clock = clock
        self._macvlans = macvlans
        self._changed: Callable[[], None] | None = None
        self._call: IDelayedCall | None = None
        self._event = self._began = -math.inf  # the times of the last event and the last check
        self._checking = self._stopped = False

    def notify(self, changed: Callable[[], None]) -> None:
        """Call a function after each check from now on, even while there is no macvlan."""
        self._changed, self._stopped = changed, False
        self._plan()

    def heard(self, number: int) -> None:
        """Handle a change of the interface with this index; "all" and "default" are negative."""
        if number < 0 or self._macvlans.concerns(number):
            self._event, self._stopped = self._clock.seconds(), False
            self._plan(at_once=True)

    def stop(self) -> None:
        """Stop checking."""
        self._stopped = True
        if self._call is not None:
            self._call.cancel()
            self._call = None

    def _plan(self, *, at_once: bool = False) -> None:
        if self._checking or self._stopped:
            return
        now, count = self._clock.seconds(), len(self._macvlans)
        wait = 0.0 if at_once else SHARE * (now - self._event) if count else LONGEST
        wait = min(LONGEST, max(wait, self._began + SHORTEST * count - now))
        if self._call is None and (count or at_once or self._changed is not None):
            self._call = self._clock.callLater(wait, self._begin)
        elif self._call is not None and now + wait < self._call.getTime():
            self._call.reset(wait)

    def _begin(self) -> None:
        self._call, self._checking, self._began = None, True, self._clock.seconds()
        Deferred.fromCoroutine(self._check()).addErrback(
            lambda failure: _log.failure("unexpected error while checking host settings", failure)
        )

    async def _check(self) -> None:
        try:
            await self._macvlans.reconcile()
            if self._changed is not None and not self._stopped:
                self._changed()
        finally:
            self._checking = False
            self._plan()
