"""One node's Paxos roles, and the dispatch of requests to them."""

from __future__ import annotations

import random
from collections.abc import Awaitable, Iterable
from typing import Any, Protocol

from msgspec.structs import replace
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IReactorTime

from flip.cluster.consensus.acceptor import Acceptor, RevisionFormat, new_request
from flip.cluster.consensus.acceptor_store import AcceptorStore
from flip.cluster.consensus.proposer import Ask, Members, Proposer, ignore_no_response
from flip.cluster.wire.messages import ConsensusRequest, ConsensusResponse, RequestType


class PaxosNode(Protocol):
    """The node on whose behalf `Paxos` proposes, votes and learns."""

    def members(self, document: bytes, /) -> Members:
        """Return the acceptors of the revision that follows the given one."""

    def learnt(self, number: int, document: bytes, /) -> None:
        """Handle a newly committed revision."""

    def objections(self, document: bytes, /) -> Awaitable[tuple[str, ...]]:
        """Return the reasons why this host cannot use a revision."""

    async def annotate(
        self, question: ConsensusRequest, answer: ConsensusResponse, /
    ) -> ConsensusResponse:
        """Add facts about this node to its response to TELL or EXAMINE."""


class Paxos:
    """Connects an `Acceptor` and a `Proposer` to the peers.

    :param ask: sends a request to a peer; fails if there is no response.
    """

    def __init__(
        self,
        me: str,
        boot: int,
        clock: IReactorTime,
        rng: random.Random,
        acceptor_store: AcceptorStore,
        *,
        ask: Ask,
        revisions: RevisionFormat,
        node: PaxosNode,
    ) -> None:
        self._me = me
        self._acceptor_store = acceptor_store
        self._ask = ask
        self._node = node
        acceptor = Acceptor(acceptor_store, revisions=revisions, learnt=node.learnt)
        proposer = Proposer(
            me,
            boot,
            clock,
            rng,
            acceptor_store,
            acceptor=acceptor,
            ask=self._ask_any,
            members=node.members,
            revisions=revisions,
        )
        self._acceptor = acceptor
        self.learn = acceptor.learn
        self.decide = proposer.decide
        self.confirm = proposer.confirm

    @property
    def committed(self) -> int:
        """The number of the committed revision; 0 before the first one."""
        return self._acceptor_store.state.number

    async def answer(self, sender: str, question: ConsensusRequest) -> ConsensusResponse:
        """Return this node's response to a request."""
        carries_revision = question.matter is RequestType.TELL and question.document
        sender_is_ahead = question.number > self.committed + 1
        if sender_is_ahead and not carries_revision:
            await Deferred.fromCoroutine(self.fetch(sender)).addErrback(ignore_no_response)
        if question.matter is RequestType.TELL:
            answer = self._acceptor.exchange_revision(question)
        elif question.matter is RequestType.EXAMINE:
            complaints = await self._node.objections(question.document)
            answer = self._acceptor.reply(question, complaints=complaints)
        else:
            try:
                return await self._acceptor.vote(question)
            except OSError as error:
                complaint = f"cannot write to its state directory ({error})"
                return self._acceptor.reply(question, complaints=(complaint,))
        return await self._node.annotate(question, answer)

    async def fetch(self, member: str) -> None:
        """Adopt a peer's committed revision if it is later than this node's."""
        self.learn(await self._ask(member, self._poll_request()))

    async def poll(
        self, ids: Iterable[str], systems: tuple[str, ...] = ()
    ) -> dict[str, ConsensusResponse]:
        """Ask nodes for their state, and for their activity in `systems`; see `ask_each`."""
        return await self.ask_each([*ids], replace(self._poll_request(), systems=systems))

    def _poll_request(self) -> ConsensusRequest:
        """Return a request for the next revision; nodes that lack it answer with their state."""
        return new_request(RequestType.TELL, self.committed + 1)

    async def ask_each(
        self, ids: list[str], question: ConsensusRequest
    ) -> dict[str, ConsensusResponse]:
        """Send a request to several nodes, and return the responses by node ID.

        Silent nodes are left out. A later revision in any response is adopted first.
        """
        answers: dict[str, ConsensusResponse] = {}

        def ask(id: str) -> Deferred[Any]:
            def note(answer: ConsensusResponse) -> None:
                answers[id] = answer

            return self._ask_any(id, question).addCallbacks(note, ignore_no_response)

        await gatherResults([ask(id) for id in ids])
        for answer in answers.values():
            self.learn(answer)
        return {id: answers[id] for id in ids if id in answers}

    def _ask_any(self, id: str, question: ConsensusRequest) -> Deferred[ConsensusResponse]:
        if id == self._me:
            return Deferred.fromCoroutine(self.answer(self._me, question))
        return self._ask(id, question)
