"""The netlink format of routes and rules, as in <linux/rtnetlink.h> and <linux/fib_rules.h>."""

from __future__ import annotations

import socket
import struct
from collections.abc import Mapping

from flip.kernel.netlink.rtnetlink import DUMP, NUMBER, Message, Request, attribute, attributes

NEW_ROUTE = 24
DELETE_ROUTE = 25
GET_ROUTE = 26
NEW_RULE = 32
DELETE_RULE = 33
GET_RULE = 34
# struct rtmsg: family, destination and source prefix lengths, TOS, table, protocol, scope, type,
# flags. A rule's header, struct fib_rule_hdr, has the same layout.
ROUTE_HEADER = struct.Struct("=BBBBBBBBI")
# Attributes (RTA_*); destination, table and priority have the same number in routes and rules.
DESTINATION = 1
INTERFACE = 4
GATEWAY = 5
METRIC = 6  # RTA_PRIORITY
SOURCE = 7  # RTA_PREFSRC
TABLE = 15
VIA = 18  # a gateway of the other IP version, after two bytes for its address family
EXPIRES = 23
ORIGIN = 21  # FRA_PROTOCOL, of a rule
KERNEL = 2  # the protocol of the routes that come and go with an address or an interface
# Route types (RTN_*).
UNICAST = 1
LOCAL = 2
BLACKHOLE = 6

LINK_SCOPE = 253  # RT_SCOPE_LINK
ON_LINK = 4  # RTNH_F_ONLINK: use the gateway even though no route leads to it


def route_header(
    family: int,
    *,
    prefix: int = 0,
    source_prefix: int = 0,
    table: int = 0,
    protocol: int = 0,
    scope: int = 0,
    kind: int = 0,
    flags: int = 0,
) -> bytes:
    """Encode a `ROUTE_HEADER`; for a rule, `kind` is its action."""
    tos = 0
    return ROUTE_HEADER.pack(
        family, prefix, source_prefix, tos, table, protocol, scope, kind, flags
    )


def route_payload(
    destination: bytes,
    prefix: int,
    numbers: Mapping[int, int | None],
    *,
    table: int = 0,
    protocol: int = 0,
    scope: int = 0,
    kind: int = 0,
) -> bytes:
    """Encode a route to a packed IP address or network.

    :param numbers: the 32-bit attributes, of which those that are None are omitted.
    """
    family = socket.AF_INET if len(destination) == 4 else socket.AF_INET6
    # Source prefix, TOS and flags are 0. This runs per address, so it avoids `route_header`.
    header = ROUTE_HEADER.pack(family, prefix, 0, 0, table, protocol, scope, kind, 0)
    return header + attribute(DESTINATION, destination) + _numbers(numbers)


def route_dump(
    kind: int = GET_ROUTE,
    family: int = socket.AF_UNSPEC,
    *,
    protocol: int = 0,
    interface: int | None = None,
    table: int | None = None,
) -> Request:
    """Return a request to dump routes or rules; before Linux 4.20, the keywords do not filter."""
    header = route_header(family, protocol=protocol)
    return Request(kind, DUMP, header + _numbers({INTERFACE: interface, TABLE: table}))


def route_attributes(message: Message) -> dict[int, memoryview]:
    """Return the attributes of a route or rule.

    :raises MalformedMessage: an attribute is truncated.
    """
    return attributes(message.payload[ROUTE_HEADER.size :])


def _numbers(numbers: Mapping[int, int | None]) -> bytes:
    return b"".join(
        attribute(kind, NUMBER.pack(value)) for kind, value in numbers.items() if value is not None
    )
