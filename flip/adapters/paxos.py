"""The released constructors of the Paxos roles, which took one function for each need.

A function that takes `self` runs as a method of a current class; see `flip.adapters`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from types import SimpleNamespace
from typing import Any

from flip.consensus.acceptor import Acceptor
from flip.consensus.paxos import Paxos
from flip.consensus.proposer import Proposer
from flip.wire.messages import ConsensusRequest, ConsensusResponse

Annotate = Callable[[ConsensusRequest, ConsensusResponse], Awaitable[ConsensusResponse]]


def acceptor(self: Acceptor, acceptor_store: Any, learnt: Any, step: Any, base: Any) -> None:
    """Initialize an `Acceptor`."""
    revisions = SimpleNamespace(same_file=step, base=base)
    Acceptor.__init__(self, acceptor_store, revisions=revisions, learnt=learnt)


def proposer(
    self: Proposer,
    me: str,
    boot: int,
    clock: Any,
    rng: Any,
    acceptor_store: Any,
    acceptor: Acceptor,
    ask: Any,
    members: Any,
    number: Any,
    follows: Any,
) -> None:
    """Initialize a `Proposer`."""
    revisions = SimpleNamespace(number=number, follows=follows)
    Proposer.__init__(
        self,
        me,
        boot,
        clock,
        rng,
        acceptor_store,
        acceptor=acceptor,
        ask=ask,
        members=members,
        revisions=revisions,
    )


def paxos(
    self: Paxos,
    me: str,
    boot: int,
    clock: Any,
    rng: Any,
    acceptor_store: Any,
    ask: Any,
    members: Any,
    number: Any,
    follows: Any,
    learnt: Any,
    examine: Any,
    step: Any = lambda before, now: False,
    annotate: Annotate | None = None,
    base: Any = lambda state, document: state.base,
) -> None:
    """Initialize a `Paxos`."""
    revisions = SimpleNamespace(number=number, follows=follows, same_file=step, base=base)
    node = SimpleNamespace(
        members=members, learnt=learnt, objections=examine, annotate=annotate or _unchanged
    )
    Paxos.__init__(
        self, me, boot, clock, rng, acceptor_store, ask=ask, revisions=revisions, node=node
    )


async def _unchanged(question: ConsensusRequest, answer: ConsensusResponse) -> ConsensusResponse:
    return answer
