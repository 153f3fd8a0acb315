"""The first revision: the configuration that the nodes already run.

The *founders* of a cluster are the nodes that have all run the same file together. Who commits the
first revision is restricted, or two halves, or nodes that have lost their state, could start a
second history. `first_revision` chooses its members, and `first_acceptors` the votes:

    who answers                          members                   votes needed
    a majority of the founders           all founders              a majority
    otherwise, all servers that are not
    confirmed down, and they are
      a majority                         those that answer         all of them
      a minority                         all servers               all that answer

In any other case there is no first revision. The error tells the caller whether it may reload its
file on this node alone: `NoFirstRevision` permits that. `NoMajority` does not, because the other
founders could commit a revision that would override the reload.

Until a change needs that revision, the record of the founders is all that a node stores, and
nothing that runs changes.

In a node's response, `disk` is the identity of its state directory, `running` the fingerprint of
its active file, `pending` that of an edited file that it has restarted with, `in_force` the number
of its committed revision, and `founded` whether it knows the founders. (The stored `founded` is
instead the fingerprint of their file.) A gossiped record has `revision` 0 if its node's version has
no revisions.
"""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Container, Iterable, Mapping
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.base.advice import CHECK_TCP
from flip.base.log import Logger
from flip.base.missing_votes import urgent_change
from flip.cluster.consensus.acceptor import log_write_failure, new_request
from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.consensus.paxos import Paxos
from flip.cluster.consensus.proposer import Members
from flip.cluster.consensus.revision import Revision, Values, encode, first
from flip.cluster.leases.lease import majority
from flip.cluster.membership.roster import Roster
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import ConsensusResponse, Record, RequestType
from flip.config.build import layout
from flip.errors import NoFirstRevision, NoMajority

PING_CHECKS = 20  # times that `diagnose` looks for an ack
PING_PAUSE = 0.05  # seconds between them

RETRY = 4  # ticks after which a peer that was silent or ran a different file is asked again

REMOVE_FROM_FILES = "Remove a node that is permanently off from all files, and restart."

_UNKNOWN_DISK = ""  # matches no storage, so that member has no vote until it reports its disk
_NO_REVISION = b""  # what precedes the first one

Poll = Callable[[Iterable[str]], Awaitable[Mapping[str, ConsensusResponse]]]

_log = Logger()


class _Sighting(NamedTuple):
    """A peer's answer, or None, and its `_run_and_file` when it was asked."""

    run_and_file: object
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
        """The storage identity of each founder; empty once there is a revision.

        It is also empty if the configured servers are no longer exactly the founders.
        """
        state = self._acceptor_store.state
        if state.number or state.founders.keys() != {member.id for member in self._roster}:
            return {}
        return state.founders

    @property
    def has_outdated(self) -> bool:
        """True if the file has changed since the founding, and an absent founder may lack it.

        The caller then commits the file, so this also requires a majority of them to be present.
        """
        disks = self.disks
        founding_file = self._acceptor_store.state.founded
        present = sum(map(self._roster.present, disks))
        minority_absent = majority(len(disks)) <= present < len(disks)
        return minority_absent and founding_file != self._own().running

    def tick(self) -> None:
        """Ask the peers that are due, including one whose last answer prevented the founding."""
        self._ticks += 1
        if self._ticks % RETRY or self._acceptor_store.state.number or self._asking:
            return
        if all(map(self._roster.present, self._roster.others)):
            # A founding needs every server, so it is enough to retry one obstacle at a time.
            obstacle = self._first_obstacle()
            if obstacle is not None:
                del self._sightings[obstacle]  # which makes it due
        self._start_asking()

    def _first_obstacle(self) -> str | None:
        """Return a peer that was silent or ran a different file when it was asked."""
        running = self._own().running
        for id, (_, answer) in self._sightings.items():
            if answer is None or answer.running != running:
                return id
        return None

    def heard(self, id: str) -> None:
        """Ask a peer whose record has changed, if it has restarted or changed its file."""
        if not (self._acceptor_store.state.number or self._asking) and self._is_due(id):
            self._start_asking()

    def _is_due(self, id: str) -> bool:
        """Return whether a present peer has yet to be asked in its current run and file."""
        if id == self._roster.me or id not in self._roster or not self._roster.present(id):
            return False
        record = self._roster[id].record
        sighting = self._sightings.get(id)
        return record is not None and (
            sighting is None or sighting.run_and_file != _run_and_file(record)
        )

    def _start_asking(self) -> None:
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
        answer = (await self._poll([id])).get(id)
        if answer is not None and self._deviates(record, answer):
            # The operator edits each node's file separately. Without founders, a majority can no
            # longer commit its own file, which would discard the edit on this peer.
            self._store(founders={}, founded="")
        self._sightings[id] = _Sighting(_run_and_file(record), answer)

    def _deviates(self, record: Record, answer: ConsensusResponse) -> bool:
        """Return whether a peer was given a different file, and did not merely lose its state.

        It was if its file has a higher `config_version`, or if it still has its founding disk.
        """
        own_answer = self._own()
        own_files = {own_answer.running, own_answer.pending} - {""}
        shares_file = answer.running in own_files or answer.pending in own_files
        has_revision = answer.in_force > 0
        if has_revision or shares_file:
            return False
        own_record = self._roster[self._roster.me].record
        outranks = own_record is not None and record.config_version > own_record.config_version
        return outranks or self._acceptor_store.state.founders.get(record.member) == answer.disk

    def _conclude(self) -> None:
        """Record the founders if all servers are present and run this node's file."""
        self._sightings = {
            id: sighting for id, sighting in self._sightings.items() if id in self._roster
        }
        own_answer = self._own()
        disks = {self._roster.me: own_answer.disk}
        for id in self._roster.others:
            answer = self._sightings[id].answer if id in self._sightings else None
            if (
                answer is None
                or answer.running != own_answer.running
                or not self._roster.present(id)
            ):
                return
            disks[id] = answer.disk
        # A local reload raises the `config_version` to `precedence`, to outrank the peers' files.
        # All run one file now, so that ends.
        self._store(founders=disks, founded=own_answer.running, precedence=0)

    def _store(self, **fields: object) -> None:
        """Write fields of the `AcceptorState` if they differ, unless there is a revision."""
        state = self._acceptor_store.state
        if not state.number and any(
            getattr(state, name) != value for name, value in fields.items()
        ):
            self._acceptor_store.write(**fields).addErrback(log_write_failure)


def _run_and_file(record: Record) -> object:
    """Return what changes in a peer's record when it restarts or reloads its own file."""
    return record.boot, record.revision, record.config_digest, record.config_version


async def first_revision(
    paxos: Paxos,
    membership: Membership,
    file: Values,
    founders: Mapping[str, str] = frozendict(),
    clock: IReactorTime | None = None,
) -> Revision | None:
    """Return a first revision that its acceptors would commit; None if a peer already has one.

    If the operator has confirmed so many nodes down that no majority is left, these stay members,
    so that the next change is a forced reconfiguration like any other. See also `first_acceptors`.

    :param clock: without it, no firewall is suspected.
    :raises NoFirstRevision: with the nodes that prevent it, and the reason.
    :raises NoMajority: the same, but the absent founders could commit one without this node.
    """
    roster = membership.roster
    servers = [member.id for member in roster]
    answers = await paxos.poll(filter(roster.present, servers))
    if paxos.committed:  # any response may bring a revision, here and below
        return None
    disks = {id: answer.disk for id, answer in answers.items()}
    reached_founders = [id for id in disks if founders.get(id) == disks[id]]
    if len(reached_founders) >= majority(len(servers)):
        asked = reached_founders
        revision = first(file, founders)
    else:
        majority_suffices = bool(founders) or _reaches_founding_minority(answers, len(servers))
        await _require_all(membership, file, disks, clock, majority_suffices=majority_suffices)
        asked = [*disks]
        revision = first(file, _members_without_founders(servers, disks, founders))
    question = new_request(RequestType.EXAMINE, number=1, document=encode(revision))
    answers = await paxos.ask_each(asked, question)
    if paxos.committed:
        return None
    _require_no_complaints(answers)
    return revision


def _reaches_founding_minority(answers: Mapping[str, ConsensusResponse], servers: int) -> bool:
    """Return whether some of the nodes that answer know the founders, but no majority does.

    A node that has lost its state knows no founders, and must then get the same error as they
    would. If it reaches a majority, a local reload is allowed: they see its file outrank theirs,
    and discard the founders (`Founders._deviates`).
    """
    knowing_founders = sum(answer.founded for answer in answers.values())
    return 0 < knowing_founders < majority(servers)


def _members_without_founders(
    servers: list[str], answered: Mapping[str, str], founders: Mapping[str, str]
) -> Mapping[str, str]:
    """Return the disks of the members, given that all servers but `answered` are confirmed down."""
    if len(answered) >= majority(len(servers)):
        return answered
    last_known = {id: founders.get(id, _UNKNOWN_DISK) for id in servers}
    return {**last_known, **answered}


def _require_no_complaints(answers: Mapping[str, ConsensusResponse]) -> None:
    complaints = [f"{id}: {text}" for id, answer in answers.items() for text in answer.complaints]
    if complaints:
        raise NoFirstRevision("; ".join(complaints))


def first_acceptors(
    revision: Revision, founders: Mapping[str, str], confirmed: Container[str]
) -> Members:
    """Return who commits a first revision: a majority of the founders, or else all nodes.

    :param confirmed: the nodes that an operator has confirmed down. If no majority is left without
        them, all the others decide.
    """
    members = revision.members
    remaining = {id: disk for id, disk in members.items() if id not in confirmed}
    # These are the rows of the table in the module's docstring: the last, the first, the second.
    if len(remaining) < majority(len(members)):
        return Members(remaining, needed=len(remaining), base=_NO_REVISION)
    if members == founders:
        return Members(members, needed=majority(len(members)), base=_NO_REVISION)
    return Members(members, needed=len(members), base=_NO_REVISION)


async def _require_all(
    membership: Membership,
    file: Values,
    answered: Mapping[str, str],
    clock: IReactorTime | None,
    *,
    majority_suffices: bool,
) -> None:
    """Raise an error unless every server has answered, or is excused as confirmed down.

    Nobody is excused if there are exclusive systems, whose lease voters are among the servers.

    :param majority_suffices: the cluster has founders, so a majority of them would have done.
    :raises NoMajority: the other founders could commit a first revision without this node.
    :raises NoFirstRevision: they could not, so the caller may reload its file locally.
    """
    roster = membership.roster
    exclusive = any(system.exclusive for system in layout(file).systems.values())
    excused = frozenset() if exclusive else roster.confirmed
    missing = [
        member.id for member in roster if member.id not in answered and member.id not in excused
    ]
    if not missing:
        return
    blocked = {} if clock is None else await diagnose(membership, clock, missing)
    reasons = [f"{id}: {reason}" for id, reason in blocked.items()]
    if absent := [id for id in missing if id not in blocked]:
        needed = "a majority" if majority_suffices else "every node"
        remedy = REMOVE_FROM_FILES if exclusive else urgent_change(absent)
        reasons.append(
            f"{', '.join(absent)}: unreachable, and the first revision needs {needed}.\n{remedy}"
        )
    possibly_alive = {*roster.others} - roster.confirmed
    others_could_commit = majority_suffices and len(possibly_alive) >= majority(len(roster))
    error = NoMajority if others_could_commit else NoFirstRevision
    raise error("; ".join(reasons))


async def diagnose(
    membership: Membership, clock: IReactorTime, silent: list[str]
) -> dict[str, str]:
    """Return the `firewalled` hints for the nodes that still answer a ping after TCP has failed.

    A node that has just died counts as reachable until a probe of it has timed out.
    """
    since = clock.seconds()
    acks = membership.quorum_tracker.last_direct_ack

    def answering() -> list[str]:
        return [id for id in silent if acks.get(id, -math.inf) >= since]

    # Once no node is awaited, the remaining rounds do nothing and take no time.
    for _ in range(PING_CHECKS):
        believed_reachable = firewalled(membership, silent).keys()
        if waiting := sorted(believed_reachable - answering()):
            membership.detector.probe_soon(waiting)
            await deferLater(clock, PING_PAUSE)
    return firewalled(membership, answering())


def firewalled(membership: Membership, silent: list[str]) -> dict[str, str]:
    """Return the likely cause for each node in `silent` that responds over UDP but not TCP."""
    roster = membership.roster
    reachable = membership.quorum_tracker.reachable
    obstacle = membership.protocol.second_path.tcp_obstacle
    advice = f"check {CHECK_TCP}, and that its disk works"
    return {
        id: f"responds over UDP but not over TCP; {obstacle((id,)) or advice}"
        for id in silent
        if id in roster and roster.present(id) and reachable.get(id)
    }
