"""The addresses and interfaces that are there, as far as the kernel has told."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from types import MappingProxyType

from flip.kernel.anchors import UNTIED, AnchorIndex, Anchors
from flip.kernel.frames import BROADCAST, SIZES
from flip.kernel.interface import Address, Assigned, Link
from flip.kernel.order import AddressOrder
from flip.kernel.rtnetlink import (
    DETECTION_FAILED,
    LOOPBACK,
    NO_ARP,
    OPTIMISTIC,
    RUNNING,
    SECONDARY,
    TENTATIVE,
    UP,
    AddressMessage,
    LinkMessage,
)

Content = dict[tuple[str, int], Assigned]  # of an interface: (ip, prefix): how


class Table:
    """Takes news in the order in which the kernel tells it.

    :ivar addresses: what is where; a view.
    :ivar links: the interfaces by name; a view.
    :ivar unpromoted: the interfaces, by number, where IPv4 addresses go with the first one of
        their subnet.
    :ivar order_changed: called when addresses may have become misplaced in `order`.
    :ivar deaf: the addresses that receive nothing any more, since they were about to be removed.
    :ivar revision: goes up with each change from which another plan may follow for an address that
        is there before and after it; lifetimes are none.
    :ivar losses: goes up with each address that is gone.
    :ivar moved: what was on an interface when that got another name: by the old name, the
        interface's number. Whoever put an address knows no other name for it.
    :param now: the time in seconds.
    :param touched: is called with each address and interface's name that may have changed.
    """

    def __init__(self, now: Callable[[], float], touched: Callable[[Address | str], None]) -> None:
        self.now = now
        self._touched = touched
        self._addresses: dict[Address, Assigned] = {}
        self._links: dict[str, Link] = {}
        self._names: dict[int, str] = {}
        self._orphans: dict[int, Content] = {}  # of interfaces that have not been heard of yet
        self.addresses: Mapping[Address, Assigned] = MappingProxyType(self._addresses)
        self.links: Mapping[str, Link] = MappingProxyType(self._links)
        self.unpromoted: set[int] = set()
        self.order = AddressOrder(self._reordered)
        self.order_changed: Callable[[], None] = lambda: None
        self.deaf: set[Address] = set()
        self.moved: dict[Address, int] = {}
        self.anchor_index = AnchorIndex()
        self.revision = self.losses = 0
        self._places: dict[str, tuple[Address, ...]] = {}  # by IP address; mostly one each

    def _reordered(self) -> None:
        self.revision += 1
        self.order_changed()

    def replace(self, links: Iterable[LinkMessage], addresses: Iterable[AddressMessage]) -> None:
        """Forget everything but this."""
        for address in list(self._addresses):
            self._drop(address)
        for link in list(self._links.values()):
            self._forget(link.number)
            self.order.forget(link.number)
        self._orphans.clear()
        self.anchor_index.clear()
        for link_news in links:
            self.link_there(link_news)
        for address_news in addresses:
            self.address_there(address_news)

    def link_there(self, news: LinkMessage) -> None:
        """An interface is there, or has changed, perhaps its name."""
        old_name = self._names.get(news.number)
        name = news.name or old_name
        if name is None:
            return
        content: Content = self._orphans.pop(news.number, {})
        if old_name is not None and old_name != name:
            left = self._forget(news.number)
            self.moved |= {Address(old_name, *place): news.number for place in left}
            content |= left
        if name in self._links and self._links[name].number != news.number:
            self._forget(self._links[name].number)  # the news of its end was lost, or comes late
        self._names[news.number] = name
        self.revision += 1
        self._links[name] = self._link(name, news, self._links.get(name))
        self._touched(name)
        if news.promotes is not None:
            (self.unpromoted.discard if news.promotes else self.unpromoted.add)(news.number)
        for (ip, prefix), assigned in content.items():
            self._set(Address(name, ip, prefix), assigned)

    def link_gone(self, news: LinkMessage) -> None:
        """An interface is gone, and all that was on it."""
        self._forget(news.number)
        self.order.forget(news.number)
        self._orphans.pop(news.number, None)
        self.moved = {one: number for one, number in self.moved.items() if number != news.number}

    def address_there(self, news: AddressMessage) -> None:
        """An address is there, or has another lifetime."""
        until = None if news.valid is None else self.now() + news.valid
        flagged = news.flags & (TENTATIVE | DETECTION_FAILED)
        serving = not flagged or bool(news.flags & OPTIMISTIC and flagged == TENTATIVE)
        label = news.label.partition(":")[2] or None  # without one it is the interface's name
        if news.prefix == 32 and (news.anchor or self.anchor_index):
            self._tied(news)
        self.put(news.number, news.ip, news.prefix, Assigned(until, label, news.marked, serving))
        self.revision += self.order.add(news)

    def address_gone(self, news: AddressMessage) -> None:
        """An address is gone."""
        anchors = self.anchors(news.number, news.ip, news.prefix)
        if others := tuple(anchor for anchor in anchors if anchor != news.anchor):
            if news.anchor is None:
                self.order.remove(news.number, news.ip, news.prefix)
            self.revision += others != anchors
            self.anchor_index.note(news.number, news.ip, others)
        else:
            self.remove(news.number, news.ip, news.prefix)

    def _tied(self, news: AddressMessage) -> None:
        known = (
            self.anchor_index.of(news.number, news.ip) if self.has(news.number, news.ip, 32) else ()
        )
        if news.anchor not in known:
            self.revision += bool(known)
            self.anchor_index.note(news.number, news.ip, (*known, news.anchor))
        if news.anchor and not news.flags & SECONDARY:
            self.revision += 1
            self.anchor_index.broken.add(news.anchor)

    def anchors(self, number: int, ip: str, prefix: int) -> Anchors:
        """With which anchors an address is on the interface of this number, if it is."""
        return self.anchor_index.of(number, ip) if prefix == 32 else UNTIED

    def treats_alike(self, number: int, addresses: Sequence[Address]) -> bool:
        """Whether one plan suits all of these IPv4 addresses of one interface, each a /32."""
        special = (self.deaf, self.moved.keys())
        return (
            all(some.isdisjoint(addresses) for some in special if some)
            and len(set(map(self._addresses.__contains__, addresses))) == 1
            and (
                not self.anchor_index
                or len({self.anchor_index.of(number, one.ip) for one in addresses}) == 1
            )
        )

    def has_all(self, addresses: Iterable[Address]) -> bool:
        """Whether each of these is there."""
        return all(map(self._addresses.__contains__, addresses))

    def put(self, number: int, ip: str, prefix: int, assigned: Assigned) -> None:
        """An address is there: on the interface of this number, if that is there still."""
        name = self._names.get(number)
        if name is None:
            self._orphans.setdefault(number, {})[ip, prefix] = assigned
        else:
            self._set(Address(name, ip, prefix), assigned)

    def remove(self, number: int, ip: str, prefix: int) -> None:
        """An address is not there."""
        self.order.remove(number, ip, prefix)
        if prefix == 32:
            self.anchor_index.note(number, ip, ())
        name = self._names.get(number)
        if name is None:
            self._orphans.get(number, {}).pop((ip, prefix), None)
        else:
            self._drop(Address(name, ip, prefix))

    def put_all(
        self, number: int, addresses: Iterable[Address], assigned: Assigned, anchor: str | None
    ) -> None:
        """These were put, with this anchor alone; one that was there keeps its label."""
        name, anchors, tied = self._names.get(number), (anchor,), bool(anchor or self.anchor_index)
        for address in addresses:
            if tied and address.prefix == 32:
                self.anchor_index.note(number, address.ip, anchors)
            old = self._addresses.get(address)
            how = assigned._replace(label=old.label) if old else assigned
            if address.interface == name:
                self._set(address, how)
            else:
                self.put(number, address.ip, address.prefix, how)

    def remove_all(self, number: int, addresses: Iterable[Address]) -> None:
        """These were removed."""
        for _, ip, prefix in addresses:
            self.remove(number, ip, prefix)

    def has(self, number: int, ip: str, prefix: int) -> bool:
        """Whether an address is on the interface of this number."""
        name = self._names.get(number)
        if name is None:
            return (ip, prefix) in self._orphans.get(number, {})
        return Address(name, ip, prefix) in self._addresses

    def name(self, number: int) -> str | None:
        """The name of an interface, None when it is not known."""
        return self._names.get(number)

    def places(self, ip: str) -> tuple[Address, ...]:
        """Where an address is, on whatever interface and with whatever prefix length."""
        return self._places.get(ip, ())

    def other_prefix(self, address: Address) -> Address | None:
        """The same IPv6 address with another prefix length, if that is on the interface."""
        if address.version == 4 or address in self._addresses:
            return None
        others = self.places(address.ip)
        return next((other for other in others if other.interface == address.interface), None)

    def _set(self, address: Address, assigned: Assigned) -> None:
        old = self._addresses.get(address)
        if assigned.serving is not (old is None or old.serving):
            self.revision += 1
        if old is None:
            others = self._places.get(address.ip)
            self._places[address.ip] = (address,) if others is None else (*others, address)
        self._addresses[address] = assigned
        self._touched(address)

    def _drop(self, address: Address) -> Assigned | None:
        self._touched(address)
        self.deaf.discard(address)
        assigned = self._addresses.pop(address, None)
        if assigned is not None:
            self.losses += 1
            places = self._places.pop(address.ip)
            if len(places) > 1:
                self._places[address.ip] = tuple(place for place in places if place != address)
        return assigned

    def _forget(self, number: int) -> Content:
        """Forget an interface; what was on it."""
        name = self._names.pop(number, None)
        if name is None:
            return {}
        del self._links[name]
        self.revision += 1
        self._touched(name)
        self.unpromoted.discard(number)
        there = [address for address in self._addresses if address.interface == name]
        dropped = {(there.ip, there.prefix): self._drop(there) for there in there}
        return {key: assigned for key, assigned in dropped.items() if assigned}

    def _link(self, name: str, news: LinkMessage, old: Link | None) -> Link:
        mac = news.mac if news.mac is not None else old.mac if old else b""
        silent = news.flags & (LOOPBACK | NO_ARP)
        known = old.broadcast if old else BROADCAST
        broadcast = news.broadcast if news.broadcast is not None else known
        size = SIZES.get(news.hardware)
        announces = size is not None and len(mac) == len(broadcast) == size and not silent
        up = bool(news.flags & UP and news.flags & RUNNING)
        return Link(news.number, name, mac, up, announces, broadcast, news.port)
