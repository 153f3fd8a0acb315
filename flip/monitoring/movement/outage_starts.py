"""When clients lost a data point, as far as this node can know.

An outage begins with the earliest of: the start of the release, the last contact with an owner that
is down, and the start of a fault with which the owner's service may not work. The owner reports
such a fault, and dates it by its last passing check (`flip.cluster.wire.faults`). If the start is
unknown, as when a resource has crashed, it is None, and events give no figure.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from flip.cluster.membership.member import NO_CLAIMS, Change, State
from flip.cluster.membership.service import Membership
from flip.cluster.wire.claims import Phase
from flip.cluster.wire.eligibility import ExclusionCause, changed_systems, exclusion_cause
from flip.cluster.wire.faults import fault_age, has_fault
from flip.cluster.wire.impairments import reported
from flip.cluster.wire.messages import Record, RestartState
from flip.config import ConfigSource

AFTERMATH = 2  # detection times within which a release belongs to a fault or partition that ended


@dataclass(slots=True)
class _Fault:
    start: float | None
    end: float = math.inf


class OutageStarts:
    """The evidence for the start of an outage."""

    def __init__(
        self,
        config: ConfigSource,
        seconds: Callable[[], float],
        membership: Membership,
    ) -> None:
        self._config = config
        self._seconds = seconds
        self._membership = membership
        self._suspected_at: dict[str, float] = {}  # by member: when it was first suspected
        self._returned_at: dict[str, float] = {}  # by member: when it was last down or silent
        self._faults: dict[tuple[str, str], _Fault] = {}  # the latest, by member and system
        # A silent member need not be suspected, for example while a third one restarts.
        membership.quorum_tracker.on_reached(self._note_return)

    def _note_return(self, member: str) -> None:
        self._returned_at[member] = self._seconds()

    def learn(self, change: Change) -> None:
        """Apply a membership change."""
        member = change.member
        now = self._seconds()
        if change.state is State.ALIVE:
            self._suspected_at.pop(member, None)
        elif change.state_before is State.ALIVE:
            self._suspected_at[member] = now
        if change.state_before is State.DOWN and change.state.present:
            self._note_return(member)
        before = change.record_before
        after = change.record
        if before is None or after is None:
            return
        for system in changed_systems(before, after):
            had_fault = has_fault(before, system)
            if has_fault(after, system) == had_fault:
                continue
            if not had_fault:
                self._faults[member, system] = _Fault(self._fault_start(change, after, system))
            elif (member, system) in self._faults:
                self._faults[member, system].end = now

    def acquired(self, member: str, system: str) -> None:
        """Forget a member's fault, which does not date the outage of what it acquires later."""
        self._faults.pop((member, system), None)

    def of(self, change: Change, system: str, data: Sequence[str]) -> float | None:
        """Return the start of the outage of data points that a member now releases or loses."""
        before = change.record_before
        after = change.record
        if before is None or after is None or before.boot != after.boot:
            return None
        if change.claims is None or change.claims_before is None:
            return None  # the last known claims may be old
        fault = self._faults.get((change.member, system))
        if fault is not None and self._is_recent(fault.end):
            if change.state is State.DOWN:
                return earliest(fault.start, self._last_sign_of_life(change.member, after))
            return fault.start
        if has_fault(after, system) or _is_in_doubt(before, system, data):
            return None
        if change.state is State.DOWN:
            return self._last_sign_of_life(change.member, after)
        phases = change.claims.get(system, {})
        has_expired = any(phases.get(datum) is Phase.UNSURE for datum in data)  # during a stall
        return None if has_expired else self._release_start(change)

    def last_contact(self, member: str) -> float:
        """Estimate when a member that is down last ran."""
        heard = self._membership.quorum_tracker.last_any_ack.get(member, -math.inf)
        # In a large cluster the last direct contact may be old. The failed probe that raised the
        # suspicion then gives a tighter bound.
        suspected = self._suspected_at.get(member, self._seconds())
        return max(heard, suspected - self._detection)

    def has_watched_since(self, time: float) -> bool:
        """Return whether this node has had quorum since a time, and so has had prompt news."""
        return self._membership.has_quorum and self._membership.quorum_tracker.quorum_since <= time

    def _last_sign_of_life(self, member: str, record: Record) -> float | None:
        tracker = self._membership.quorum_tracker
        was_spared = record.restart == RestartState.RESTARTING
        estimate = self.last_contact(member)
        was_silent_before = tracker.silent_since.get(member, math.inf) < estimate
        if was_spared or was_silent_before or self._was_away():
            return tracker.last_any_ack.get(member)  # the suspicion may have come much later
        return estimate

    def _release_start(self, change: Change) -> float | None:
        membership = self._membership
        if change.member == membership.roster.me and not membership.has_quorum:
            # Whatever has cut this node off may have cut off its clients too.
            return max(membership.quorum_tracker.last_any_ack.values(), default=None)
        return None if self._is_old_news(change) else self._seconds()

    def _fault_start(self, change: Change, record: Record, system: str) -> float | None:
        configured = self._config.current.systems.get(system)
        if configured is None or not (change.claims_before or NO_CLAIMS).get(system):
            return None
        age = fault_age(record, system)
        is_own = change.member == self._membership.roster.me
        if age is not None and (is_own or not self._is_old_news(change)):
            return self._seconds() - age
        is_link = exclusion_cause(record, system) is ExclusionCause.LINK
        is_delayed = any(check.fall_after for check in configured.checks)
        if is_link and not is_delayed and not self._is_old_news(change):
            return self._seconds()
        return None

    def _is_old_news(self, change: Change) -> bool:
        """Return whether a change may have happened long before this node has learned of it."""
        has_returned = self._is_recent(self._returned_at.get(change.member, -math.inf))
        is_silent = change.member in self._membership.quorum_tracker.silent_since
        was_absent = has_returned or is_silent or change.state_before is not State.ALIVE
        return was_absent or self._was_away()

    def _was_away(self) -> bool:
        membership = self._membership
        if not membership.has_quorum or membership.lag_monitor.is_late:
            return True
        return self._is_recent(membership.quorum_tracker.quorum_since)

    def _is_recent(self, time: float) -> bool:
        return self._seconds() - time < AFTERMATH * self._detection

    @property
    def _detection(self) -> float:
        config = self._config.current
        return config.gossip_interval + config.ping_timeout


def earliest(*times: float | None) -> float | None:
    """Return the earliest of some times, or None if any of them is unknown."""
    known = [time for time in times if time is not None]
    return min(known) if len(known) == len(times) else None


def _is_in_doubt(record: Record, system: str, data: Sequence[str]) -> bool:
    """Return whether a member reports that it does not watch or does not serve data points."""
    impairments = reported(record, points=((system, datum) for datum in data))
    defects = impairments.defects
    broken = defects.missing | defects.unanswered | defects.unreachable | defects.overdue
    return impairments.paused or bool(broken)
