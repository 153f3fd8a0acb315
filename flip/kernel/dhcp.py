"""Recognizes an IPv4 address that comes from DHCP although it has no lifetime.

Most clients give the address the lifetime of its lease. systemd-networkd with `KeepConfiguration`
does not, and neither do some others.
"""

from __future__ import annotations

from pathlib import Path

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.netlink.route_messages import ROUTE_HEADER, SOURCE, route_attributes, route_dump
from flip.kernel.netlink.rtnetlink import Message, family_of, pack, unpack
from flip.kernel.sockets import HostSockets

NETWORKD_LEASES = Path("/run/systemd/netif/leases")  # one file for each interface index
DHCP = 16  # RTPROT_DHCP


def is_leased(number: int, ip: str) -> bool:
    """Return whether a DHCP client has configured an IP on the interface with this index."""
    return _is_networkd_lease(number, ip) or _is_source_of_dhcp_route(number, ip)


def _is_networkd_lease(number: int, ip: str) -> bool:
    try:
        lease = (NETWORKD_LEASES / str(number)).read_text(errors="replace")
    except OSError:
        return False
    return f"ADDRESS={ip}" in lease.splitlines()


def _is_source_of_dhcp_route(number: int, ip: str) -> bool:
    def read_source(message: Message) -> bytes | None:
        *_, protocol, _scope, _kind, _flags = unpack(ROUTE_HEADER, message.payload)
        source = route_attributes(message).get(SOURCE)
        return bytes(source) if protocol == DHCP and source is not None else None

    try:
        with BlockingRequests(HostSockets()) as kernel:
            sources = kernel.listing(route_dump(family=family_of(4), interface=number), read_source)
    except AddressError:
        return False
    return pack(ip) in sources
