"""The facts about this host's network from which ``flip init`` derives its defaults."""

from __future__ import annotations

import socket
from ipaddress import ip_address, ip_network

from flip.kernel.blocking import BlockingRequests
from flip.kernel.fib.routing import MAIN
from flip.kernel.netlink.route_messages import (
    GATEWAY,
    INTERFACE,
    METRIC,
    ROUTE_HEADER,
    route_attributes,
    route_dump,
)
from flip.kernel.netlink.rtnetlink import (
    NUMBER,
    Message,
    all_addresses,
    family_of,
    format_ip,
    read_new_address,
    unpack,
)
from flip.kernel.sockets import HostSockets


def interfaces_for(ip: str) -> list[str]:
    """Return the interfaces with the most specific subnet that contains an address.

    Single addresses do not count: they may be VIPs that some other program has added.

    :raises AddressError: the host's addresses cannot be listed.
    """
    with BlockingRequests(HostSockets()) as kernel:
        assigned = kernel.listing(all_addresses(), read_new_address)
    wanted = ip_address(ip)
    matches = [
        one
        for one in assigned
        if one.prefix < wanted.max_prefixlen and wanted in ip_network((one.ip, one.prefix), False)
    ]
    longest = max((one.prefix for one in matches), default=0)
    return sorted({socket.if_indextoname(one.number) for one in matches if one.prefix == longest})


def default_gateways(version: int) -> list[str]:
    """Return the default gateways of an IP version, best first; link-local ones have a zone.

    :raises AddressError: the host's routes cannot be listed.
    """
    request = route_dump(family=family_of(version))
    with BlockingRequests(HostSockets()) as kernel:
        return [gateway for _, gateway in sorted(kernel.listing(request, _default_route))]


def _default_route(message: Message) -> tuple[int, str] | None:
    """Return the metric and gateway of a default route in the main table."""
    family, length, _, _, table, *_ = unpack(ROUTE_HEADER, message.payload)
    if length or table != MAIN:
        return None
    found = route_attributes(message)
    if GATEWAY not in found:  # a point-to-point or multipath route
        return None
    gateway = format_ip(family, found[GATEWAY])
    if family == socket.AF_INET6 and ip_address(gateway).is_link_local:
        gateway += f"%{socket.if_indextoname(unpack(NUMBER, found[INTERFACE])[0])}"
    return unpack(NUMBER, found[METRIC])[0] if METRIC in found else 0, gateway
