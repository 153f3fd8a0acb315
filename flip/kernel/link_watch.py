"""The state of this host's interfaces on Linux, which any user may follow."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred

from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import ChangeNotifier, KernelWatch
from flip.kernel.interface import AddressObserver, Link
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.readers import TimeSlicer
from flip.kernel.sockets import HostSockets


class LinkWatch:
    """The part of `flip.kernel.interface.Kernel` that reports links; it needs no capabilities."""

    def __init__(self, reactor: Any) -> None:
        pace, netlink = TimeSlicer(reactor), HostSockets().netlink
        self._table = table = Table(reactor.seconds, lambda what: self._notifier.touched(what))
        self._notifier = ChangeNotifier(reactor, pace, table.addresses, table.links)
        self._exchange = KernelRequests(
            reactor, pace, lambda: netlink(0), lambda: self._watch.mark_stale()
        )
        self._watch = KernelWatch(reactor, pace, table, self._exchange, netlink, addresses=False)

    def start(self) -> Deferred[None]:
        """Open the sockets, and dump the current interfaces; fail with `AddressError`."""
        return Deferred.fromCoroutine(self._start())

    async def _start(self) -> None:
        self._exchange.open()
        await self._watch.open()
        self._notifier.open()

    def stop(self) -> None:
        """Close the sockets."""
        self._notifier.close()
        self._watch.close()
        self._exchange.close()

    def links(self) -> Mapping[str, Link]:
        """Return the interfaces by name."""
        return self._table.links

    def observe(self, observer: AddressObserver) -> None:
        """Register an observer of link changes."""
        self._notifier.observe(observer)
