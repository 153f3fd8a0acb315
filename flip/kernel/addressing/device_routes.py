"""The host's IPv4 routes through an interface that has no IPv4 address except VIPs.

Linux deletes all of them together with the interface's last address, so flip adds them again. Those
that need a VIP, as their source or to reach their gateway, are then rejected.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Sequence
from typing import NamedTuple

from flip.kernel.addressing.table import Table
from flip.kernel.interface import PROTOCOL, AddAddress, RemoveAddress, is_macvlan
from flip.kernel.netlink.route_messages import (
    INTERFACE,
    KERNEL,
    NEW_ROUTE,
    ON_LINK,
    ROUTE_HEADER,
    route_dump,
)
from flip.kernel.netlink.rtnetlink import (
    ACK,
    APPEND,
    CREATE,
    NUMBER,
    Message,
    Request,
    attributes,
    family_of,
    unpack,
)

NEXT_HOP = 30  # RTA_NH_ID: such a route does not depend on the interface's addresses


class SavedRoute(NamedTuple):
    """A route, as the request that adds it again."""

    scope: int
    request: Request


def emptied(changes: Sequence[AddAddress | RemoveAddress], table: Table) -> set[int]:
    """Return the indexes of the interfaces whose last IPv4 address these changes may delete."""
    # Adding an address that has stopped receiving deletes it first; see `plans._replacing`.
    deleted = {
        change.address
        for change in changes
        if isinstance(change, RemoveAddress) or change.address in table.not_receiving
    }
    names = {address.interface for address in deleted if address.version == 4} & table.links.keys()
    # Rule out each interface on which an IPv4 address stays.
    for address in table.addresses:
        if not names:
            break
        if (
            address.version == 4
            and address not in deleted
            and not _may_be_anchor(address.ip, address.prefix)
        ):
            names.discard(address.interface)
    return {table.links[name].number for name in names if not is_macvlan(name)}


def has_own_ipv4(interface: str, table: Table, vips: Container[str]) -> bool:
    """Return whether an interface keeps an IPv4 address, and so its routes, without flip's."""
    for address, assigned in table.addresses.items():
        if address.interface != interface or address.version != 4:
            continue
        # Before Linux 5.18, flip's loopback addresses have no mark. None is in 127.0.0.0/16.
        is_anchor = address.ip.startswith("127.") and not address.ip.startswith("127.0.")
        if not (assigned.marked or is_anchor or address.ip in vips):
            return True
    return False


def routes_through(number: int, version: int = 4) -> Request:
    """Return a request to dump an interface's routes of one IP version, in all tables."""
    return route_dump(family=family_of(version), interface=number)


def read_route(number: int, message: Message) -> SavedRoute | None:
    """Parse a dump entry; return None unless it is a route of the host through this interface."""
    *header, flags = unpack(ROUTE_HEADER, message.payload)
    *_, protocol, scope, _kind = header
    packed_fields = message.payload[ROUTE_HEADER.size :]
    fields = attributes(packed_fields)
    if protocol in (KERNEL, PROTOCOL) or NEXT_HOP in fields:
        return None
    if bytes(fields.get(INTERFACE, b"")) != NUMBER.pack(number):
        return None
    settable_flags = flags & ON_LINK  # the others only report the route's state
    payload = ROUTE_HEADER.pack(*header, settable_flags) + packed_fields
    return SavedRoute(scope, Request(NEW_ROUTE, ACK | CREATE | APPEND, payload))


def restoring(routes: Iterable[SavedRoute]) -> list[Request]:
    """Return the requests that add routes, each after those that lead to its gateway."""
    # A higher scope is a nearer one: direct routes (253) come before those with a gateway (0).
    return [route.request for route in sorted(routes, key=lambda route: -route.scope)]


def _may_be_anchor(ip: str, prefix: int) -> bool:
    """Return whether an address may be an anchor, which is removed with its last VIP."""
    return prefix == 32 and ip.startswith("127.")
