"""The note of ``flip init`` and ``flip import`` about IPv6 VIPs with a prefix length.

dnsmasq can advertise the prefixes of an interface, with the lifetimes of its addresses. A leased
VIP lives for seconds, and so would the address of every client on the LAN.
"""

from __future__ import annotations

from flip.addresses.vips.managed import placed
from flip.config import Config

SINGLE_ADDRESS = 128  # prefix length


def advertisement_note(config: Config) -> str | None:
    """Return the note, or None if no IPv6 VIP has a prefix shorter than /128."""
    addresses = (
        placed(member, interface="", prefix=point.config.get("prefix"))
        for system in config.systems.values()
        if system.provider is not None
        for point in system.points.values()
        for member in point.members
    )
    vips = [
        f"{address.ip}/{address.prefix}"
        for address in addresses
        if ":" in address.ip and address.prefix < SINGLE_ADDRESS
    ]
    if not vips:
        return None
    return (
        "If a node sends router advertisements for the prefixes of its interface, as dnsmasq and"
        f" Pi-hole can, they may carry the short lifetime of {', '.join(vips)}, and clients then"
        " lose their IPv6 addresses. In that case, use /128 in flip.json, and give each node its"
        " own address in the subnet; see docs/guides/dns.md."
    )
