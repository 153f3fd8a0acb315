"""The alarms about peers whose planned absence does not end.

A node awaits a peer after the peer's graceful stop, after its own start, and after the peer's
addition to the configuration. None of that is news at first, so an alarm follows only after
`PLANNED_WORK` seconds. A peer that fails is not awaited, because the `down` event reports it at
once.

A start after a crash is no planned work. If it finds no quorum, the alarms follow much sooner.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import ClassVar

from twisted.internet.interfaces import IReactorTime

from flip.base.alarms import AlarmCode
from flip.base.durations import PLANNED_WORK
from flip.base.raised_alarm import Alarm
from flip.cluster.consensus.service import ConsensusService
from flip.cluster.journal.journal import Journal
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import Status
from flip.monitoring.movement.handovers import previous_run_crashed
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part

AFTER_CRASH = 30.0  # seconds without quorum


class AbsencesMemory(Memory, frozen=True):
    """The awaited peers.

    :ivar since: each of them, and when the wait began.
    :ivar stopped: those that are known to have stopped gracefully.
    :ivar urgent: those that were missing for quorum after a crash.
    :ivar is_recovering: whether the node has lacked quorum ever since a crash.
    """

    lasting: ClassVar[bool] = True

    since: tuple[tuple[str, float], ...] = ()
    stopped: tuple[str, ...] = ()
    urgent: tuple[str, ...] = ()
    is_recovering: bool = False


class Absences(Part):
    """The peers that this node awaits.

    :param started: the node's start time, on `clock`.
    """

    def __init__(
        self,
        clock: IReactorTime,
        started: float,
        membership: Membership,
        journal: Journal,
        consensus: ConsensusService | None,
    ) -> None:
        self._clock = clock
        self._membership = membership
        self._consensus = consensus
        self._peers = {*membership.roster.others}  # as of the last update
        self._since = dict.fromkeys(self._peers, started)
        self._stopped: set[str] = set()
        self._urgent: set[str] = set()
        # Until this run has quorum.
        self._is_recovering = previous_run_crashed(journal, membership.roster.me)

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"absences": self}

    def memory(self) -> AbsencesMemory:
        """Return the current state."""
        self._update()
        return AbsencesMemory(
            tuple(self._since.items()),
            tuple(sorted(self._stopped)),
            tuple(sorted(self._urgent)),
            self._is_recovering,
        )

    def resume(self, memory: AbsencesMemory) -> None:
        """Continue the waits of the previous run."""
        # A peer that fails during the restart is never seen by this run, so it is awaited too.
        self._since |= memory.since
        self._stopped = {*memory.stopped}
        self._urgent = {*memory.urgent}
        self._is_recovering = memory.is_recovering

    def alarms(self) -> Iterator[Alarm]:
        """Yield an alarm for each peer that has been awaited for too long."""
        self._update()
        now = self._clock.seconds()
        for id, since in self._since.items():
            if now - since >= PLANNED_WORK or id in self._urgent:
                yield self._alarm(id, minutes=int((now - since) / 60))

    def _update(self) -> None:
        peers = self._configured_peers()
        left = peers & self._membership.roster.left
        awaited = (peers & self._since.keys()) | (peers - self._peers) | left
        now = self._clock.seconds()
        self._since = {
            id: self._since.get(id, now) for id in sorted(awaited) if not self._is_accounted_for(id)
        }
        self._stopped = (self._stopped | left) & self._since.keys()
        self._peers = peers
        if self._membership.has_quorum:
            self._is_recovering = False
        if self._is_recovering:
            self._urgent = {id for id, since in self._since.items() if now - since >= AFTER_CRASH}
        self._urgent &= self._since.keys()

    def _configured_peers(self) -> set[str]:
        """Return the other members, and the servers that have yet to join."""
        consensus = self._consensus
        peers = {*self._membership.roster.others}
        if consensus is None or consensus.revision is None:
            return peers
        if consensus.is_removed:
            return set()
        return peers | (consensus.revision.wanted.keys() - {self._membership.roster.me})

    def _is_accounted_for(self, id: str) -> bool:
        """Return whether a peer takes part in the cluster, or an operator has declared it down."""
        membership = self._membership
        roster = membership.roster
        if id in roster.confirmed:
            return True
        record = roster[id].record if id in roster and roster.present(id) else None
        if record is None:
            return False
        # Without quorum, a peer that has started cannot become ready.
        return record.status == Status.ACTIVE or not membership.has_quorum

    def _alarm(self, id: str, minutes: int) -> Alarm:
        code = AlarmCode.NODE_DOWN
        action = f"Start flip on {id}, or remove it. If flip runs there, check its 'flip health'"
        if id in self._stopped:
            code = AlarmCode.NODE_STOPPED
            text = f"{id} was stopped, and has not rejoined for {minutes} minutes"
        else:
            waited = "since a crash" if id in self._urgent else f"for {minutes} minutes"
            text = f"this node has waited for {id} to join the cluster {waited}"
            action += ", the network and the firewall"
        if not self._membership.has_quorum:
            text += "; this node has no quorum, so it acquires no resources"
        return Alarm(code, text, action=action, nodes=(id,))
