"""Simulated pings to witnesses, implementing `flip.cluster.membership.witness.Echo`.

A witness is an address that belongs to no machine and always replies. To make it unreachable,
partition it from one machine; to simulate its failure, partition it from all machines.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial

from flip.cluster.membership.witness import Answered
from flip.simulation.network import Network
from flip.simulation.reactor import VirtualReactor


class SimulatedEcho:
    """The pings of one process, subject to the network's loss, latency and partitions."""

    def __init__(self, reactor: VirtualReactor, network: Network, rng: random.Random) -> None:
        self._reactor = reactor
        self._network = network
        self._rng = rng
        self._answered: Answered | None = None

    def start(self, answered: Answered) -> None:
        """Start passing echo replies to `answered`."""
        self._answered = answered

    def ask(self, address: str, nonce: int) -> None:
        """Send one echo request."""
        here = self._reactor.address
        if self._answered is not None and not self._reactor.dead:
            receive_reply = partial(self._arrive, address, nonce)
            send_reply = partial(self._send, address, here, receive_reply)
            self._send(here, address, send_reply)

    def stop(self) -> None:
        """Stop listening for echo replies."""
        self._answered = None

    @property
    def trouble(self) -> str | None:
        """Always None, because the simulated network reports no errors."""
        return None

    def _send(self, source: str, target: str, arrival: Callable[[], object]) -> None:
        network = self._network
        lost = network.loss and self._rng.random() < network.loss
        if not lost and network.routes(source, target):
            network.schedule(network.latency.draw(self._rng), arrival)

    def _arrive(self, address: str, nonce: int) -> bool:
        """Deliver an echo reply to the host; return whether it was read immediately."""
        return self._reactor.receive(partial(self._handle_reply, address, nonce))

    def _handle_reply(self, address: str, nonce: int) -> None:
        if self._answered is not None:
            self._answered(address, nonce)
