"""The Paxos proposer: commits the next revision, after completing any that may be chosen.

A round has two phases. PREPARE collects promises to reject lower ballots; if an acceptor has
already accepted a value, the round must propose that one. ACCEPT then asks for the votes. Once a
quorum has accepted the value, it is chosen, even if no node knows that yet.
"""

from __future__ import annotations

import enum
import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.base.durations import backoff
from flip.base.log import Logger
from flip.cluster.consensus.acceptor import Acceptor, RevisionFormat, new_request
from flip.cluster.consensus.acceptor_store import NO_BALLOT, AcceptorStore
from flip.cluster.wire.messages import Ballot, ConsensusRequest, ConsensusResponse, RequestType
from flip.errors import FlipError

LIMIT = 15.0  # seconds after which no further round starts
PAUSE = 0.05  # seconds; the backoff between rounds doubles from here
LONGEST_PAUSE = 2.0

Ask = Callable[[str, ConsensusRequest], Deferred[ConsensusResponse]]
Answers = Mapping[str, ConsensusResponse]

_log = Logger()


class Outcome(enum.Enum):
    """The outcome of a proposal."""

    DECIDED = "decided"  # it was committed, or there was nothing to change
    UNCHANGED = "unchanged"  # it was not committed, and will not be
    UNKNOWN = "unknown"  # it may still be committed


class Members(NamedTuple):
    """The acceptors of a revision.

    :ivar disks: by node ID, the identity of the storage that holds the vote.
    :ivar needed: the size of a quorum.
    :ivar base: the revision to change. That is the committed one or, if a majority is permanently
        lost, an uncommitted one without the lost members (a forced reconfiguration).
    """

    disks: Mapping[str, str]
    needed: int
    base: bytes


@dataclass
class Decision:
    """The outcome of a proposal, and the reason.

    :ivar missing: the acceptors that did not vote.
    :ivar complaints: by node ID, why a missing acceptor could not vote, if that is known.
    """

    outcome: Outcome
    missing: tuple[str, ...] = ()
    complaints: Mapping[str, str] = field(default_factory=dict)


class _Proposed(NamedTuple):
    """A revision that this node has proposed, and that may have been chosen."""

    number: int
    document: bytes


class Proposer:
    """Runs Paxos rounds.

    :param boot: the ID of this run, which keeps its ballots distinct from those of earlier runs.
    :param ask: sends a request to any acceptor, including the local one.
    :param members: returns the acceptors of the revision that follows the given one.
    """

    def __init__(
        self,
        me: str,
        boot: int,
        clock: IReactorTime,
        rng: random.Random,
        acceptor_store: AcceptorStore,
        *,
        acceptor: Acceptor,
        ask: Ask,
        members: Callable[[bytes], Members],
        revisions: RevisionFormat,
    ) -> None:
        self._me = me
        self._boot = boot
        self._clock = clock
        self._rng = rng
        self._acceptor_store = acceptor_store
        self._acceptor = acceptor
        self._ask = ask
        self._members = members
        self._revisions = revisions
        self._errors: dict[str, str] = {}  # the last error that each acceptor reported
        self._highest = 0  # the highest ballot number seen

    async def confirm(self) -> Decision:
        """Make sure, with a quorum, that this node knows the latest committed revision."""
        state = self._acceptor_store.state
        members = self._members(state.document)
        # A PREPARE with `NO_BALLOT` is a read. An acceptor echoes it only if it has no promise
        # for the next revision, so a quorum of echoes shows that nothing later is chosen.
        answers = await self._broadcast(members, RequestType.PREPARE, NO_BALLOT, b"")
        if (
            _is_quorum(answers, NO_BALLOT, members)
            and self._acceptor_store.state.number == state.number
        ):
            return Decision(Outcome.DECIDED)
        return await self.decide(lambda _: None)  # only completes what may have been chosen

    async def decide(self, amend: Callable[[bytes], bytes | None]) -> Decision:
        """Commit the revision that `amend` derives from the committed one.

        Rounds repeat for `LIMIT` seconds. Success is tested at the top of the loop, because
        a different proposer may also have completed this node's value. Conversely, a round may
        have to complete a different proposer's value; the next one then amends that revision.

        :param amend: returns None if there is nothing to change. It may be called again with a
            later revision. Its exceptions propagate.
        """
        decision = Decision(Outcome.UNCHANGED)
        proposed: _Proposed | None = None
        began = self._clock.seconds()
        attempt = 0
        while True:
            state = self._acceptor_store.state
            if proposed is not None and state.number >= proposed.number:
                if self._includes(state.document, proposed.document):
                    return Decision(Outcome.DECIDED)
                decision = Decision(Outcome.UNCHANGED)  # a different revision was chosen
                proposed = None
            if self._clock.seconds() - began >= LIMIT:
                return decision
            attempt += 1
            members = self._members(state.document)
            ballot = self._next_ballot()
            promises = await self._broadcast(members, RequestType.PREPARE, ballot, b"")
            self._note_missing(decision, members, promises)
            if _is_quorum(promises, ballot, members) and self._is_at(state.document):
                value = _highest_accepted(promises)
                if value is None:
                    value = amend(members.base)
                    if value is None:
                        return Decision(Outcome.DECIDED)
                    decision.outcome = Outcome.UNKNOWN
                    proposed = _Proposed(state.number + 1, value)
                answers = await self._broadcast(members, RequestType.ACCEPT, ballot, value)
                self._note_missing(decision, members, answers)
                if _is_quorum(answers, ballot, members) and self._is_at(state.document):
                    self._acceptor.adopt(self._revisions.number(value), value)
            if self._is_at(state.document):
                await deferLater(self._clock, self._pause(attempt))

    def _includes(self, committed: bytes, document: bytes) -> bool:
        """Return whether a revision is the committed one, or one of its ancestors."""
        return committed == document or self._revisions.follows(committed, document)

    def _is_at(self, document: bytes) -> bool:
        """Return whether `document` is still the committed revision."""
        return self._acceptor_store.state.document == document

    def _note_missing(self, decision: Decision, members: Members, answers: Answers) -> None:
        decision.missing = tuple(id for id in members.disks if id not in answers)
        errors = self._errors
        decision.complaints = {id: errors[id] for id in decision.missing if id in errors}

    def _broadcast(
        self, members: Members, matter: RequestType, ballot: Ballot, document: bytes
    ) -> Deferred[dict[str, ConsensusResponse]]:
        """Ask all acceptors; fire with the valid responses once a quorum agrees or all end.

        A response with a later committed revision makes this node adopt it, so callers must check
        `_is_at` afterwards. Late responses are still added to the result. `members` must not be
        empty, or this never fires.
        """
        number = self._acceptor_store.state.number + 1
        answers = dict[str, ConsensusResponse]()
        question = new_request(matter, number, ballot=ballot, document=document)
        waiting = {*members.disks}
        done = Deferred[dict[str, ConsensusResponse]]()

        def heard(answer: ConsensusResponse, id: str) -> None:
            self._highest = max(self._highest, answer.promised.number)
            self._acceptor.learn(answer)
            self._errors.pop(id, None)
            if answer.complaints:
                self._errors[id] = answer.complaints[0]
                return
            has_vote = answer.disk == members.disks[id]  # new storage has forgotten its promises
            at_same_revision = answer.in_force == number - 1
            if has_vote and at_same_revision:
                answers[id] = answer

        def ended(_: object, id: str) -> None:
            waiting.discard(id)
            if not done.called and (not waiting or _is_quorum(answers, ballot, members)):
                done.callback(answers)

        for id in members.disks:
            asked = self._ask(id, question)
            asked.addCallback(heard, id).addErrback(ignore_no_response).addBoth(ended, id)
        return done

    def _next_ballot(self) -> Ballot:
        self._highest = max(self._highest, self._acceptor_store.state.promised.number) + 1
        return Ballot(self._highest, self._boot, self._me)

    def _pause(self, attempt: int) -> float:
        """Return a random pause, so that competing proposers stop outbidding each other."""
        return self._rng.uniform(0.1, 1.0) * backoff(attempt, PAUSE, LONGEST_PAUSE)


def _is_quorum(answers: Answers, ballot: Ballot, members: Members) -> bool:
    return sum(answer.promised == ballot for answer in answers.values()) >= members.needed


def _highest_accepted(answers: Answers) -> bytes | None:
    """Return the value accepted with the highest ballot, if any; it may already be chosen."""
    accepted = [
        (answer.accepted, answer.document) for answer in answers.values() if answer.accepted
    ]
    if not accepted:
        return None
    _, document = max(accepted)
    return document


def ignore_no_response(failure: Failure) -> None:
    """Ignore a peer that does not respond; log any other failure as a bug."""
    if not failure.check(FlipError, OSError, ConnectError):
        _log.failure("unexpected error in a consensus request", failure)
