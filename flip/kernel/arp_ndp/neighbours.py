"""Looks up neighbours in the kernel's ARP and NDP caches."""

from __future__ import annotations

import socket
import struct
from collections.abc import Collection
from functools import partial

from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.rtnetlink import (
    DUMP,
    FAMILIES,
    Message,
    Request,
    attributes,
    format_ip,
    unpack,
)

GET_NEIGHBOUR = 30  # RTM_GETNEIGH
NEIGHBOUR_HEADER = struct.Struct("=B3xiHBB")  # ndmsg: family, interface, state, flags, type
DESTINATION = 1  # the attribute NDA_DST
LINK_LAYER = 2  # the attribute NDA_LLADDR
NO_ARP = 0x40  # NUD_NOARP, the state of an entry that is not a host, such as a multicast group
ALL = Request(GET_NEIGHBOUR, DUMP, NEIGHBOUR_HEADER.pack(socket.AF_UNSPEC, 0, 0, 0, 0))


async def cached_ips(exchange: KernelRequests, mac: str) -> list[str]:
    """Return the IP addresses that this host has resolved to a MAC address, IPv4 first.

    :raises AddressError: the dump fails.
    """
    return await exchange.listing(ALL, partial(_ip_of, mac))


async def cached_on(exchange: KernelRequests, interfaces: Collection[int]) -> list[str]:
    """Return the IP addresses that this host has resolved, or tried to, on these interfaces.

    :raises AddressError: the dump fails.
    """
    return await exchange.listing(ALL, partial(_ip_on, interfaces))


def _ip_on(interfaces: Collection[int], message: Message) -> str | None:
    family, interface, state, _, _ = unpack(NEIGHBOUR_HEADER, message.payload)
    if family not in FAMILIES or interface not in interfaces or state & NO_ARP:
        return None
    return format_ip(family, attributes(message.payload[NEIGHBOUR_HEADER.size :])[DESTINATION])


def _ip_of(mac: str, message: Message) -> str | None:
    family, *_ = unpack(NEIGHBOUR_HEADER, message.payload)
    fields = attributes(message.payload[NEIGHBOUR_HEADER.size :])
    if family not in FAMILIES or bytes(fields.get(LINK_LAYER, b"")).hex(":") != mac:
        return None
    return format_ip(family, fields[DESTINATION])
