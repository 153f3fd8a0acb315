"""Shortens the header lines of an HTTP response before Twisted's client parses them.

That client drops the connection at a line of 16 KiB, as if the server had closed it. A healthy
service can send one, such as a cookie or a security policy, and no check reads it.
"""

from __future__ import annotations

from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IProtocol, IProtocolFactory, IStreamClientEndpoint
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from zope.interface import implementer

LONGEST_LINE = 8192  # bytes that are passed on


class _ShortHeaders(ProtocolWrapper):
    """Passes on the start of each line until the first empty one, and everything after that."""

    _line = b""
    _in_headers = True

    def dataReceived(self, data: bytes) -> None:
        lines = []
        while data and self._in_headers:
            part, newline, data = data.partition(b"\n")
            self._line = (self._line + part)[:LONGEST_LINE]
            if newline:
                lines.append(self._line + newline)
                self._in_headers = self._line not in (b"", b"\r")
                self._line = b""
        super().dataReceived(b"".join(lines) + data)


@implementer(IStreamClientEndpoint)
class ShortHeadersEndpoint:
    """An endpoint for one HTTP request, whose response has no long header lines."""

    def __init__(self, target: IStreamClientEndpoint) -> None:
        self._target = target

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect; the result is the factory's own protocol."""
        factory: Any = WrappingFactory(protocolFactory)
        factory.protocol = _ShortHeaders
        factory.noisy = False
        connected: Deferred[Any] = self._target.connect(factory)
        return connected.addCallback(lambda wrapper: wrapper.wrappedProtocol)
