"""A node's listening sockets: one port, with UDP for gossip and TCP for state exchanges."""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import gatherResults, maybeDeferred
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import DatagramProtocol, Factory

from flip.config import Config
from flip.errors import CannotListen
from flip.membership.port import listen_tcp, listen_udp


class NodeSockets:
    """The UDP and TCP sockets of a running node."""

    def __init__(self, reactor: Any, gossip: DatagramProtocol, states: Factory) -> None:
        self._reactor = reactor
        self._gossip = gossip
        self._states = states
        self._ports: list[Any] = []

    def listen(self, config: Config) -> None:
        """Open both sockets.

        :raises CannotListen: the address is not local to this host, or the port is in use.
        """
        address, port = _bind_address(config)
        try:
            self._ports.append(listen_udp(self._reactor, port, self._gossip, address))
            self._ports.append(listen_tcp(self._reactor, port, self._states, address))
        except CannotListenError as error:
            while self._ports:
                self._ports.pop().stopListening()
            raise CannotListen(
                f"({address} port {port}: {error.socketError}) Check that servers.{config.id}.ip is"
                " an address of this host and that the port is free. Behind NAT or in a container,"
                " set bind."
            ) from error

    async def move(self, before: Config, after: Config) -> None:
        """Rebind the sockets if the new configuration has a different address or port.

        :raises CannotListen: the new address cannot be bound; the previous one is restored.
        """
        if _bind_address(before) == _bind_address(after):
            return
        await self.close()  # a wildcard address conflicts with any other on the same port
        try:
            self.listen(after)
        except CannotListen:
            self.listen(before)
            raise

    async def close(self) -> None:
        """Close both sockets."""
        ports, self._ports = self._ports, []
        await gatherResults([maybeDeferred(port.stopListening) for port in ports])


def _bind_address(config: Config) -> tuple[str, int]:
    return config.bind or config.me.ip, config.me.port
