"""The founders of a cluster: the nodes that have all run the same file together.

A majority of them may commit the first revision. Until a change needs that revision, the record of
the founders is all that a node stores: older releases ignore it, and nothing that runs changes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import NamedTuple

from twisted.internet.defer import Deferred

from flip.consensus.acceptor import log_write_failure
from flip.consensus.acceptor_store import AcceptorStore
from flip.log import Logger
from flip.membership.roster import Roster
from flip.wire.messages import ConsensusResponse, Record

RETRY = 4  # ticks after which a peer that was silent or ran a different file is asked again

Poll = Callable[[Iterable[str]], Awaitable[Mapping[str, ConsensusResponse]]]

_log = Logger()


class _Sighting(NamedTuple):
    """A peer's answer, or None, and the `_run` in which it was asked."""

    run: object
    answer: ConsensusResponse | None


class Founders:
    """Asks each peer, once per run and configuration, which file it runs.

    :param poll: asks nodes for their state.
    :param own: returns this node's `ConsensusResponse` to a poll.
    """

    def __init__(
        self,
        acceptor_store: AcceptorStore,
        roster: Roster,
        poll: Poll,
        own: Callable[[], ConsensusResponse],
    ) -> None:
        self._acceptor_store = acceptor_store
        self._roster = roster
        self._poll = poll
        self._own = own
        self._sightings: dict[str, _Sighting] = {}
        self._asking = False
        self._ticks = 0

    @property
    def disks(self) -> Mapping[str, str]:
        """The storage identity of each founder; empty unless they are the present servers."""
        state = self._acceptor_store.state
        same = not state.number and state.founders.keys() == {one.id for one in self._roster}
        return state.founders if same else {}

    @property
    def has_outdated(self) -> bool:
        """True if the file has changed since the founding, and an absent founder may lack it."""
        disks, founded = self.disks, self._acceptor_store.state.founded
        present = sum(map(self._roster.present, disks))
        return len(disks) // 2 < present < len(disks) and founded != self._own().running

    def tick(self) -> None:
        """Ask the peers that are due, including one whose last answer prevented the founding."""
        self._ticks += 1
        if self._ticks % RETRY or self._acceptor_store.state.number or self._asking:
            return
        if all(map(self._roster.present, self._roster.others)):
            running = self._own().running
            for id, (_, answer) in self._sightings.items():
                if answer is None or answer.running not in ("", running):
                    del self._sightings[id]
                    break
        self._survey()

    def heard(self, id: str) -> None:
        """Ask a peer whose record has changed, if it has restarted or changed its file."""
        if not (self._acceptor_store.state.number or self._asking) and self._is_due(id):
            self._survey()

    def _is_due(self, id: str) -> bool:
        if id == self._roster.me or id not in self._roster or not self._roster.present(id):
            return False
        record, seen = self._roster[id].record, self._sightings.get(id)
        return record is not None and (seen is None or seen.run != _run(record))

    def _survey(self) -> None:
        self._asking = True
        asking = Deferred.fromCoroutine(self._ask_peers())
        asking.addErrback(lambda failure: _log.failure("cannot compare the files", failure))

    async def _ask_peers(self) -> None:
        try:
            # One at a time, because all nodes of a large cluster may be starting.
            while due := [*filter(self._is_due, self._roster.others)]:
                for id in filter(self._is_due, due):
                    await self._ask(id)
                    if self._acceptor_store.state.number:
                        return
            self._conclude()
        finally:
            self._asking = False

    async def _ask(self, id: str) -> None:
        record = self._roster[id].record
        assert record is not None
        answer = (await self._poll([id])).get(id) if record.revision else None
        if record.revision == 0 or (answer is not None and self._deviates(record, answer)):
            # The nodes are changed file by file, which a majority must not override.
            self._store(founders={}, founded="")
        self._sightings[id] = _Sighting(_run(record), answer)

    def _deviates(self, record: Record, answer: ConsensusResponse) -> bool:
        """Return whether a peer was given a different file, and did not merely lose its state."""
        own, mine = self._own(), self._roster[self._roster.me].record
        if answer.in_force or ({own.running, own.pending} - {""}) & {
            answer.running,
            answer.pending,
        }:
            return False
        outranks = mine is not None and record.config_version > mine.config_version
        return outranks or self._acceptor_store.state.founders.get(record.member) == answer.disk

    def _conclude(self) -> None:
        """Record the founders if all servers are present and run this node's file."""
        self._sightings = {id: one for id, one in self._sightings.items() if id in self._roster}
        own = self._own()
        disks = {self._roster.me: own.disk}
        for id in self._roster.others:
            answer = self._sightings[id].answer if id in self._sightings else None
            if answer is None or answer.running != own.running or not self._roster.present(id):
                return
            disks[id] = answer.disk
        self._store(founders=disks, founded=own.running, precedence=0)

    def _store(self, **fields: object) -> None:
        state = self._acceptor_store.state
        if not state.number and any(getattr(state, name) != one for name, one in fields.items()):
            self._acceptor_store.write(**fields).addErrback(log_write_failure)


def _run(record: Record) -> object:
    """Return what changes in a peer's record when it restarts or reloads its own file."""
    return record.boot, record.revision, record.config_digest, record.config_version
