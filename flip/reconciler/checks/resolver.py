"""Name resolution for health checks, in dedicated daemon threads.

A lookup takes half a minute to fail when the DNS servers do not respond. In the reactor's pool of
ten threads, a check that runs every second would block other work (such as writing a lease voter's
grants to disk) and delay process exit, which waits for the pool.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.interfaces import (
    IAddress,
    IHostnameResolver,
    IHostResolution,
    IResolutionReceiver,
)
from zope.interface import implementer

from flip.base.observers import call_each
from flip.process.reexec import start_daemon_thread

_KINDS = {socket.AF_INET: IPv4Address, socket.AF_INET6: IPv6Address}

Found = Sequence[tuple[Any, ...]]  # the result of getaddrinfo


@implementer(IHostResolution)
class _Lookup:
    """The handle for one lookup that is passed to its receiver."""

    def __init__(self, name: str) -> None:
        self.name = name

    def cancel(self) -> None:
        """Do nothing: getaddrinfo cannot be interrupted, and the caller ignores a late result."""


@implementer(IHostnameResolver)
class ThreadedResolver:
    """A getaddrinfo resolver that shares one lookup among concurrent requests for a name.

    :param reactor: provides IReactorFromThreads.
    """

    def __init__(
        self, reactor: Any, getaddrinfo: Callable[..., Found] = socket.getaddrinfo
    ) -> None:
        self._reactor = reactor
        self._getaddrinfo = getaddrinfo
        self._waiting: dict[str, list[Callable[[Found], None]]] = {}

    def resolveHostName(
        self,
        resolutionReceiver: IResolutionReceiver,
        hostName: str,
        portNumber: int = 0,
        addressTypes: Sequence[type[IAddress]] | None = None,
        transportSemantics: str = "TCP",
    ) -> IHostResolution:
        """Resolve a name as in `IHostnameResolver`; an unknown name yields no addresses."""

        def deliver(results: Found) -> None:
            for family, *_, socket_address in results:
                host, _, *ipv6_fields = socket_address
                kind = _KINDS.get(family)
                if kind is not None and (addressTypes is None or kind in addressTypes):
                    resolutionReceiver.addressResolved(
                        kind(transportSemantics, host, portNumber, *ipv6_fields)
                    )
            resolutionReceiver.resolutionComplete()

        lookup = _Lookup(hostName)
        resolutionReceiver.resolutionBegan(lookup)
        waiting = self._waiting.setdefault(hostName, [])
        waiting.append(deliver)
        if len(waiting) == 1:  # no lookup of this name is running yet
            try:
                start_daemon_thread(partial(self._look_up, hostName), "resolver")
            except RuntimeError:  # the thread limit was reached
                self._end(hostName, ())
        return lookup

    def _look_up(self, name: str) -> None:
        results: Found = ()
        with suppress(OSError, UnicodeError):  # unknown or invalid name
            results = self._getaddrinfo(name, 0, type=socket.SOCK_STREAM)  # for any port
        self._reactor.callFromThread(self._end, name, results)

    def _end(self, name: str, results: Found) -> None:
        call_each(self._waiting.pop(name), results)
