"""Looks up the names of health checks, in threads that nobody waits for.

A resolver whose servers are silent needs half a minute to say so. In the reactor's own threads, of
which there are ten, a check that asks every second would hold up what else is done there (a voter's
grants on their way to the disk), and the end of the process, which waits for all of them.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from threading import Thread
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.interfaces import (
    IAddress,
    IHostnameResolver,
    IHostResolution,
    IResolutionReceiver,
)
from zope.interface import implementer

_KINDS = {socket.AF_INET: IPv4Address, socket.AF_INET6: IPv6Address}

Found = Sequence[tuple[Any, ...]]  # as getaddrinfo answers


@implementer(IHostResolution)
class _Lookup:
    """One lookup, as its receiver knows it."""

    def __init__(self, name: str) -> None:
        self.name = name

    def cancel(self) -> None:
        """It cannot be ended; who does not wait any more heeds no answer."""


@implementer(IHostnameResolver)
class ThreadedResolver:
    """Asks the system, as Twisted's own resolver does; once for all who ask meanwhile.

    :param reactor: for IReactorFromThreads.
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
        """See `IHostnameResolver`; a name that is not found has no addresses."""

        def tell(found: Found) -> None:
            for family, *_, (host, _, *rest) in found:
                kind = _KINDS.get(family)
                if kind is not None and (addressTypes is None or kind in addressTypes):
                    resolutionReceiver.addressResolved(
                        kind(transportSemantics, host, portNumber, *rest)
                    )
            resolutionReceiver.resolutionComplete()

        lookup = _Lookup(hostName)
        resolutionReceiver.resolutionBegan(lookup)
        waiting = self._waiting.setdefault(hostName, [])
        waiting.append(tell)
        if len(waiting) == 1:
            try:
                Thread(target=self._look_up, args=(hostName,), daemon=True).start()
            except RuntimeError:  # there are too many already
                self._end(hostName, ())
        return lookup

    def _look_up(self, name: str) -> None:
        found: Found = ()
        with suppress(OSError, UnicodeError):  # there is no such name, or cannot be
            found = self._getaddrinfo(name, 0, type=socket.SOCK_STREAM)
        self._reactor.callFromThread(self._end, name, found)

    def _end(self, name: str, found: Found) -> None:
        for tell in self._waiting.pop(name):
            tell(found)
