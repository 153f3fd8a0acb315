"""Asks Linux whether any route, in any table, leads through an interface."""

from __future__ import annotations

import socket
from contextlib import closing
from ipaddress import ip_network

from flip.errors import MalformedMessage
from flip.kernel.blocking import outgoing
from flip.kernel.netlink.route_messages import (
    DESTINATION,
    KERNEL,
    ROUTE_HEADER,
    UNICAST,
    route_attributes,
    route_dump,
)
from flip.kernel.netlink.rtnetlink import DONE, ERROR, Message, frame, read_result, split
from flip.kernel.sockets import LARGEST, Sockets


class InterfaceRoutes:
    """Answers without waiting, because the kernel replies synchronously.

    A dump may have to search a million routes. It is therefore repeated only if a destination that
    it has found is no longer routed through the interface.
    """

    def __init__(self, sockets: Sockets) -> None:
        self._sockets = sockets
        self._destinations: dict[tuple[int, int], str] = {}  # by interface index and IP version

    def exist(self, number: int, version: int) -> bool:
        """Return whether the interface with this index has a route; True if that is unknown."""
        destination = self._destinations.pop((number, version), None)
        if destination is None or outgoing(self._sockets, destination) != number:
            try:
                destination = self._search(number, version)
            except OSError, MalformedMessage:
                return True  # a failed query must not move a VIP
        if destination is not None:
            self._destinations[number, version] = destination
        return destination is not None

    def _search(self, number: int, version: int) -> str | None:
        """Dump the routes through an interface, up to the first useful one; see `_destination`."""
        family = socket.AF_INET if version == 4 else socket.AF_INET6
        with closing(self._sockets.netlink(0)) as sock:
            sock.send(frame(route_dump(family=family, interface=number), sequence=1))
            while True:
                for message in split(memoryview(sock.recv(LARGEST))):
                    if message.kind in (DONE, ERROR):
                        if code := read_result(message).errno:
                            raise OSError(code, "cannot list the routes")
                        return None
                    if destination := _destination(message):
                        return destination


def _destination(message: Message) -> str | None:
    """Return an address that a route leads to, or None if the route is of no use for clients."""
    family, prefix, *_, protocol, _scope, kind, _flags = ROUTE_HEADER.unpack_from(message.payload)
    to_own_address = protocol == KERNEL and prefix == 128
    if kind != UNICAST or to_own_address:
        return None
    anywhere = bytes(4 if family == socket.AF_INET else 16)
    packed = bytes(route_attributes(message).get(DESTINATION, anywhere))
    network = ip_network((packed, prefix), strict=False)
    if network.is_link_local or network.is_multicast or network.is_loopback:
        return None
    middle = network[network.num_addresses // 2]
    return str(middle)
