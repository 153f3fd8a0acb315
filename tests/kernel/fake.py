"""A fake `flip.kernel.interface.Kernel`, controlled by the test and its clock.

The code below that interface is tested with `tests.kernel.scripted`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from errno import ENODEV, EPERM, ETIME
from math import floor

from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.task import Clock

from flip.errors import AddressError
from flip.kernel.fib.routing import Reroute, Route, Rule
from flip.kernel.interface import (
    AddAddress,
    Address,
    AddressObserver,
    AnnouncementKind,
    Assigned,
    InterfaceVips,
    Link,
    Macvlan,
    RemoveAddress,
)
from flip.simulation.kernel import SimulatedRoutes
from tests.kernel.scripted import MACS

ETH0 = Link(2, "eth0", MACS["eth0"], up=True, announces=True)


def on(ip: str, prefix: int | None = None, interface: str = "eth0") -> Address:
    """Return an address, by default a host address on eth0."""
    return Address(interface, ip, prefix or (128 if ":" in ip else 32))


class FakeRoutes(SimulatedRoutes):
    """Routes and rules.

    :ivar there: the installed entries.
    :ivar requests: the requested changes.
    :ivar refused: the error message for each entry that cannot be added.
    :ivar removed: called when an entry is removed externally.
    """

    def __init__(self) -> None:
        super().__init__()
        self.requests: list[Reroute] = []
        self.refused: dict[Route | Rule, str] = {}
        self.removed: Callable[[], None] = lambda: None
        self.closed = False

    def change(self, changes: Sequence[Reroute]) -> Deferred[list[bool | AddressError]]:
        self.requests += changes
        return super().change(changes)

    def close(self) -> None:
        self.closed = True

    def take(self, entry: Route | Rule) -> None:
        """Remove an entry as another process would."""
        self.there.remove(entry)
        self.removed()

    def _change(self, change: Reroute) -> bool | AddressError:
        if change.there and change.what in self.refused:
            return AddressError(self.refused[change.what])
        return super()._change(change)


class FakeKernel:
    """Records requests, and applies them at once.

    :ivar batches: the changes of each `apply` call.
    :ivar announced: the time and the addresses of each announcement's first kind of packet.
    :ivar notices: the kind of each announcement, per address.
    :ivar probed: the probed addresses.
    :ivar refused: the errno for each address that cannot be added or removed.
    :ivar slow: seconds that a batch takes.
    :ivar neighbours: the MAC address that answers a probe, by IP.
    :ivar lacks: the reason why `start` fails.
    """

    def __init__(self, clock: Clock) -> None:
        self.batches: list[list[AddAddress | RemoveAddress]] = []
        self.announced: list[tuple[float, tuple[Address, ...]]] = []
        self.notices: list[AnnouncementKind | None] = []
        self.resolved: list[tuple[Address, str | None]] = []
        self.requested: Callable[[str, bytes, bytes], None] | None = None
        self.probed: list[Address] = []
        self.refreshed: list[Macvlan] = []
        self.muted: set[Address] = set()
        self.muted_requests: set[Address] = set()
        self.prolonged: dict[int, tuple[set[Address], set[Address]]] = {}
        self.refused: dict[Address, int] = {}
        self.slow = 0.0
        self.neighbours: dict[str, str] = {}
        self.cached: dict[str, list[str]] = {}  # the neighbour cache, by MAC address
        self.lacks: str | None = None
        self.started = self.stopped = False
        self.silent = False  # `start` never completes
        self.stalls = False  # the process stalls between reading the clock and the request
        self._clock = clock
        self._there: dict[Address, Assigned] = {}
        self._links = {"eth0": ETH0}
        self._observers: list[AddressObserver] = []
        self._probes: list[IDelayedCall] = []
        self.routes = FakeRoutes()
        self.flaw: str | None = None
        self.obstacle: Callable[[InterfaceVips], str | None] = lambda vips: None
        self.out_of_order: list[Address] = []

    def start(self) -> Deferred[None]:
        if self.lacks is not None:
            return fail(AddressError(self.lacks, EPERM))
        self.started = True
        return Deferred() if self.silent else succeed(None)

    def stop(self) -> None:
        self.stopped = True
        for probe in self._probes:
            if probe.active():
                probe.cancel()

    def apply(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> Deferred[list[AddressError | None]]:
        self.batches.append(list(changes))
        errors = [self._change(change) for change in changes]
        done: Deferred[list[AddressError | None]] = Deferred()
        if self.slow:
            self._clock.callLater(self.slow, done.callback, errors)
        else:
            done.callback(errors)
        return done

    def addresses(self) -> Mapping[Address, Assigned]:
        return self._there

    def places(self, ip: str) -> Collection[Address]:
        return [address for address in self._there if address.ip == ip]

    def links(self) -> Mapping[str, Link]:
        return self._links

    def announce(
        self, addresses: Iterable[Address], notice: AnnouncementKind | None = None
    ) -> Deferred[None]:
        if notice in (None, AnnouncementKind.REQUEST):
            self.announced.append((self._clock.seconds(), tuple(addresses)))
        self.notices += [notice] * len(tuple(addresses))
        return succeed(None)

    def refresh(self, macvlan: Macvlan) -> Deferred[None]:
        self.refreshed.append(macvlan)
        return succeed(None)

    def probe(self, address: Address, source: str | None = None) -> Deferred[str | None]:
        self.probed.append(address)
        answer: Deferred[str | None] = Deferred()
        mac = self.neighbours.get(address.ip)
        self._probes.append(self._clock.callLater(0.01 if mac else 0.2, answer.callback, mac))
        return answer

    def resolve(self, address: Address, source: str | None) -> Deferred[str | None]:
        self.resolved.append((address, source))
        return self.probe(address, source)

    def hear_requests(self, heard: Callable[[str, bytes, bytes], None] | None) -> None:
        self.requested = heard

    def mute(self, entirely: Collection[Address], requests: Collection[Address]) -> None:
        self.muted, self.muted_requests = set(entirely), set(requests)

    def prolong_muting(
        self, entirely: Collection[Address], requests: Collection[Address], seconds: float
    ) -> int:
        self.mute((), ())
        self.prolonged[7] = set(entirely), set(requests)
        return 7

    def end_muting(self, descriptor: int) -> None:
        del self.prolonged[descriptor]

    def neighbours_on(self, interface: str) -> Deferred[list[str]]:
        return succeed([ip for ips in self.cached.values() for ip in ips])

    def overhear(self, ips: Collection[str], heard: Callable[[str, str, bool], None]) -> None:
        self.heard = heard

    def neighbour_ips(self, mac: str) -> Deferred[list[str]]:
        return succeed(self.cached.get(mac, []))

    def observe(self, observer: AddressObserver) -> None:
        self._observers.append(observer)

    def supervise_order(self, changed: Callable[[], None]) -> None:
        self.order_changed = changed

    def expect_vips(self, ips: Collection[str]) -> None:
        self.expected_vips = set(ips)

    def misplaced(self) -> Collection[Address]:
        return self.out_of_order

    def outgoing(self, ip: str) -> int | None:
        return None

    def anchor_obstacle(self, interface: str, anchor: str) -> str | None:
        return None

    def setting_obstacle(self, vips: InterfaceVips) -> str | None:
        return self.obstacle(vips)

    def sharing_obstacle(self, vips: InterfaceVips) -> str | None:
        return None

    def setting_flaw(self, vips: InterfaceVips) -> str | None:
        return self.flaw

    def replacement(self, interface: str) -> str | None:
        return None

    def watch_settings(self, changed: Callable[[], None]) -> None:
        self.settings_changed = changed

    def routing(self, removed: Callable[[], None]) -> FakeRoutes:
        self.routes.removed = removed
        return self.routes

    # Test controls.

    def news(self) -> list[AddAddress | RemoveAddress]:
        """Return and clear the changes of all recorded batches."""
        requests = [change for batch in self.batches for change in batch]
        self.batches.clear()
        return requests

    def ips(self) -> list[str]:
        """Return the IPs that are present, sorted."""
        return sorted(address.ip for address in self._there)

    def add(self, address: Address, assigned: Assigned | None = None) -> None:
        """Add an address as another process would."""
        self._there[address] = assigned or Assigned()
        for observer in self._observers:
            observer.appeared(address, self._there[address])

    def take(self, address: Address) -> None:
        """Remove an address as another process or an expiry would."""
        del self._there[address]
        for observer in self._observers:
            observer.vanished(address)

    def link(self, name: str, link: Link | None) -> None:
        """Change an interface; None removes it with its addresses."""
        if link is None:
            self._links.pop(name, None)
            for address in [one for one in self._there if one.interface == name]:
                self.take(address)
        else:
            self._links[name] = link
        for observer in self._observers:
            observer.link_changed(name, link)

    def _appear(self, address: Address) -> None:
        if address in self._there and not self.stopped:
            for observer in self._observers:
                observer.appeared(address, self._there[address])

    def _vanish(self, address: Address) -> None:
        if address not in self._there and not self.stopped:
            for observer in self._observers:
                observer.vanished(address)

    def _change(self, change: AddAddress | RemoveAddress) -> AddressError | None:
        address = change.address
        if address in self.refused:
            return AddressError(f"{address}: refused.", self.refused[address])
        macvlan = change.macvlan if isinstance(change, AddAddress) else None
        if macvlan is not None and (parent := self._links.get(macvlan.parent)):
            link = parent._replace(name=macvlan.name, mac=macvlan.mac, lower=parent.number)
            self._links[macvlan.name] = link
        if address.interface not in self._links:
            return AddressError("no such interface", ENODEV)
        if isinstance(change, RemoveAddress):
            if self._there.pop(address, None) is not None:
                self._clock.callLater(0, self._vanish, address)
            return None
        now, valid = self._clock.seconds(), change.valid
        if change.by is not None:
            valid = min(floor(change.by - now), valid or 0)
            if valid < 1:
                return AddressError("too late", ETIME)
        until = None if valid is None else now + valid
        if address not in self._there:
            self._clock.callLater(0, self._appear, address)
        self._there[address] = Assigned(until, change.label, marked=True)
        if self.stalls:
            return AddressError("stalled", ETIME)
        return None
