"""The exemption from failure detection that a peer gets while it restarts gracefully."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.membership.member import Change, State
from flip.cluster.wire.messages import Record, RestartState, Status


class _GracePeriod(NamedTuple):
    boot: int  # the boot ID of the run that announced the restart
    deadline: float


class RestartGrace:
    """The members that are exempt from probing, because they announced a graceful restart (R9).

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
        self._grace_periods: dict[str, _GracePeriod] = {}  # by member

    def __contains__(self, member: str) -> bool:
        """Return whether a member is exempt, which it is for as long as its timer runs."""
        return self._timers.pending(self._changed, member)

    def restarts(self, member: str) -> bool:
        """Return whether a member is exempt, or is back within its grace period but not active.

        Its new run may need this node for its quorum.
        """
        period = self._grace_periods.get(member)
        return member in self or (period is not None and self._clock.seconds() < period.deadline)

    def learn(self, change: Change) -> None:
        """Apply a change of a peer's record or state."""
        member = change.member
        record = change.record
        before = change.record_before
        if self._timers.stopped or record is None:
            return
        is_restarting = record.restart == RestartState.RESTARTING and change.state is State.ALIVE
        if not is_restarting:
            self._end(member, record)
        elif before is None or before.stamp != record.stamp:  # a new announcement
            self._begin(member, record)

    def _begin(self, member: str, record: Record) -> None:
        duration = self._duration()
        self._timers.start(duration, self._changed, member)
        self._grace_periods[member] = _GracePeriod(record.boot, self._clock.seconds() + duration)
        self._changed(member)

    def _end(self, member: str, record: Record) -> None:
        """End any exemption; the period is kept for `restarts` while the next run is joining."""
        period = self._grace_periods.get(member)
        if period is not None:
            next_run_is_joining = record.boot != period.boot and record.status == Status.JOINING
            if not next_run_is_joining:
                del self._grace_periods[member]
        if member in self:
            self._timers.cancel(self._changed, member)
            self._changed(member)

    def stop(self) -> None:
        """Cancel all timers."""
        self._timers.stop()
