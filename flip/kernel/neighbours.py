"""Looks up a neighbour's IP addresses by its MAC address, in the kernel's ARP and NDP caches."""

from __future__ import annotations

import socket
import struct
from functools import partial

from flip.kernel.exchange import KernelRequests
from flip.kernel.rtnetlink import DUMP, FAMILIES, Message, Request, attributes, spelling, unpack

GET_NEIGHBOUR = 30
NEIGHBOUR_HEADER = struct.Struct("=B3xiHBB")  # family, interface, state, flags, type
DESTINATION, LINK_LAYER = 1, 2  # attributes


async def cached_ips(exchange: KernelRequests, mac: str) -> list[str]:
    """Return the IP addresses that this host has resolved to a MAC address, IPv4 first.

    :raises AddressError: the dump fails.
    """
    request = Request(GET_NEIGHBOUR, DUMP, NEIGHBOUR_HEADER.pack(socket.AF_UNSPEC, 0, 0, 0, 0))
    return await exchange.listing(request, partial(_ip_of, mac))


def _ip_of(mac: str, message: Message) -> str | None:
    family = unpack(NEIGHBOUR_HEADER, message.payload)[0]
    found = attributes(message.payload[NEIGHBOUR_HEADER.size :])
    if family not in FAMILIES or bytes(found.get(LINK_LAYER, b"")).hex(":") != mac:
        return None
    return spelling(family, found[DESTINATION])
