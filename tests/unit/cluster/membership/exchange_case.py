"""The base class of tests of the gossip exchange, and its fake protocol."""

import random
from typing import Any, cast

from flip.cluster.membership.datagram import GossipProtocol
from flip.cluster.membership.exchange import Exchange
from flip.cluster.membership.probe import Probe
from flip.cluster.membership.quorum import QuorumTracker
from flip.cluster.wire.messages import Update
from tests.unit.cluster.membership.samples import ClockTestCase, record, roster

TIMEOUT = 1.5


class FakeProtocol:
    """A gossip protocol that records the messages to be sent."""

    def __init__(self) -> None:
        self.answers: dict[Any, Any] = {}
        self.messages: list[tuple[Any, ...]] = []

    def ping(self, peer: str, nonce: int, response: int) -> None:
        self.messages.append(("ping", peer, nonce))

    def ack(self, peer: str, nonce: int, target: str, incarnation: int, challenge: int = 0) -> None:
        self.messages.append(("ack", peer, nonce, target, incarnation))

    def ping_req(self, peer: str, nonce: int, target: str) -> None:
        self.messages.append(("ping-req", peer, nonce, target))

    def nack(self, peer: str, nonce: int) -> None:
        self.messages.append(("nack", peer, nonce))

    def pop(self) -> tuple[Any, ...]:
        """Return the only message since the last call."""
        (message,) = self.messages
        self.messages.clear()
        return message


class ExchangeTestCase(ClockTestCase):
    """Node a among five."""

    def setUp(self) -> None:
        super().setUp()
        self.roster = roster()
        for member in self.roster:
            self.roster.merge((Update(member.id, record(member.id)),), member.id)
        self.quorum_tracker = QuorumTracker(self.roster, TIMEOUT, self.clock.seconds)
        self.sent = FakeProtocol()
        self.asked_about: list[str] = []
        self.signs: list[str] = []
        self.acked: list[str] = []
        self.keeps_up = True
        self.exchange = Exchange(
            self.clock,
            random.Random(1),
            cast(GossipProtocol, self.sent),
            self.roster,
            self.quorum_tracker,
            TIMEOUT,
            keeps_up=lambda: self.keeps_up,
            asked_about=self.asked_about.append,
            heard_from=self.signs.append,
            acked=self.acked.append,
        )
        self.addCleanup(self.exchange.stop)
        self.answered: list[Probe] = []

    def probe(self, target: str = "b") -> Probe:
        """Return a probe that only records whether it was answered."""
        probe = Probe(
            self.clock,
            target,
            5,
            TIMEOUT,
            ping=self.exchange.ping,
            ask_others=lambda probe: None,
            doubt=lambda probe: None,
        )
        self.patch(probe, "answered", lambda: self.answered.append(probe))
        return probe

    def receive(self, sender: str, message: Any) -> None:
        self.sent.answers[type(message)](sender, message)
