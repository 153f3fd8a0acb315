"""A node's part in the consensus on the configuration.

An operator commits the desired configuration in one revision. The cluster then reaches it in small
steps, one revision each. Any member can take a remaining step, so a node failure never leaves a
change half done.

`ConsensusService` wires the parts together, and looks for such a step once per `TICK`. A *forced
reconfiguration* continues without a majority that is permanently lost; see
docs/internals/consensus.md.

A change derives its revision from a `predecessor`, which is a document (an encoded revision).
`accept` records the base of a reload (see `flip.cluster.consensus.base`), and is unrelated to
Paxos's ACCEPT. The first present member is the `coordinator`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Coroutine, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.observers import isolated
from flip.base.raised_alarm import Alarm
from flip.cluster.consensus.acceptor import log_write_failure, new_request
from flip.cluster.consensus.acceptor_set import AcceptorSet
from flip.cluster.consensus.acceptor_store import NO_BALLOT, AcceptorState, AcceptorStore
from flip.cluster.consensus.applier import Configurable, RevisionApplier
from flip.cluster.consensus.barriers import BarrierWatch
from flip.cluster.consensus.base import (
    base_of,
    carried_over,
    describe_divergence,
    has_diverged,
    reflected,
)
from flip.cluster.consensus.bootstrap import Founders, diagnose, first_acceptors, first_revision
from flip.cluster.consensus.catch_up import RevisionCatchUp
from flip.cluster.consensus.objections import objections_in, prevents_serving, with_objections
from flip.cluster.consensus.paxos import Paxos
from flip.cluster.consensus.proposer import Decision, Members, Outcome, ignore_no_response
from flip.cluster.consensus.replaced_files import Marks, extended, without_file
from flip.cluster.consensus.revision import (
    Barrier,
    Revision,
    Values,
    check_size,
    decode,
    digest,
    encode,
    file_digest,
)
from flip.cluster.consensus.steps import Step, next_step
from flip.cluster.consensus.successors import (
    without_fences,
)
from flip.cluster.consensus.transfers import FailedTransfers
from flip.cluster.consensus.voters import awaits_leases
from flip.cluster.membership.member import Change
from flip.cluster.membership.repeat import repeating
from flip.cluster.membership.service import Membership
from flip.cluster.wire.messages import (
    Ballot,
    ConsensusRequest,
    ConsensusResponse,
    RequestType,
    active_revision,
    encode_revision,
)
from flip.errors import CannotAgree, ConfigError, LeasesPending, NoFirstRevision
from flip.process.part import Part

TICK = 1.0  # seconds between checks for outstanding steps
FETCH_DELAY = 0.1  # seconds; the longest random delay before fetching a later revision
RELEASE_TIME = 2.0  # seconds for a returned node to learn the revision and release
BARRIER_POLLS = 20  # per tick, while a barrier leaves a resource without an owner
BARRIER_PAUSE = 0.05  # seconds between those polls

Amend = Callable[[Revision, bytes], Revision | None]  # see `ConsensusService.change`

_log = Logger()


class ConsensusService(Part):
    """Commits, learns and applies configuration revisions on one node; a `PaxosNode`.

    :param warn: logs a warning and records it as an event of the given kind.
    :ivar acceptor_set: this node's view of the acceptors.
    :ivar discarded: the report of the last divergence since startup, if any.
    :ivar file_note: a notice that the node's file is behind the committed revision, if it is.
    :ivar key_note: a notice that the key in the node's file is no longer accepted, if so.
        `flip.node.reconfiguration.file_watch` sets both notices.
    """

    def __init__(
        self,
        me: str,
        boot: int,
        clock: IReactorTime,
        rng: random.Random,
        acceptor_store: AcceptorStore,
        membership: Membership,
        host: Configurable,
        warn: Callable[[EventKind, str], None],
    ) -> None:
        self._me = me
        self._clock = clock
        self._rng = rng
        self._acceptor_store = acceptor_store
        self._membership = membership
        self._host = host
        self._warn = isolated(warn)
        # The acceptors of the first revision; `found` sets them before it proposes that.
        self._initial_members = Members({}, needed=0, base=b"")
        self._document = acceptor_store.state.document  # to compare the next one with
        self.acceptor_set = acceptor_set = AcceptorSet(me, acceptor_store, membership.roster)
        self.discarded: str | None = None
        self.file_note: str | None = None
        self.key_note: str | None = None
        self._open_ballot: Ballot | None = None  # accepted but not committed at the last tick
        self._returned: set[str] = set()  # the lost nodes that have made contact again
        self._fetching = False  # a fetch of a later revision is scheduled or running
        self._stepping = False  # see `_begin`
        self._paxos = paxos = Paxos(
            me,
            boot,
            clock,
            rng,
            acceptor_store,
            ask=membership.sync.ask,
            revisions=_EncodedRevisions(),
            node=self,
        )
        self.poll = paxos.poll
        self._applier = applier = RevisionApplier(
            acceptor_store, membership, host, acceptor_set, paxos.ask_each
        )
        self.transfers = FailedTransfers(clock.seconds, membership, acceptor_set)
        self._catch_up = RevisionCatchUp(
            rng,
            acceptor_store,
            membership,
            acceptor_set,
            applier,
            learn=paxos.learn,
            met=self._met,
            transfers=self.transfers,
        )
        self._barriers = BarrierWatch(acceptor_set, clock.seconds, paxos.poll)
        self.founders = Founders(acceptor_store, membership.roster, paxos.poll, self._own_answer)
        self._loop = repeating(clock, self._tick, "consensus maintenance")

    def start(self) -> None:
        """Start answering consensus requests and running the periodic maintenance."""
        self._membership.sync.answers = self._answer
        self._membership.own.amend(revision=encode_revision(self.acceptor_set.active))
        self._membership.roster.subscribe(self._heard)
        self._loop.start(TICK * self._rng.uniform(0.8, 1.2), now=False)  # nodes tick out of step
        self._applier.start()

    def stop(self) -> None:
        """Stop answering consensus requests and running the periodic maintenance."""
        self._membership.sync.answers = None
        self._loop.stop()

    @property
    def shared(self) -> Mapping[str, Any]:
        """The cluster-wide settings that this node runs."""
        return self._host.shared

    @property
    def number(self) -> int:
        """The number of the committed revision; 0 before the first one."""
        return self._acceptor_store.state.number

    @property
    def revision(self) -> Revision | None:
        """The committed revision; None before the first one."""
        document = self._acceptor_store.state.document
        return decode(document) if document else None

    @property
    def predecessor(self) -> bytes:
        """The document from which the next change derives its revision.

        It is the committed one, unless a majority is permanently lost. Then it is an uncommitted
        revision without the lost members, which makes that change a forced reconfiguration.
        """
        return self.members(self._acceptor_store.state.document).base

    @property
    def alarm(self) -> Alarm | None:
        """The reason why this node does not run the committed revision, if any."""
        return self._applier.alarm

    @property
    def is_removed(self) -> bool:
        """Whether the latest revision has removed this node; `alarm` says so a little later."""
        return self._applier.removed

    @property
    def problem(self) -> str:
        """The text of `alarm`, or else of a refusal by a peer; empty if there is neither."""
        return str(self.alarm or self._membership.refusals.alarm or "")

    @property
    def former(self) -> Mapping[str, Any] | None:
        """The file before the last change; None if there was none, or this node missed it."""
        former = self._acceptor_store.state.former
        revision = self.revision
        if not former or revision is None:
            return None
        file = decode(former).file
        is_previous = len(revision.files) >= 2 and revision.files[-2] == file_digest(file)
        return file if is_previous else None

    @property
    def base(self) -> Values | None:
        """The base of a reload; see `flip.cluster.consensus.base`."""
        return base_of(self._acceptor_store.state)

    @property
    def has_base(self) -> bool:
        """True if the base is known."""
        return bool(self._acceptor_store.state.base)

    @property
    def state(self) -> AcceptorState:
        """A snapshot of the node's consensus state."""
        return self._acceptor_store.state

    def accept(self, file: Values, precedence: int = 0, reloaded: bytes = b"") -> Deferred[None]:
        """Make cluster-wide settings the base; fires when that is durable or has failed.

        :param precedence: after a local reload, the `config_version` that outranks the peers'.
        :param reloaded: if no reload has loaded `file`, the settings that were last loaded.
        """
        return self._acceptor_store.write(
            base=encode(file),
            base_revision=reflected(self.state, file),
            reloaded=reloaded,
            replaced=without_file(self.state.replaced, file),
            own_file="",
            precedence=max(precedence, self.state.precedence),
        ).addErrback(log_write_failure)

    def accept_saved(self, file: Values, number: int, replaced: Marks = ()) -> Deferred[None]:
        """Make the settings of revision `number` the base; fires when that is durable.

        :param replaced: identifies the file that was overwritten.
        :raises OSError: it is not.
        """
        return self._acceptor_store.write(
            base=encode(file),
            base_revision=number,
            reloaded=b"",
            replaced=without_file(extended(self.state.replaced, replaced), file),
            own_file="",
        )

    def flush(self) -> Deferred[None]:
        """Store the state again; fires when it is durable.

        :raises OSError: it is not.
        """
        return self._acceptor_store.write()

    @property
    def without_vote(self) -> list[str]:
        """The members that have lost the storage that holds their vote."""
        revision = self.revision
        return [] if revision is None else self.acceptor_set.without_vote(revision)

    @property
    def majority_lost(self) -> bool:
        """True if a majority is permanently lost, so a change is a forced reconfiguration."""
        return self.predecessor != self._acceptor_store.state.document

    def behind(self) -> list[str]:
        """Return the peers that are not known to run the committed revision."""
        revision = self.revision
        if revision is None:
            return []
        invited = [id for id in revision.wanted if id not in self._membership.roster]
        return [*self.acceptor_set.behind(revision.wanted), *invited]

    async def confirm(self) -> Decision:
        """Make sure that this node knows the latest configuration of the cluster.

        Without a revision, that is its own file if it could be committed as the first one. The
        outcome is then DECIDED, although nothing is committed.

        :raises NoFirstRevision: there is no revision, and not all nodes run this node's file.
        :raises NoMajority: there is none, and the absent founders could commit one.
        """
        if not self.number and await self._first_revision():
            return Decision(Outcome.DECIDED)
        return await self._explained(await self._paxos.confirm())

    async def examine(self, revision: Revision) -> dict[str, ConsensusResponse]:
        """Ask every present member to check a revision against its host."""
        number = self.number + 1
        question = new_request(RequestType.EXAMINE, number, document=encode(revision))
        present = filter(self.acceptor_set.present, revision.members)
        return await self._paxos.ask_each([*present], question)

    async def change(self, amend: Amend, *, force: bool = False) -> Decision:
        """Commit the revision that `amend` derives from the committed one.

        :param amend: gets a revision and its bytes; returns None if there is nothing to change.
        :param force: do not ask the members whether they can use it. This is unrelated to a forced
            reconfiguration.
        :raises CannotAgree: with the reason.
        """
        await self.found()
        decision = None
        while decision is None:  # start again if a different revision is committed first
            predecessor = self.predecessor
            wanted = await self._acceptor_store.in_thread(partial(_amended, amend, predecessor))
            if wanted is None:
                return Decision(Outcome.DECIDED)
            check_size(encode(wanted))
            if blockers := await self._applier.blockers(wanted):
                error = LeasesPending if all(map(awaits_leases, blockers)) else CannotAgree
                raise error("\n".join(("It cannot be applied yet:", *blockers)))
            if not force and (objections := complaints(await self.examine(wanted))):
                raise CannotAgree("\n".join(("These nodes cannot apply it:", *objections)))
            decision = await self._propose(predecessor, wanted)
        return await self._explained(decision)

    async def _explained(self, decision: Decision) -> Decision:
        """Add a network hint for acceptors that are alive but did not respond."""
        silent = [id for id in decision.missing if id not in self.without_vote]
        hints = await diagnose(self._membership, self._clock, silent)
        decision.complaints = hints | {**decision.complaints}
        return decision

    async def _propose(self, predecessor: bytes, wanted: Revision) -> Decision | None:
        """Commit `wanted` as the successor of `predecessor`; None if a different one came first."""

        def successor(current: bytes) -> bytes:
            if current != predecessor:
                raise _Overtaken
            return encode(wanted)

        try:
            return await self._paxos.decide(successor)
        except _Overtaken:
            return None

    async def _first_revision(self) -> Revision | None:
        founders = self.founders.disks
        return await first_revision(
            self._paxos, self._membership, self.shared, founders, self._clock
        )

    async def found(self) -> None:
        """Commit the file that the nodes run as the first revision, unless there is one.

        :raises NoFirstRevision: none is possible, so the caller may reload its file locally.
        :raises CannotAgree: none was committed, but one may yet be, and would override a reload.
        """
        if self.number:
            return
        revision = await self._first_revision()
        if revision is None:
            return
        founders = self.founders.disks
        confirmed = self._membership.roster.confirmed
        self._initial_members = first_acceptors(revision, founders, confirmed)
        by_founders = self._initial_members.disks == founders
        # Paxos asks `members` for the acceptors, which returns `_initial_members` until a commit.
        decision = await self._paxos.decide(lambda earlier: None if earlier else encode(revision))
        if self.number:
            return
        decision = await self._explained(decision)
        if not self.number:  # a revision may have arrived during the diagnosis
            raise _founding_error(decision, by_founders=by_founders)

    def members(self, document: bytes) -> Members:
        """Return the acceptors of the revision that follows the given one; for `Paxos`."""
        return self.acceptor_set.deciding(document) if document else self._initial_members

    def _own_answer(self) -> ConsensusResponse:
        """Return what this node would answer to a poll."""
        answer = ConsensusResponse(
            incarnation=0, nonce=0, disk=self.state.disk, in_force=self.number, promised=NO_BALLOT
        )
        return self._host.annotate(answer)

    def _answer(self, sender: str, question: ConsensusRequest) -> Deferred[ConsensusResponse]:
        if question.disk:  # only the periodic exchanges of `RevisionCatchUp` have it
            # If the revision lacks this disk, `next_step` proposes to record it.
            self.acceptor_set.disks[sender] = question.disk
            self._met(sender)
        return Deferred.fromCoroutine(self._paxos.answer(sender, question))

    def _met(self, peer: str) -> None:
        """Schedule a re-announcement when a lost node returns, which ends a split brain.

        That node may release its resources before any of its claims arrive here.
        """
        revision = self.revision
        lost = {} if revision is None else revision.lost
        self._returned.intersection_update(lost)
        if peer in lost and peer not in self._returned:
            self._returned.add(peer)
            self._clock.callLater(RELEASE_TIME, self._reannounce)

    def _reannounce(self) -> None:
        if self._loop.running:
            self._host.reannounce()

    async def objections(self, document: bytes) -> tuple[str, ...]:
        """Return the reasons why this host cannot use a revision; for `Paxos`."""
        return await self._host.examine(decode(document))

    async def annotate(
        self, question: ConsensusRequest, answer: ConsensusResponse
    ) -> ConsensusResponse:
        """Add facts about this node to its response to TELL or EXAMINE; for `Paxos`."""
        is_usable = not any(map(prevents_serving, objections_in(answer)))
        if question.matter is RequestType.EXAMINE and is_usable:
            try:
                revision = decode(question.document)
                unservable, forecast, objections = await self._host.foresee(revision)
            except ConfigError as error:
                answer = with_objections(answer, error.lines)
            else:
                answer = with_objections(answer, objections)
                answer = replace(answer, unservable=unservable, forecast=forecast)
        if question.systems:
            answer = replace(answer, activity=await self._host.activity(question.systems))
        return self._host.annotate(replace(answer, founded=bool(self.founders.disks)))

    def _heard(self, change: Change) -> None:
        """Fetch a later revision if a peer's record shows one."""
        if self._loop.running:
            self.founders.heard(change.member)
        peer_number = active_revision(change.record) or 0
        if peer_number > self.number and not self._fetching:
            self._fetching = True
            self._clock.callLater(self._rng.uniform(0, FETCH_DELAY), self._fetch, change.member)

    def _fetch(self, member: str) -> None:
        def ended(_: object) -> None:
            self._fetching = False

        fetching = Deferred.fromCoroutine(self._paxos.fetch(member))
        self.transfers.watch(member, fetching)
        fetching.addErrback(ignore_no_response).addBoth(ended)

    def learnt(self, number: int, document: bytes) -> None:
        """Start applying a newly committed revision, and report a divergence; for `Paxos`."""
        replaced = self._document
        self._document = document
        if has_diverged(replaced, document):
            self.discarded = describe_divergence(replaced, document)
            self._warn("diverged", self.discarded)
        self.acceptor_set.disks.clear()  # a node without a vote in this revision asks again
        self._applier.catch_up()
        if decode(document).fenced:  # resources are unserved, so do not wait for the next tick
            self._clock.callLater(BARRIER_PAUSE, self._advance)

    def _tick(self) -> None:
        self._applier.catch_up()
        self.transfers.prune()
        self._catch_up.tick(self.revision)
        self.founders.tick()
        if self.founders.has_outdated and self._membership.ready and not self._stepping:
            self._begin(self._protect_file())
        self._complete_stalled_round()
        self._advance()

    def _complete_stalled_round(self) -> None:
        """Complete a proposal that this node has accepted, if a tick has brought no decision.

        It may be chosen, and the only node that knows this may be dead.
        """
        before = self._open_ballot
        self._open_ballot = self._acceptor_store.state.accepted
        if before is not None and before == self._open_ballot and self._may_step():
            self._begin(self._paxos.decide(lambda _: None))

    async def _protect_file(self) -> None:
        """Commit a file that the nodes were restarted with, so that it outranks an absent one's."""
        with suppress(CannotAgree):  # the next tick tries again
            await self.found()

    def _may_step(self) -> bool:
        revision = self.revision
        ready = self._loop.running and self._membership.ready and not self._stepping
        return ready and revision is not None and self._me in revision.members

    def _advance(self) -> None:
        """Take the next step towards the desired configuration, if there is one."""
        if not self._may_step():
            return
        predecessor = self.predecessor
        step = next_step(decode(predecessor), predecessor, self.acceptor_set)
        if step is not None or decode(predecessor).fences:
            self._begin(self._step_or_lift(predecessor, step))

    async def _step_or_lift(self, predecessor: bytes, step: Step | None) -> None:
        """Take a step. One that has to wait must not keep a barrier from being lifted."""
        if step is not None:
            await self._decide(predecessor, step)
        if self.predecessor == predecessor and decode(predecessor).fences:
            await self._lift_barriers(predecessor)

    async def _lift_barriers(self, predecessor: bytes) -> None:
        """Commit a revision without the barriers whose old leases have ended or been released."""
        revision = decode(predecessor)
        lifted = await self._barriers.ended(self._barriers.expired(revision), revision)
        if self.acceptor_set.coordinator(revision) == self._me:
            # Any member lifts an ended barrier, but only one polls the owners for an early release.
            lifted = lifted or await self._await_release(revision, predecessor)
        if lifted:
            await self._decide(predecessor, partial(without_fences, revision, predecessor, lifted))

    async def _await_release(self, revision: Revision, predecessor: bytes) -> list[Barrier]:
        """Poll the owners until they have released what some barriers await; return those."""
        blocks_data_points = bool(revision.fenced)  # then resources are unserved meanwhile
        polls = BARRIER_POLLS if blocks_data_points else 1
        for _ in range(polls):
            if released := await self._barriers.released(revision):
                return released
            if not self._loop.running or predecessor != self.predecessor:
                break
            await deferLater(self._clock, BARRIER_PAUSE)
        return []

    def _begin(self, step: Coroutine[Any, Any, object]) -> None:
        """Run a step in the background; no other one starts until it has ended."""
        self._stepping = True

        def ended(_: object) -> None:
            self._stepping = False

        deciding = Deferred.fromCoroutine(step)
        deciding.addErrback(lambda failure: _log.failure("reconfiguration step failed", failure))
        deciding.addBoth(ended)

    async def _decide(self, predecessor: bytes, step: Step) -> None:
        """Propose a step, unless it has to wait; a later tick then finds it again."""
        wanted = await self._acceptor_store.in_thread(step)
        if not await self._applier.blockers(wanted):
            await self._propose(predecessor, wanted)


class _EncodedRevisions:
    """The `RevisionFormat` of `flip.cluster.consensus.revision`."""

    def number(self, document: bytes) -> int:
        return decode(document).number

    def follows(self, later: bytes, earlier: bytes) -> bool:
        return digest(earlier) in decode(later).earlier

    def same_file(self, before: bytes, after: bytes) -> bool:
        return bool(before) and decode(before).file == decode(after).file

    base = staticmethod(carried_over)


class _Overtaken(Exception):
    """A different revision was committed first."""


def _founding_error(decision: Decision, *, by_founders: bool) -> CannotAgree:
    """Return the error for a first revision that was proposed, but not committed.

    :param by_founders: a majority of the founders is enough, so others can still commit it.
    """
    reasons = [f"{id}: {decision.complaints.get(id, 'no response')}" for id in decision.missing]
    may_be_committed = by_founders or decision.outcome is not Outcome.UNCHANGED
    error = CannotAgree if may_be_committed else NoFirstRevision
    return error("; ".join(reasons) or "A concurrent change is in progress; try again.")


def _amended(amend: Amend, predecessor: bytes) -> Revision | None:
    return amend(decode(predecessor), predecessor)


def complaints(answers: Mapping[str, ConsensusResponse]) -> list[str]:
    """Return the objections in some responses, each prefixed with its node's ID."""
    return [reason for id, answer in answers.items() for reason in objections_in(answer, f"{id}: ")]
