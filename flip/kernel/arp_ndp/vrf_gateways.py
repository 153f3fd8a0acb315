"""Lists the IPv4 gateways in the table of a VRF, which /proc/net/route omits."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import closing
from itertools import islice

from flip.errors import AddressError, MalformedMessage
from flip.kernel.netlink.route_messages import GET_ROUTE, INTERFACE, ROUTE_HEADER, TABLE
from flip.kernel.netlink.rtnetlink import (
    DONE,
    DUMP,
    ERROR,
    NUMBER,
    Request,
    attribute,
    attributes,
    frame,
    split,
)
from flip.kernel.sockets import LARGEST, HostSockets, Sock

GATEWAY = 5  # RTA_GATEWAY


def gateways_in(table: int, number: int, most: int) -> list[bytes]:
    """Return the distinct gateways of the interface with this index.

    The kernel replies synchronously, so this does not wait.

    :param most: how many routes to read.
    :raises AddressError: netlink I/O fails.
    """
    wanted = {TABLE: NUMBER.pack(table), INTERFACE: NUMBER.pack(number)}
    payload = ROUTE_HEADER.pack(socket.AF_INET, 0, 0, 0, 0, 0, 0, 0, 0) + attribute(
        TABLE, wanted[TABLE]
    )
    try:
        with closing(HostSockets().netlink(0)) as sock:
            sock.send(frame(Request(GET_ROUTE, DUMP, payload), 1))
            found = [
                bytes(route[GATEWAY])
                for route in islice(_routes(sock), most)
                if GATEWAY in route
                and all(bytes(route.get(one, b"")) == wanted[one] for one in wanted)
            ]
    except (OSError, MalformedMessage) as error:
        raise AddressError(f"Cannot list the routes of table {table}: {error}.") from error
    return list(dict.fromkeys(found))


def _routes(sock: Sock) -> Iterator[dict[int, memoryview]]:
    while True:
        for message in split(memoryview(sock.recv(LARGEST))):
            if message.kind in (DONE, ERROR):  # an error means that the table does not exist yet
                return
            yield attributes(message.payload[ROUTE_HEADER.size :])
