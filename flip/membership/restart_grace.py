"""The grace period in which a member that announced a graceful restart is not probed (R9)."""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.interfaces import IReactorTime

from flip.membership.roster import Change, State
from flip.timers import Timers
from flip.wire.messages import RestartState, Status


class RestartGrace:
    """The members that are currently exempt from probing.

    The exemption ends when the member's next run appears, when it cancels the restart, when any
    node votes against it, or after `duration`. Each node times it from when it received the record,
    so it never ends earlier than the member expects.

    :param duration: returns the length of an exemption in seconds.
    :param changed: called with a member whose exemption began or ended.
    """

    def __init__(
        self, clock: IReactorTime, duration: Callable[[], float], changed: Callable[[str], None]
    ) -> None:
        self._clock = clock
        self._duration = duration
        self._changed = changed
        self._timers = Timers(clock)
        self._returning: dict[str, tuple[int, float]] = {}  # the run that ends, and the deadline

    def __contains__(self, member: str) -> bool:
        return self._timers.pending(self._changed, member)

    def restarts(self, member: str) -> bool:
        """Return whether a member is exempt, or is back within its grace period but not active.

        Its new run may need this node for its quorum.
        """
        _, deadline = self._returning.get(member, (0, -math.inf))
        return member in self or self._clock.seconds() < deadline

    def learn(self, change: Change) -> None:
        """Apply a change of a peer's record or state."""
        member, record, before = change.member, change.record, change.record_before
        if self._timers.stopped or record is None:
            return
        if record.restart != RestartState.RESTARTING or change.state is not State.ALIVE:
            boot, _ = self._returning.get(member, (record.boot, 0.0))
            if record.boot == boot or record.status != Status.JOINING:
                self._returning.pop(member, None)
            if member in self:
                self._timers.cancel(self._changed, member)
                self._changed(member)
        elif before is None or before.stamp != record.stamp:
            duration = self._duration()
            self._timers.start(duration, self._changed, member)
            self._returning[member] = record.boot, self._clock.seconds() + duration
            self._changed(member)

    def stop(self) -> None:
        """Cancel all timers."""
        self._timers.stop()
