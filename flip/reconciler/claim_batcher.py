"""Batching of claim updates while many hooks are outstanding."""

from __future__ import annotations

from collections.abc import Collection

from twisted.internet.interfaces import IReactorTime

from flip.reconciler.hook_queue import PassScheduler
from flip.timers import Timers
from flip.wire.claims import Claims, Phase, differing

PAUSE = 0.05  # seconds
PASSES = 4  # pauses between passes for which a node that is backing off batches its releases
ACQUIRED = {(Phase.TAKING, Phase.HELD)}
CLEANED_UP = {(Phase.UNSURE, Phase.RELEASING), (Phase.UNSURE, None), (Phase.RELEASING, None)}


class ClaimBatcher:
    """Batches the claim update that no peer waits for: from taking to held.

    Publishing an update costs each node about as much as running a short hook. While a node of a
    large cluster backs off, it also batches its releases, which at worst delays the next owners.
    """

    def __init__(self, clock: IReactorTime, scheduler: PassScheduler) -> None:
        self._timers = Timers(clock)
        self._scheduler = scheduler
        self._withheld = False  # whether an update is waiting for the end of the pause

    def should_publish(self, published: Claims, claims: Claims, crowded: Collection[str]) -> bool:
        """Return whether to publish the claims now; if not, a later pass is already scheduled.

        :param published: the claims that were last published.
        :param crowded: the systems with many outstanding hooks.
        """
        if not crowded:
            self._withheld = False
            return True
        backoff = self._scheduler.pause()
        batched = ACQUIRED | CLEANED_UP if backoff else ACQUIRED
        if not self._timers.pending(self._scheduler.ask):
            if claims == published:
                return True
            self._timers.start(max(PAUSE, PASSES * backoff), self._scheduler.ask)
            if self._withheld or not backoff:
                self._withheld = False
                return True
        self._withheld = published.keys() == claims.keys() and all(
            name in crowded and (published[name].get(one), now.get(one)) in batched
            for name, now in claims.items()
            for one in differing(published[name], now)
        )
        return not self._withheld

    def stop(self) -> None:
        """Cancel the scheduled reconciliation pass."""
        self._timers.stop()
