"""An in-memory HTTP client."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from twisted.internet.address import IPv4Address
from twisted.internet.error import ConnectionAborted
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure

from flip.control.web.connection import Connection

GET = b"GET %s HTTP/1.1\r\nHost: localhost:2280\r\n\r\n"


class ParsedResponse(NamedTuple):
    """A parsed HTTP response."""

    code: int
    headers: dict[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Client(StringTransport):
    """The client side of one connection to a site."""

    def __init__(self, site: Any, host: str = "127.0.0.1") -> None:
        super().__init__(peerAddress=IPv4Address("TCP", host, 40000), lenient=True)
        self.connection: Connection = site.buildProtocol(self.getPeer())
        self.connection.makeConnection(self)

    @property
    def ended(self) -> bool:
        """Whether the server has closed the connection."""
        return self.disconnecting

    def abortConnection(self) -> None:
        if not self.disconnected:
            super().abortConnection()
            self.connection.connectionLost(Failure(ConnectionAborted()))

    def send(self, data: bytes) -> None:
        self.connection.dataReceived(data)

    def answer(self) -> ParsedResponse:
        """Parse everything that was received so far."""
        head, _, body = self.value().partition(b"\r\n\r\n")
        first, *lines = head.decode().split("\r\n")
        headers = dict(line.split(": ", 1) for line in lines)
        return ParsedResponse(int(first.split()[1]), headers, body)


def get(
    site: Any, path: str, *, method: str = "GET", host: str | None = "localhost"
) -> ParsedResponse:
    """Send one request and return the response."""
    client = Client(site)
    named = "" if host is None else f"Host: {host}\r\n"
    client.send(f"{method} {path} HTTP/1.1\r\n{named}\r\n".encode())
    return client.answer()
