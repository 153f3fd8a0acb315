"""An in-memory mirror of the kernel's addresses and interfaces.

`flip.kernel.addressing.watch` keeps it up to date, and `plans` reads it. Netlink identifies an
interface by its index, called `number` here, and callers identify it by name.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from types import MappingProxyType

from flip.kernel.addressing.narrowing import NarrowedAddresses
from flip.kernel.addressing.order import AddressOrder
from flip.kernel.addressing.subnet_routes import SubnetRoutes
from flip.kernel.arp_ndp.frames import BROADCAST, SIZES
from flip.kernel.interface import Address, Assigned, Link
from flip.kernel.netlink.rtnetlink import (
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

Content = dict[tuple[str, int], Assigned]  # one interface's addresses, by (ip, prefix)
Anchors = tuple[str | None, ...]  # None: the address has its own lifetime
UNTIED: Anchors = (None,)


class AnchorIndex:
    """The anchors of each address, keyed by interface index and IP address.

    Anchors are in 127.0.0.0/8. Linux treats an IPv4 address whose peer is another address on the
    same interface as a secondary of that address, and deletes it together with the primary, so
    renewing an anchor renews all addresses that are tied to it. The same IP with a different peer,
    or with none, is a separate address to the kernel. Both exist briefly while flip replaces one
    with the other, so an address has a tuple of anchors:

    | anchors | the kernel has |
    |---|---|
    | `UNTIED`, which is `(None,)` | the address with its own lifetime, or no such address |
    | `("127.1.2.3",)` | the address as a secondary of 127.1.2.3 |
    | `(None, "127.1.2.3")` | both |

    :ivar broken: anchors with an address that outlived them or was added before them. Such an
        address would not expire with its anchor.
    :ivar retiring: anchors that an address has left. Each is removed unless it is still in use.
    """

    def __init__(self) -> None:
        self.broken: set[str] = set()
        self.retiring: set[tuple[int, str]] = set()
        self._anchors: dict[tuple[int, str], Anchors] = {}

    def __bool__(self) -> bool:
        """Return whether any address has an anchor; if none has, callers skip the bookkeeping."""
        return bool(self._anchors)

    def of(self, number: int, ip: str) -> Anchors:
        """Return the anchors of an address, or `UNTIED` if none are recorded."""
        return self._anchors.get((number, ip), UNTIED)

    def anchored_to(self, number: int, anchors: Set[str]) -> list[str]:
        """Return the addresses on an interface that depend on one of these anchors."""
        return [
            ip
            for (index, ip), its_anchors in self._anchors.items()
            if index == number and not anchors.isdisjoint(its_anchors)
        ]

    def note(self, number: int, ip: str, anchors: Anchors) -> None:
        """Replace the anchors of an address, and mark the dropped ones as retiring."""
        for anchor in self._anchors.get((number, ip), ()):
            if anchor is not None and anchor not in anchors:
                self.retiring.add((number, anchor))
        if any(anchors):
            self._anchors[number, ip] = anchors
        else:
            self._anchors.pop((number, ip), None)

    def clear(self) -> None:
        """Forget all addresses."""
        self._anchors.clear()


class Table:
    """The host's addresses and interfaces, updated from notifications in the kernel's order.

    :ivar addresses: a read-only view of the addresses that are present.
    :ivar links: a read-only view of the interfaces, by name.
    :ivar unpromoted: the indexes of interfaces that delete secondary IPv4 addresses together with
        their primary.
    :ivar order_changed: called when addresses may have become misplaced in `order`, or unrouted in
        `subnet_routes`.
    :ivar not_receiving: addresses that receive no packets, in preparation for their removal; see
        `flip.kernel.connection_reset`.
    :ivar revision: incremented by each change that may alter the plan for an address that stays
        present. Lifetime changes do not count. `renewing` caches messages until it changes.
    :ivar losses: incremented for each address that disappears.
    :ivar moved: the interface index of each address whose interface was renamed, keyed under the
        old name, which is the only name that the caller who added the address knows.
    :param now: returns the time in seconds.
    :param touched: called with each address or interface name that may have changed.
    """

    def __init__(self, now: Callable[[], float], touched: Callable[[Address | str], None]) -> None:
        self.now = now
        self._touched = touched
        self._addresses: dict[Address, Assigned] = {}
        self._links: dict[str, Link] = {}
        self._names: dict[int, str] = {}  # the name of each of `_links`, by index
        self._orphans: dict[int, Content] = {}  # addresses of interfaces that are not known yet
        self.addresses: Mapping[Address, Assigned] = MappingProxyType(self._addresses)
        self.links: Mapping[str, Link] = MappingProxyType(self._links)
        self.unpromoted: set[int] = set()
        self.order = AddressOrder(self._reordered)
        self.subnet_routes = SubnetRoutes(now, self._reordered, self._has_ip)
        self.order_changed: Callable[[], None] = lambda: None
        self.not_receiving: set[Address] = set()
        self.moved: dict[Address, int] = {}
        self.anchor_index = AnchorIndex()
        self.narrowed = NarrowedAddresses()
        self.revision = 0
        self.losses = 0
        # The keys of `_addresses` by IP, usually one each. Only `_set` and `_drop` change the two.
        self._places: dict[str, tuple[Address, ...]] = {}

    def _reordered(self) -> None:
        self.revision += 1
        self.order_changed()

    def _has_ip(self, number: int, ip: str) -> bool:
        return any(place.interface == self._names.get(number) for place in self.places(ip))

    def replace(self, links: Iterable[LinkMessage], addresses: Iterable[AddressMessage]) -> None:
        """Replace the whole table with the result of a dump."""
        for address in list(self._addresses):
            self._drop(address)
        for link in list(self._links.values()):
            self._forget(link.number)
            self.order.forget(link.number)
        self._orphans.clear()
        self.anchor_index.clear()
        self.subnet_routes.clear()
        for link_message in links:
            self.update_link(link_message)
        for address_message in addresses:
            self.update_address(address_message)

    def update_link(self, message: LinkMessage) -> None:
        """Record a new, changed or renamed interface."""
        old_name = self._names.get(message.number)
        name = message.name or old_name
        if name is None:
            return
        content: Content = self._orphans.pop(message.number, {})
        if old_name is not None and old_name != name:
            renamed = self._forget(message.number)
            self.moved |= {Address(old_name, *place): message.number for place in renamed}
            content |= renamed
        if name in self._links and self._links[name].number != message.number:
            self._forget(self._links[name].number)  # its deletion was missed, or is reported late
        self._names[message.number] = name
        self.revision += 1
        self._links[name] = self._link(name, message, self._links.get(name))
        self.order.sources.update_link(self._links[name])
        self._touched(name)
        if message.promotes:  # None if the message does not say
            self.unpromoted.discard(message.number)
        elif message.promotes is not None:
            self.unpromoted.add(message.number)
        for (ip, prefix), assigned in content.items():
            self._set(Address(name, ip, prefix), assigned)

    def remove_link(self, message: LinkMessage) -> None:
        """Remove an interface and all its addresses."""
        self._forget(message.number)
        self.order.forget(message.number)
        self._orphans.pop(message.number, None)
        self.moved = {
            address: number for address, number in self.moved.items() if number != message.number
        }

    def update_address(self, message: AddressMessage) -> None:
        """Record a new or updated address."""
        until = None if message.valid is None else self.now() + message.valid
        # During duplicate address detection, Linux uses only an optimistic address (RFC 4429).
        detecting = message.flags & TENTATIVE and not message.flags & OPTIMISTIC
        serving = not (detecting or message.flags & DETECTION_FAILED)
        label = message.label.partition(":")[2] or None  # the default label is the interface name
        if message.prefix == 32 and (message.anchor or self.anchor_index):
            self._record_anchor(message)  # before `assign`, to see whether the address is new
        self.assign(
            message.number,
            message.ip,
            message.prefix,
            Assigned(until, label, message.marked, serving),
        )
        has_unexpected_scope = self.order.add(message)  # may itself raise the revision
        if has_unexpected_scope:
            self.revision += 1
        self.subnet_routes.update(message)
        self.narrowed.update(message)

    def remove_address(self, message: AddressMessage) -> None:
        """Record a deletion; the address stays if it is still present with a different anchor."""
        self.subnet_routes.remove(message)
        anchors = self.anchors(message.number, message.ip, message.prefix)
        remaining = tuple(anchor for anchor in anchors if anchor != message.anchor)
        if not remaining:
            self.remove(message.number, message.ip, message.prefix)
            return
        if message.anchor is None:  # only the address without an anchor has a position
            self.order.remove(message.number, message.ip, message.prefix)
        if remaining != anchors:
            self.revision += 1
        self.anchor_index.note(message.number, message.ip, remaining)

    def _record_anchor(self, message: AddressMessage) -> None:
        """Record the anchor of a /32; it is broken unless Linux made the address its secondary."""
        recorded: Anchors = ()
        if self.has(message.number, message.ip, 32):
            recorded = self.anchor_index.of(message.number, message.ip)
        if message.anchor not in recorded:
            if recorded:  # the address now exists twice, so its plan must delete one
                self.revision += 1
            self.anchor_index.note(message.number, message.ip, (*recorded, message.anchor))
        if message.anchor and not message.flags & SECONDARY:
            self.revision += 1
            self.anchor_index.broken.add(message.anchor)

    def anchors(self, number: int, ip: str, prefix: int) -> Anchors:
        """Return the anchors of an address on the interface with this index."""
        return self.anchor_index.of(number, ip) if prefix == 32 else UNTIED

    def treats_alike(self, number: int, addresses: Sequence[Address]) -> bool:
        """Return whether one plan suits all of these IPv4 /32 addresses on one interface."""
        for special in (self.not_receiving, self.moved.keys()):
            if special and not special.isdisjoint(addresses):
                return False
        presence = set(map(self._addresses.__contains__, addresses))
        if len(presence) != 1:  # some are present, and some are not
            return False
        if not self.anchor_index:
            return True
        return len({self.anchor_index.of(number, address.ip) for address in addresses}) == 1

    def has_all(self, addresses: Iterable[Address]) -> bool:
        """Return whether all of these addresses are present."""
        return all(map(self._addresses.__contains__, addresses))

    def assign(self, number: int, ip: str, prefix: int, assigned: Assigned) -> None:
        """Record an address by interface index; hold it back while that interface is unknown."""
        name = self._names.get(number)
        if name is None:
            self._orphans.setdefault(number, {})[ip, prefix] = assigned
        else:
            self._set(Address(name, ip, prefix), assigned)

    def remove(self, number: int, ip: str, prefix: int) -> None:
        """Remove an address from the table."""
        self.order.remove(number, ip, prefix)
        if prefix == 32:
            self.anchor_index.note(number, ip, anchors=())
        name = self._names.get(number)
        if name is None:
            self._orphans.get(number, {}).pop((ip, prefix), None)
        else:
            self._drop(Address(name, ip, prefix))

    def assign_all(
        self, number: int, addresses: Iterable[Address], assigned: Assigned, anchor: str | None
    ) -> None:
        """Record added addresses with this anchor only; an existing address keeps its label."""
        name = self._names.get(number)
        anchors = (anchor,)
        anchored = bool(anchor or self.anchor_index)
        for address in addresses:
            if anchored and address.prefix == 32:
                self.anchor_index.note(number, address.ip, anchors)
            old = self._addresses.get(address)
            attributes = assigned._replace(label=old.label) if old else assigned
            if address.interface == name:
                self._set(address, attributes)  # what `assign` does, without a new `Address`
            else:  # the interface has been renamed or deleted meanwhile
                self.assign(number, address.ip, address.prefix, attributes)

    def remove_all(self, number: int, addresses: Iterable[Address]) -> None:
        """Record that flip has removed these addresses."""
        for _, ip, prefix in addresses:
            self.remove(number, ip, prefix)
            self.order.sources.disown(number, ip)

    def has(self, number: int, ip: str, prefix: int) -> bool:
        """Return whether an address is on the interface with this index."""
        name = self._names.get(number)
        if name is None:
            return (ip, prefix) in self._orphans.get(number, {})
        return Address(name, ip, prefix) in self._addresses

    def name(self, number: int) -> str | None:
        """Return the name of the interface with this index, or None if it is unknown."""
        return self._names.get(number)

    def places(self, ip: str) -> tuple[Address, ...]:
        """Return every assignment of an IP address, on any interface and with any prefix."""
        return self._places.get(ip, ())

    def other_prefix(self, address: Address) -> Address | None:
        """Return the same IPv6 address with a different prefix length on its interface, if any."""
        if address.version == 4 or address in self._addresses:
            return None
        others = self.places(address.ip)
        return next((other for other in others if other.interface == address.interface), None)

    def _set(self, address: Address, assigned: Assigned) -> None:
        """Add an address, or replace its attributes."""
        old = self._addresses.get(address)
        was_serving = old is None or old.serving  # a new address is expected to serve
        if assigned.serving is not was_serving:
            self.revision += 1
        if old is None:
            others = self._places.get(address.ip)
            self._places[address.ip] = (address,) if others is None else (*others, address)
        self._addresses[address] = assigned
        self._touched(address)

    def _drop(self, address: Address) -> Assigned | None:
        """Delete an address; return its attributes, or None if it was absent."""
        self._touched(address)
        self.not_receiving.discard(address)
        assigned = self._addresses.pop(address, None)
        if assigned is not None:
            self.losses += 1
            places = self._places.pop(address.ip)
            if len(places) > 1:
                self._places[address.ip] = tuple(place for place in places if place != address)
        return assigned

    def _forget(self, number: int) -> Content:
        """Forget an interface, and return the addresses that it had."""
        name = self._names.pop(number, None)
        if name is None:
            return {}
        del self._links[name]
        self.revision += 1
        self._touched(name)
        self.unpromoted.discard(number)
        assigned_here = [address for address in self._addresses if address.interface == name]
        dropped = {(address.ip, address.prefix): self._drop(address) for address in assigned_here}
        return {place: assigned for place, assigned in dropped.items() if assigned}

    def _link(self, name: str, message: LinkMessage, old: Link | None) -> Link:
        """Return the interface in a message; omitted hardware addresses keep their old values."""
        old_mac = old.mac if old else b""
        old_broadcast = old.broadcast if old else BROADCAST
        mac = old_mac if message.mac is None else message.mac
        broadcast = old_broadcast if message.broadcast is None else message.broadcast
        silent = message.flags & (LOOPBACK | NO_ARP)
        size = SIZES.get(message.hardware)
        announces = size is not None and len(mac) == len(broadcast) == size and not silent
        up = bool(message.flags & UP and message.flags & RUNNING)
        return Link(
            message.number, name, mac, up, announces, broadcast,
            port=message.port, lower=message.lower, mtu=message.mtu,
            vrf=message.vrf, table=message.table,
            enabled=bool(message.flags & UP), selective=message.selective,
            parent=message.parent, master=message.master,
        )  # fmt: skip
