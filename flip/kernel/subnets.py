"""The subnets to which this host is attached, from which the interface of a VIP is detected."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Container, Iterable, Iterator, Mapping
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import islice

from flip.errors import InterfaceUndetected
from flip.kernel.interface import Address, Assigned, Link, parent_of

VRRP_MACS = (bytes.fromhex("00005e0001"), bytes.fromhex("00005e0002"))  # prefixes; RFC 9568

SEARCHED = 256  # addresses at each end of a subnet, for one that is not this host's

Network = IPv4Network | IPv6Network
Attachment = tuple[str, Network]  # an interface and one of its subnets


def attaches(address: Address, assigned: Assigned, vips: Container[str]) -> bool:
    """Return whether an address shows that its interface is attached to a subnet.

    A VIP never does: it is present on one host only, and may be on the wrong interface.
    """
    single = address.prefix == (32 if address.version == 4 else 128)
    return not (single or assigned.marked or address.ip in vips)


def attachments(
    addresses: Mapping[Address, Assigned], links: Mapping[str, Link], vips: Container[str]
) -> frozenset[Address]:
    """Return the addresses for which `attaches` is true, except on a virtual router's macvlan."""
    real = {name for name, link in links.items() if not link.mac.startswith(VRRP_MACS)}
    return frozenset(
        address
        for address, assigned in addresses.items()
        if address.interface in real and attaches(address, assigned, vips)
    )


def subnets_of(
    addresses: Mapping[Address, Assigned],
    links: Mapping[str, Link],
    vips: Container[str],
    outgoing: Callable[[str], int | None],
    relied_on: Container[str] = (),
) -> Subnets:
    """Return a snapshot of a host's subnets.

    :param outgoing: returns the index of the interface through which Linux routes a destination.
    :param relied_on: interfaces that were detected while they were up. Without carrier, they still
        count: Linux keeps routing through them, so replies from a different one would be lost.
    """
    own = attachments(addresses, links, vips)
    attached = [links[name] for name in {one.interface for one in own}]
    stuck = {one.name for one in attached if one.name in relied_on and one.enabled and not one.up}
    unusable = {one.name for one in attached if one.port or not one.up} - stuck
    present = (
        one._replace(interface=parent_of(one.interface, links))
        for one in addresses
        if one.ip in vips
    )
    dead = {one.number: one.name for one in attached if one.enabled and not one.up}
    diverted = {}
    for network, ip in _contested(
        own, dead.values(), {one.ip for one in addresses} if dead else ()
    ):
        diverted[network] = dead.get(outgoing(ip) or 0)
    return Subnets(own, unusable, stuck, present, diverted)


def _contested(
    own: Collection[Address], dead: Collection[str], local: Container[str]
) -> Iterator[tuple[Network, str]]:
    """Yield each subnet that a dead interface shares with another, and a neighbour's address."""
    found = {(one.interface, _network(one)) for one in own} if dead else set()
    pairs = (
        (one, other) for name, one in found if name in dead for at, other in found if at != name
    )
    shared = {net for pair in pairs if pair[0].overlaps(pair[1]) for net in pair}
    for network in (one for one in shared if not one.is_link_local):
        inner = [one for one in shared if one.prefixlen > network.prefixlen]
        steps = range(1, min(network.num_addresses, SEARCHED))
        ips = (network[at] for step in steps for at in (step, -1 - step))
        free = (ip for ip in ips if str(ip) not in local and not any(ip in one for one in inner))
        yield from ((network, str(ip)) for ip in islice(free, 1))


def _network(address: Address) -> Network:
    return ip_network((address.ip, address.prefix), strict=False)


class Subnets:
    """A snapshot of the host's subnets; equal snapshots detect the same interfaces.

    :ivar addresses: the result of `attachments`.
    :param unusable: the interfaces that count only if no other matches.
    :param stuck: the interfaces that take precedence over all others.
    :param vips: the VIPs that are present, each on its configured or detected interface.
    :ivar diverted: for each subnet that overlaps on an interface without carrier and another, the
        one without carrier if Linux routes the subnet through it, and otherwise None.
    :ivar shared: the subnets that several usable interfaces have, except link-local ones.
    """

    def __init__(
        self,
        addresses: Iterable[Address] = (),
        unusable: Iterable[str] = (),
        stuck: Iterable[str] = (),
        vips: Iterable[Address] = (),
        diverted: Mapping[Network, str | None] | None = None,
    ) -> None:
        self.diverted = diverted or {}
        self.addresses = frozenset(addresses)
        self._unusable, self._stuck = frozenset(unusable), frozenset(stuck)
        self._networks = {(one.interface, _network(one)) for one in self.addresses}
        counts = Counter(network for name, network in self._networks if name not in self._unusable)
        self.shared = {one for one, count in counts.items() if count > 1 and not one.is_link_local}
        self._in_use: set[Attachment] = {
            (vip.interface, network)
            for vip in (vips if self.shared else ())
            for network in self.shared
            if ip_address(vip.ip) in network
        }

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Subnets) and vars(self) == vars(other)

    def __hash__(self) -> int:
        return hash(self.addresses)

    def around(self, ip: str) -> list[str]:
        """Return the subnets that contain an address."""
        return sorted({str(network) for _, network in self._networks if ip_address(ip) in network})

    def interface(self, members: Iterable[str]) -> str:
        """Return the one interface whose subnets contain all members of a data point.

        A more specific subnet has no precedence, because it may be the last to come up. Of the
        interfaces in one and the same subnet, the one that already has VIPs does.

        :param members: IP addresses, optionally with a prefix length.
        :raises InterfaceUndetected: there is none, or several.
        """
        found = {self._interface(member): member for member in members}
        if len(found) > 1:
            places = " and ".join(f"{member} on {name}" for name, member in found.items())
            raise InterfaceUndetected(f"a group needs one interface, but has {places}")
        return next(iter(found))

    def _interface(self, member: str) -> str:
        ip = ip_address(member.partition("/")[0])
        matches = {(name, network) for name, network in self._networks if ip in network}
        if not matches:
            raise InterfaceUndetected(f"no interface has a subnet that contains {ip}")
        usable = {one for one in matches if one[0] not in self._unusable}
        narrowest = max((network for _, network in matches), key=lambda one: one.prefixlen)
        if usable and (dead := self.diverted.get(narrowest)):
            return dead  # replies from a different interface would be lost
        best = {one for one in usable if one[0] in self._stuck} or usable or matches
        if len({network for _, network in best}) == 1:
            best = best & self._in_use or best
        names = sorted({name for name, _ in best})
        if len(names) > 1:
            problem = f"{' and '.join(names)} each have a subnet that contains {ip}"
            raise InterfaceUndetected(problem if usable else f"{problem}, but none is usable")
        return names[0]
