"""When the others hear of this node's claims: at once, but of hundreds of hooks not one by one."""

from __future__ import annotations

from collections.abc import Collection

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.reconciler.hook_queue import PassScheduler
from flip.wire.claims import Claims, Phase, differing

PAUSE = 0.05  # seconds


class ClaimBatcher:
    """Gathers the news that nobody waits for: that what was being taken is held by now.

    To tell it costs each node as much as a short hook does.
    """

    def __init__(self, clock: IReactorTime, turn: PassScheduler) -> None:
        self._clock = clock
        self._turn = turn
        self._pause: IDelayedCall | None = None

    def is_due(self, told: Claims, claims: Claims, crowded: Collection[str]) -> bool:
        """Whether to tell of claims now; if not, there is a turn when it is time.

        :param crowded: the systems of which many hooks have yet to end.
        """
        if not crowded:
            return True
        if self._pause is None or not self._pause.active():
            if claims != told:
                self._pause = self._clock.callLater(PAUSE, self._turn.ask)
            return True
        return told.keys() != claims.keys() or any(
            name not in crowded or (told[name].get(one), now.get(one)) != (Phase.TAKING, Phase.HELD)
            for name, now in claims.items()
            for one in differing(told[name], now)
        )

    def stop(self) -> None:
        """There is no turn any more."""
        if self._pause is not None and self._pause.active():
            self._pause.cancel()
