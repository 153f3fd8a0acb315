"""Infers whether an operator ended a member's wait for failback, which its record does not say.

With manual failback, a wait ends by itself only when none of the peers that the member found
serving can go on (`flip.reconciler.failback`). Any other end is the work of `flip undrain`.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from flip.config import Config
from flip.membership.roster import NO_CLAIMS, Change, Roster
from flip.wire.eligibility import (
    EligibilityState,
    check_penalty,
    is_excluded_by_setting,
    state_without_setting,
)
from flip.wire.messages import Record, Status


class FailbackWaits:
    """The members that wait for failback, each with the peers that served when its wait began.

    :param config: returns the active configuration.
    """

    def __init__(self, roster: Roster, config: Callable[[], Config]) -> None:
        self._roster = roster
        self._config = config
        self._incumbents: dict[tuple[str, str], list[str]] = {}  # by member and system

    def began(self, member: str, system: str) -> None:
        """Record that a member has begun to wait."""
        self._incumbents[member, system] = self._serving(member, system)

    def undrained(self, change: Change, system: str) -> bool:
        """Forget a member's wait, which has just ended; return whether an operator ended it."""
        member, before, after = change.member, change.record_before, change.record
        incumbents = self._incumbents.pop((member, system), None)  # None if it began unseen
        found = self._config().systems.get(system)
        if found is None or not math.isinf(found.failback):
            return False
        if before is None or after is None or before.boot != after.boot:
            return False
        return any(incumbents is None or id in incumbents for id in self._serving(member, system))

    def _serving(self, member: str, system: str) -> list[str]:
        """Return the eligible peers of a member that have claims, and no higher penalty."""
        roster = self._roster
        penalty = _demotion(roster[member].record, system)
        return [
            id
            for id in (roster.me, *roster.others)
            if id != member and roster.present(id) and (roster[id].claims or NO_CLAIMS).get(system)
            if (record := roster[id].record) is not None and record.status == Status.ACTIVE
            if state_without_setting(record, system) is EligibilityState.FIT
            if _demotion(record, system) <= penalty
        ]


def _demotion(record: Record | None, system: str) -> tuple[bool, int]:
    return is_excluded_by_setting(record, system), check_penalty(record, system)
