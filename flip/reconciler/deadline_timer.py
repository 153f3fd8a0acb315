"""A timer for a deadline that a state machine recomputes after each input."""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime


class DeadlineTimer:
    """Calls `due` with the time, which is never before the deadline, despite rounding."""

    def __init__(self, clock: IReactorTime, due: Callable[[float], None]) -> None:
        self._clock = clock
        self._due = due
        self._deadline = math.inf
        self._call: IDelayedCall | None = None
        self._stopped = False

    def set(self, deadline: float) -> None:
        """Replace the deadline; infinity stands for none."""
        if deadline == self._deadline or self._stopped:
            return
        if self._call is not None:
            self._call.cancel()
        self._deadline, self._call = deadline, None
        if deadline < math.inf:
            self._call = self._clock.callLater(max(0, deadline - self._clock.seconds()), self._fire)

    def stop(self) -> None:
        """Cancel the timer, and ignore further deadlines."""
        self.set(math.inf)
        self._stopped = True

    def _fire(self) -> None:
        deadline, self._deadline, self._call = self._deadline, math.inf, None
        self._due(max(deadline, self._clock.seconds()))
