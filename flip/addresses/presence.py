"""The two implementations of `flip.addresses.hook_watch.AddressPresence`."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.config.identity import is_local
from flip.kernel.addressing.watch import TableWatch
from flip.kernel.interface import Address, Assigned, Link

INTERVAL = 1.0  # seconds between two polls


class NetlinkPresence:
    """Follows the notifications of Linux, as a `flip.kernel.interface.AddressObserver`."""

    def __init__(self, reactor: Any) -> None:
        self._watch = TableWatch(reactor, addresses=True)
        self._changed: Callable[[], None] = lambda: None

    def start(self, changed: Callable[[], None]) -> Deferred[None]:
        self._changed = changed
        self._watch.observe(self)
        return self._watch.start()

    def stop(self) -> None:
        self._watch.stop()

    def catch_up(self) -> bool:
        return self._watch.catch_up()

    def has(self, ip: str, interface: object) -> bool:
        places = self._watch.places(ip)
        if isinstance(interface, str) and interface in self._watch.links():
            return any(place.interface == interface for place in places)
        return bool(places)

    def appeared(self, address: Address, assigned: Assigned) -> None:
        self._changed()

    def vanished(self, address: Address) -> None:
        self._changed()

    def link_changed(self, name: str, link: Link | None) -> None:
        """Ignore the change; the addresses that it removes are reported too."""


class PolledPresence:
    """Asks a socket about each address, on the platforms that have no netlink."""

    def __init__(self, clock: IReactorTime) -> None:
        self._timers = Timers(clock)

    def start(self, changed: Callable[[], None]) -> Deferred[None]:
        self._poll(changed)
        return succeed(None)

    def stop(self) -> None:
        self._timers.stop()

    def catch_up(self) -> bool:
        return True

    def has(self, ip: str, interface: object) -> bool:
        # A socket cannot name a link-local IPv6 address without the index of its interface.
        return ip.startswith("fe80:") or is_local(ip)

    def _poll(self, changed: Callable[[], None]) -> None:
        self._timers.start(INTERVAL, self._poll, changed)
        changed()
