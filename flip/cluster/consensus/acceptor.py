"""The Paxos acceptor and learner: one decree per revision number.

A promise and an accepted proposal are durable before they are acknowledged.
`docs/internals/consensus.md` lists the fault that each rule prevents.

    request   its `number`                      its `document`
    TELL      the sender's committed revision   that revision; empty if there is none
    TELL      the revision that it wants        empty
    PREPARE   the revision to be decided        empty
    ACCEPT    the revision to be decided        the proposal

A response has the acceptor's committed number as `in_force`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.cluster.consensus.acceptor_store import NO_BALLOT, AcceptorState, AcceptorStore
from flip.cluster.consensus.objections import with_objections
from flip.cluster.consensus.revision import digest
from flip.cluster.wire.messages import Ballot, ConsensusRequest, ConsensusResponse, RequestType

_log = Logger()


def new_request(
    matter: RequestType,
    number: int,
    *,
    ballot: Ballot = NO_BALLOT,
    document: bytes = b"",
    disk: str = "",
) -> ConsensusRequest:
    """Build a request. The transport fills in its incarnation and nonce when it sends it."""
    return ConsensusRequest(
        incarnation=0,
        nonce=0,
        matter=matter,
        number=number,
        ballot=ballot,
        document=document,
        disk=disk,
    )


class RevisionFormat(Protocol):
    """What Paxos has to know about the encoded revisions, which are otherwise opaque to it."""

    def number(self, document: bytes, /) -> int:
        """Return the number of a revision."""

    def follows(self, later: bytes, earlier: bytes, /) -> bool:
        """Return whether the first of two revisions descends from the second."""

    def same_file(self, before: bytes, after: bytes, /) -> bool:
        """Return whether two revisions have the same file; `before` is empty if there is none."""

    def base(self, state: AcceptorState, document: bytes, /) -> bytes:
        """Return the `AcceptorState.base` to store together with a new revision."""


class Acceptor:
    """Votes on proposals, and stores the committed revision.

    :param learnt: called with the number and bytes of each newly committed revision.
    """

    def __init__(
        self,
        acceptor_store: AcceptorStore,
        *,
        revisions: RevisionFormat,
        learnt: Callable[[int, bytes], None],
    ) -> None:
        self._acceptor_store = acceptor_store
        self._revisions = revisions
        self._learnt = learnt

    def exchange_revision(self, question: ConsensusRequest) -> ConsensusResponse:
        """Answer `RequestType.TELL`: adopt the sender's revision, or return a later one.

        Two different revisions share a number only after a forced reconfiguration on both sides of
        a partition. The greater digest then wins on every node: the loser adopts it when the
        winner sends its own TELL, which it does to every peer that it sees has diverged.
        """
        state = self._acceptor_store.state
        number = question.number
        document = question.document
        diverged = bool(document) and number == state.number and document != state.document
        is_later = number > state.number
        wins_tie = diverged and digest(document) > digest(state.document)
        if document and (is_later or wins_tie):
            self.adopt(number, document)
        return self._committed(question)

    async def vote(self, question: ConsensusRequest) -> ConsensusResponse:
        """Answer `RequestType.PREPARE` or `RequestType.ACCEPT`.

        A response is a vote in favour only if its `promised` is the request's ballot.

        :raises OSError: the vote cannot be made durable.
        """
        state = self._acceptor_store.state
        ballot = question.ballot
        if question.number != state.number + 1:
            return self._committed(question)
        if ballot < state.promised:
            return self.reply(question, promised=state.promised)
        if question.matter is RequestType.ACCEPT:
            await self._acceptor_store.write(
                promised=ballot, accepted=ballot, proposal=question.document
            )
            return self.reply(question, promised=ballot)
        if ballot != NO_BALLOT:  # NO_BALLOT is a read, which promises nothing
            await self._acceptor_store.write(promised=ballot)
        if self._acceptor_store.state.number != state.number:  # committed during the write
            return self.reply(question, document=self._acceptor_store.state.document)
        # `state` is from the moment of the promise, which must report what was accepted by then.
        return self.reply(
            question, promised=ballot, accepted=state.accepted, document=state.proposal
        )

    def _committed(self, question: ConsensusRequest) -> ConsensusResponse:
        """Reply with the committed revision if the request shows that the sender lacks it.

        An ACCEPT for the committed number gets none; its sender learns it from its next PREPARE.
        """
        state = self._acceptor_store.state
        # A request without a document asks for its number, so the sender has the one before.
        senders_number = question.number if question.document else question.number - 1
        behind = senders_number < state.number
        return self.reply(question, document=state.document if behind else b"")

    def reply(
        self,
        question: ConsensusRequest,
        *,
        promised: Ballot = NO_BALLOT,
        accepted: Ballot | None = None,
        document: bytes = b"",
        complaints: tuple[str, ...] = (),
    ) -> ConsensusResponse:
        """Build a response from this acceptor's current state."""
        state = self._acceptor_store.state
        answer = ConsensusResponse(
            incarnation=0,  # the transport fills it in
            nonce=question.nonce,
            disk=state.disk,
            in_force=state.number,
            promised=promised,
            accepted=accepted,
            document=document,
        )
        return with_objections(answer, complaints)

    def learn(self, answer: ConsensusResponse) -> None:
        """Adopt a peer's committed revision if it is later than this node's."""
        if answer.in_force > self._acceptor_store.state.number and answer.document:
            self.adopt(answer.in_force, answer.document)

    def adopt(self, number: int, document: bytes) -> None:
        """Store a committed revision, and reset the acceptor state for the next one."""
        state = self._acceptor_store.state
        same_file = self._revisions.same_file(state.document, document)
        # The founders matter only before the first revision. Keep this node's entry, if it has one,
        # as proof that its storage dates from then.
        own_entry = {id: disk for id, disk in state.founders.items() if disk == state.disk}
        written = self._acceptor_store.write(
            number=number,
            document=document,
            former=state.former if same_file else state.document,  # for `flip revert`
            promised=NO_BALLOT,
            accepted=None,
            proposal=b"",
            base=self._revisions.base(state, document),  # what a reload compares the file with
            founders=own_entry,
        )
        # If the write fails, a restarted node fetches the revision again.
        written.addErrback(log_write_failure)
        self._acceptor_store.keep(number, document)  # adds it to the history of revisions
        self._learnt(number, document)


def log_write_failure(failure: Failure) -> None:
    """Log a failed write of the acceptor state; an error other than `OSError` is a bug."""
    if failure.check(OSError):
        error = failure.value
        _log.warn("cannot write the consensus state ({error}); continuing", error=error)
    else:
        _log.failure("unexpected error while writing the consensus state", failure)
