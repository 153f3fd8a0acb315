"""The subnets to which this host is attached, from which the interface of a VIP is detected."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Mapping
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network

from flip.errors import InterfaceUndetected
from flip.kernel.interface import Address, Assigned, Link, parent_of

VRRP_MACS = (bytes.fromhex("00005e0001"), bytes.fromhex("00005e0002"))  # prefixes; RFC 9568

Attachment = tuple[str, IPv4Network | IPv6Network]  # an interface and one of its subnets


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
    relied_on: Container[str] = (),
) -> Subnets:
    """Return a snapshot of a host's subnets.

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
    return Subnets(own, unusable, stuck, present)


class Subnets:
    """A snapshot of the host's subnets; equal snapshots detect the same interfaces.

    :ivar addresses: the result of `attachments`.
    :param unusable: the interfaces that count only if no other matches.
    :param stuck: the interfaces that take precedence over all others.
    :param vips: the VIPs that are present, each on its configured or detected interface.
    :ivar shared: the subnets that several usable interfaces have, except link-local ones.
    """

    def __init__(
        self,
        addresses: Iterable[Address] = (),
        unusable: Iterable[str] = (),
        stuck: Iterable[str] = (),
        vips: Iterable[Address] = (),
    ) -> None:
        self.addresses = frozenset(addresses)
        self._unusable, self._stuck = frozenset(unusable), frozenset(stuck)
        self._networks = {
            (one.interface, ip_network((one.ip, one.prefix), strict=False))
            for one in self.addresses
        }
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
        best = {one for one in usable if one[0] in self._stuck} or usable or matches
        if len({network for _, network in best}) == 1:
            best = best & self._in_use or best
        names = sorted({name for name, _ in best})
        if len(names) > 1:
            problem = f"{' and '.join(names)} each have a subnet that contains {ip}"
            raise InterfaceUndetected(problem if usable else f"{problem}, but none is usable")
        return names[0]
