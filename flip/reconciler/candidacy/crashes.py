"""Counts the crashes of this node or its host, for flap damping (R8).

A new run is rarely told that its predecessor was voted down, because its higher incarnation voids
the votes. Each run therefore stores the boot IDs of some rivals, that is, other servers of its
damped systems, and deletes them when it is told to stop. If the next run reaches a rival that still
has the stored ID, this node has crashed and that rival has not. A power failure of all hosts thus
counts for none, and no clock has to survive the crash.
"""

from __future__ import annotations

from collections.abc import Iterable

from flip.cluster.journal.run_file import RunFile, RunRecord
from flip.reconciler.cluster.membership import ClusterMembership

MOST_RIVALS = 8  # that are stored; each of their starts costs a synced write


class Crashes:
    """Recognizes that the previous run has crashed, and keeps the run file up to date.

    :param is_writable: whether the disk works. If not, the previous run may have been unable to
        record its orderly stop.
    :ivar count: the recent crashes.
    """

    def __init__(self, file: RunFile, membership: ClusterMembership, *, is_writable: bool) -> None:
        previous = file.previous if is_writable else RunRecord()
        self.count = previous.crashes
        self._file = file
        self._membership = membership
        self._rivals: list[str] = []
        self._former_boots = previous.peers  # until the crash is counted
        self._is_stopping = False

    def watch(self, rivals: Iterable[str]) -> None:
        """Set the rivals."""
        self._rivals = sorted(rivals)[:MOST_RIVALS]

    def reset(self, count: int = 0) -> None:
        """Set the count, and disregard how the previous run has ended."""
        self.count = count
        self._former_boots = {}

    def detect(self) -> bool:
        """Count the previous run's crash once a rival has proved it; return whether that is now."""
        if not any(self._has_outlived(id, boot) for id, boot in self._former_boots.items()):
            return False
        self.reset(self.count + 1)
        return True

    def _has_outlived(self, id: str, boot: int) -> bool:
        """Return whether a rival's run still answers; peers may relay a dead one's record."""
        has_answered = id in self._membership.quorum_tracker.last_any_ack
        if not has_answered or id not in self._membership.roster:
            return False
        member = self._membership.roster[id]
        record = member.record
        is_current = record is not None and record.incarnation == member.incarnation
        return is_current and self._boot(id) == boot

    def _boot(self, id: str) -> int | None:
        roster = self._membership.roster
        record = roster[id].record if id in roster else None
        return self._former_boots.get(id) if record is None else record.boot

    def store(self, *, is_excused: bool) -> None:
        """Update the run file.

        :param is_excused: whether planned work would explain a sudden end of this run.
        """
        if self._is_stopping:
            return
        peers = {}
        if not is_excused:
            peers = {id: boot for id in self._rivals if (boot := self._boot(id)) is not None}
        self._file.store_crashes(self.count, peers)

    def stop(self) -> None:
        """Record that this run ends on purpose."""
        self._is_stopping = True
        self._file.store_crashes(0, {})
