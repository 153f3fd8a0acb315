"""The TCP connection of one delivery, which a server can neither flood nor keep open."""

from __future__ import annotations

import encodings.idna  # noqa: F401 - the first lookup of a name would read it from the disk
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import ConnectingCancelledError
from twisted.internet.interfaces import (
    IProtocol,
    IProtocolFactory,
    IReactorPluggableNameResolver,
    IStreamClientEndpoint,
)
from twisted.internet.protocol import connectionDone
from twisted.protocols.policies import ProtocolWrapper, WrappingFactory
from twisted.python.failure import Failure
from zope.interface import implementer

from flip.base.timers import Timers
from flip.errors import DeliveryFailed
from flip.monitoring.alerts.destinations.addresses import AddressBook, Addresses
from flip.monitoring.alerts.destinations.attempt import CANCELLED
from flip.reconciler.checks.tcp import described, endpoint, quiet

MOST_RECEIVED = 65536  # bytes, including a TLS handshake
LINGER = 2.0  # seconds in which a server can finish after it has accepted a report


@implementer(IStreamClientEndpoint)
class DeliveryConnection:
    """An endpoint for one connection, and a context manager that ends it.

    An exception aborts the connection at once. Otherwise, that happens after `LINGER`.

    :param reactor: provides IReactorTCP and IReactorTime.
    """

    def __init__(self, reactor: Any, addresses: AddressBook, host: str, port: int) -> None:
        self._reactor = reactor
        self._addresses = addresses
        self._host = host
        self._port = port
        self._address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        self._wrapper: _Limited | None = None

    def __enter__(self) -> DeliveryConnection:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        wrapper = self._wrapper
        if wrapper is None:
            return
        if kind is None:
            wrapper.timers.start(LINGER, wrapper.abort)
            return
        wrapper.abort()
        if wrapper.is_flooded:
            raise DeliveryFailed(f"the server sent more than {MOST_RECEIVED} bytes")

    def connect(self, protocolFactory: IProtocolFactory) -> Deferred[IProtocol]:
        """Connect, or fail with `DeliveryFailed`; the result is the factory's own protocol."""
        factory = quiet(WrappingFactory(protocolFactory))
        factory.protocol = lambda owner, protocol: _Limited(owner, protocol, Timers(self._reactor))
        connecting = self._addresses.addresses(self._host).addCallback(self._connect, factory)
        return connecting.addCallbacks(self._connected, self._failed)

    def _connect(self, addresses: Addresses, factory: IProtocolFactory) -> Deferred[IProtocol]:
        if len(addresses) == 1:
            return endpoint(self._reactor, addresses[0], self._port).connect(factory)
        return endpoint(_Resolved(self._reactor, addresses), "host", self._port).connect(factory)

    def _connected(self, wrapper: Any) -> Any:
        self._wrapper = wrapper
        return wrapper.wrappedProtocol

    def _failed(self, failure: Failure) -> IProtocol:
        is_cancelled = failure.check(CancelledError, ConnectingCancelledError)
        reason = CANCELLED if is_cancelled else described(failure)
        raise DeliveryFailed(f"cannot connect to {self._address}: {reason}")


@implementer(IReactorPluggableNameResolver)
class _Resolved:
    """A reactor for which every name has the given addresses, so that Twisted races them."""

    def __init__(self, reactor: Any, addresses: Addresses) -> None:
        self.nameResolver = self
        self._reactor = reactor
        self._addresses = addresses

    def __getattr__(self, name: str) -> Any:
        return getattr(self._reactor, name)

    def resolveHostName(self, receiver: Any, hostName: str, portNumber: int) -> None:
        for address in self._addresses:
            kind = IPv6Address if ":" in address else IPv4Address
            receiver.addressResolved(kind("TCP", address, portNumber))
        receiver.resolutionComplete()


class _Limited(ProtocolWrapper):
    """Passes on the first `MOST_RECEIVED` bytes, and then aborts the connection."""

    transport: Any

    def __init__(self, factory: Any, protocol: IProtocol, timers: Timers) -> None:
        super().__init__(factory, protocol)
        self.timers = timers
        self._left = MOST_RECEIVED

    @property
    def is_flooded(self) -> bool:
        return self._left < 0

    def abort(self) -> None:
        self.transport.abortConnection()

    def dataReceived(self, data: bytes) -> None:
        if self._left > 0:
            super().dataReceived(data[: self._left])
        self._left -= len(data)
        if self.is_flooded:
            self.abort()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self.timers.stop()
        super().connectionLost(reason)
