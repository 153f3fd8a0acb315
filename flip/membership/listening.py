"""Where a node listens: one port, by UDP for gossip and by TCP for whole states."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import gatherResults, maybeDeferred
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import DatagramProtocol, Factory

from flip.config import Config
from flip.errors import CannotListen
from flip.membership.port import listen_tcp, listen_udp


class NodeSockets:
    """The sockets of one node, while it runs."""

    def __init__(self, reactor: Any, gossip: DatagramProtocol, states: Factory) -> None:
        self._reactor = reactor
        self._gossip = gossip
        self._states = states
        self._ports: list[Any] = []

    def listen(self, config: Config) -> None:
        """Open them.

        :raises CannotListen: the address is not this host's, or the port is taken.
        """
        address, port = _place(config)
        try:
            self._ports.append(listen_udp(self._reactor, port, self._gossip, address))
            self._ports.append(listen_tcp(self._reactor, port, self._states, address))
        except CannotListenError as error:
            while self._ports:
                self._ports.pop().stopListening()
            raise CannotListen(
                f"({address} port {port}: {error.socketError}) Is servers.{config.id}.ip an address"
                " of this host and the port free? With NAT or containers set bind."
            ) from error

    async def move(self, before: Config, after: Config) -> None:
        """Listen where another configuration says, if that is elsewhere.

        :raises CannotListen: it cannot be bound; then they are where they were.
        """
        if _place(before) == _place(after):
            return
        await self.close()  # of one port "any address" stands in the way of each
        try:
            self.listen(after)
        except CannotListen:
            self.listen(before)
            raise

    async def close(self) -> None:
        """Hear nothing any more."""
        ports, self._ports = self._ports, []
        await gatherResults([maybeDeferred(port.stopListening) for port in ports])


def _place(config: Config) -> tuple[str, int]:
    return config.bind or config.me.ip, config.me.port
