"""Asks Linux through which interface it would send a packet."""

from __future__ import annotations

import socket

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.netlink.route_messages import DESTINATION, GET_ROUTE, INTERFACE, ROUTE_HEADER
from flip.kernel.netlink.rtnetlink import ACK, NUMBER, Message, Request, attribute, attributes, pack
from flip.kernel.sockets import Sockets


def outgoing(sockets: Sockets, ip: str) -> int | None:
    """Return the index of the interface for a destination, or None; Linux answers at once."""
    packed, family = pack(ip), socket.AF_INET6 if ":" in ip else socket.AF_INET
    header = ROUTE_HEADER.pack(family, 8 * len(packed), 0, 0, 0, 0, 0, 0, 0)
    request = Request(GET_ROUTE, ACK, header + attribute(DESTINATION, packed))
    try:
        with BlockingRequests(sockets) as kernel:
            return next(iter(kernel.listing(request, _interface)), None)
    except AddressError:  # there is no route
        return None


def _interface(message: Message) -> int | None:
    found = attributes(message.payload[ROUTE_HEADER.size :])
    return NUMBER.unpack(found[INTERFACE])[0] if INTERFACE in found else None
