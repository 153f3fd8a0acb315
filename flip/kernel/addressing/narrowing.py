"""Keeps the short lifetime of an IPv6 VIP out of the host's router advertisements.

dnsmasq advertises a prefix with the lifetime of an address that has it, so a leased VIP would make
the addresses of all clients expire within seconds. It ignores a /128. Such a VIP is therefore
*narrowed*: Linux gets it as a /128, and the route to its subnet comes from
`flip.kernel.addressing.subnet_routes`, as for any IPv6 VIP. Unlike a VIP that is configured as a
/128, it is not deprecated, and so remains a source address.

The address's metric records the real prefix length, and `rtnetlink.read_address` reports that. To
the rest of flip, and to its next run, the VIP thus has the prefix length of the configuration.
"""

from __future__ import annotations

from flip.kernel.interface import AddAddress, Address, Assigned, is_link_local
from flip.kernel.netlink.rtnetlink import AddressMessage


def is_advertisable(address: Address) -> bool:
    """Return whether an address has a prefix that a router could advertise."""
    return address.version == 6 and address.prefix < 128 and not is_link_local(address.ip)


class NarrowedAddresses:
    """The narrowed IPs, with their interface index.

    Plans count too, because Linux reports a new IPv6 address late, and a deletion must name the
    prefix length that Linux has.
    """

    def __init__(self) -> None:
        self._reported: set[tuple[int, str]] = set()
        self._planned: set[tuple[int, str]] = set()  # since the last report

    def has(self, number: int, ip: str) -> bool:
        """Return whether an IP may be narrowed on the interface with this index."""
        return (number, ip) in self._reported or (number, ip) in self._planned

    def update(self, message: AddressMessage) -> None:
        """Record a new or updated address."""
        key = (message.number, message.ip)
        self._planned.discard(key)
        if message.narrowed:
            self._reported.add(key)
        else:
            self._reported.discard(key)

    def must_replace(self, change: AddAddress, number: int, present: Assigned | None) -> bool:
        """Return whether an addition narrows a present address, which Linux cannot do in place.

        One that an earlier release has leased keeps its form, so that an upgrade removes no VIP.
        """
        if present is None or not _needs_narrowing(change):
            return False
        is_leased_by_flip = present.marked and present.until is not None
        return not is_leased_by_flip and (number, change.address.ip) not in self._reported

    def choose(self, change: AddAddress, number: int, *, is_new: bool) -> bool:
        """Return and record whether an address is narrowed after an addition.

        :param is_new: whether it is absent, or is deleted first. Otherwise it keeps its form.
        """
        key = (number, change.address.ip)
        if is_new:
            self._reported.discard(key)
            self._planned.discard(key)
            if _needs_narrowing(change):
                self._planned.add(key)
        return self.has(*key)


def _needs_narrowing(change: AddAddress) -> bool:
    return change.valid is not None and is_advertisable(change.address)
