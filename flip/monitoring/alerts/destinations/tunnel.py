"""A connection to a server through an HTTP proxy, by the method CONNECT."""

from __future__ import annotations

import re
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IProtocol, IProtocolFactory, IStreamClientEndpoint
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.python.failure import Failure
from twisted.web.http import RESPONSES
from zope.interface import implementer

from flip.errors import DeliveryFailed

_END_OF_HEAD = re.compile(rb"\n\r?\n")
_STATUS = re.compile(rb"HTTP/1\.[01] (\d{3})\b")


@implementer(IStreamClientEndpoint)
class TunnelEndpoint:
    """An endpoint for a protocol in which the client speaks first, such as TLS.

    :param proxy: connects to the proxy. Its owner limits and ends that connection.
    :param server: the host and port to request.
    :param login: the value of the header Proxy-Authorization.
    """

    def __init__(self, proxy: IStreamClientEndpoint, server: str, login: str | None) -> None:
        self._proxy = proxy
        headers = f"Host: {server}\r\n" + (f"Proxy-Authorization: {login}\r\n" if login else "")
        self._request = f"CONNECT {server} HTTP/1.1\r\n{headers}\r\n".encode()

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect, or fail with `DeliveryFailed`; the result is the factory's own protocol."""
        tunnel = _Tunnel(self._request, protocolFactory)
        connected = self._proxy.connect(Factory.forProtocol(lambda: tunnel))
        return connected.addCallback(lambda _: tunnel.opened)


class _Tunnel(Protocol):
    """Sends the request, and gives the connection to a new protocol if the proxy agrees."""

    transport: Any

    def __init__(self, request: bytes, factory: Any) -> None:
        self.opened: Deferred[IProtocol] = Deferred()
        self._request = request
        self._factory = factory
        self._head = b""
        self._inner: Any = None

    def connectionMade(self) -> None:
        self.transport.write(self._request)

    def dataReceived(self, data: bytes) -> None:
        if self._inner is not None:
            self._inner.dataReceived(data)
            return
        self._head += data
        if self.opened.called or not _END_OF_HEAD.search(self._head):
            return
        status = _STATUS.match(self._head)
        if status is None:
            self._fail("does not speak HTTP")
        elif not status[1].startswith(b"2"):
            self._fail(f"returned {status_text(int(status[1]))}")
        else:
            self._inner = self._factory.buildProtocol(self.transport.getPeer())
            self._inner.makeConnection(self.transport)
            self.opened.callback(self._inner)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        if self._inner is not None:
            self._inner.connectionLost(reason)
        elif not self.opened.called:
            self._fail("closed the connection")

    def _fail(self, reason: str) -> None:
        self.opened.errback(DeliveryFailed(f"the proxy {reason}"))


def status_text(code: int) -> str:
    """Name an HTTP status by its standard phrase, because that of a response may echo a secret."""
    return f"status {code} {RESPONSES.get(code, b'').decode()}"
