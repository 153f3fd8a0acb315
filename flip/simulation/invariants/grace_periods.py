"""The time for which nodes may wait for a peer that has announced a restart (R9)."""

from __future__ import annotations

import math
from collections.abc import Mapping

from flip.cluster.membership.member import Change, State
from flip.cluster.wire.messages import RESTART_GRACE, Record, RestartState
from flip.simulation.invariants.bounds import DRIFT
from flip.simulation.machine import Machine
from flip.simulation.world import World


class GracePeriods:
    """The time that announced restarts add to the bounds, derived from the announcements alone.

    A node may wait for a peer for `RESTART_GRACE` from when it receives the peer's announcement.
    That ends early when it learns that the peer is back, has cancelled, or has a vote against it.
    An attempt that is never announced adds nothing.
    """

    def __init__(self, world: World) -> None:
        self._world = world
        self._waits: dict[Machine, dict[str, float]] = {}  # by peer, the end of the last wait
        self._deadlines: dict[Machine, float] = {}  # see `deadline`

    def roster_changed(self, machine: Machine, change: Change) -> None:
        """Record the start or the end of a grace period."""
        record = change.record
        before = change.record_before
        if record is None or not (_announces(record) or _announces(before)):
            return
        if change.member == machine.id:
            if not _announces(record):
                self._deadlines.pop(machine, None)
            elif not _announces(before):
                self._deadlines[machine] = machine.clock.seconds() + RESTART_GRACE
            return
        # The change concerns a peer: it ends the wait, or a new announcement begins one.
        waits = self._waits.setdefault(machine, {})
        now = self._world.now
        if not _announces(record) or change.state is not State.ALIVE:
            waits[change.member] = min(waits.get(change.member, -math.inf), now)
        elif before is None or before.stamp != record.stamp:
            waits[change.member] = now + RESTART_GRACE / (1 - DRIFT)

    def waits(self, machine: Machine) -> Mapping[str, float]:
        """Return, by peer, until when a node was or is allowed not to probe it."""
        return self._waits.get(machine, {})

    def until(self, member: str) -> float:
        """Return until when any node was or is allowed not to probe a member."""
        ends = (waits[member] for waits in self._waits.values() if member in waits)
        return max(ends, default=-math.inf)

    def deadline(self, machine: Machine) -> float:
        """Return when the last restart that a machine announced is due, by its own clock."""
        return self._deadlines.get(machine, -math.inf)


def _announces(record: Record | None) -> bool:
    return record is not None and record.restart == RestartState.RESTARTING
