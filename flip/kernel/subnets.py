"""The subnets to which this host is attached, from which the interface of a VIP is detected."""

from __future__ import annotations

from collections.abc import Container, Iterable, Mapping
from ipaddress import ip_address, ip_network

from flip.errors import InterfaceUndetected
from flip.kernel.interface import Address, Assigned, Link

VRRP_MACS = (bytes.fromhex("00005e0001"), bytes.fromhex("00005e0002"))  # prefixes; RFC 9568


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


class Subnets:
    """A snapshot of the host's subnets.

    :ivar addresses: the result of `attachments`.
    """

    def __init__(self, addresses: Iterable[Address] = ()) -> None:
        self.addresses = frozenset(addresses)
        self._networks = {
            (one.interface, ip_network((one.ip, one.prefix), strict=False))
            for one in self.addresses
        }

    def around(self, ip: str) -> list[str]:
        """Return the subnets that contain an address."""
        return sorted({str(network) for _, network in self._networks if ip_address(ip) in network})

    def interface(self, members: Iterable[str]) -> str:
        """Return the one interface whose subnets contain all members of a data point.

        A more specific subnet has no precedence, because it may be the last to come up.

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
        names = sorted({name for name, network in self._networks if ip in network})
        if not names:
            raise InterfaceUndetected(f"no interface has a subnet that contains {ip}")
        if len(names) > 1:
            raise InterfaceUndetected(
                f"{' and '.join(names)} each have a subnet that contains {ip}"
            )
        return names[0]
