"""Temporary copies of the routes and rules that disappear when a daemon stops.

A copy has a protocol number of its own, so neither daemon deletes it. The copy of a route also has
a slightly higher metric, so it neither blocks nor overrides the route that the next daemon adds.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterator, Mapping
from ipaddress import ip_address, ip_interface

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.interface import PROTOCOL, Address
from flip.kernel.netlink.route_messages import (
    DELETE_ROUTE,
    DELETE_RULE,
    DESTINATION,
    GET_ROUTE,
    GET_RULE,
    INTERFACE,
    KERNEL,
    METRIC,
    NEW_ROUTE,
    NEW_RULE,
    ON_LINK,
    ORIGIN,
    ROUTE_HEADER,
    TABLE,
    route_attributes,
    route_dump,
)
from flip.kernel.netlink.rtnetlink import (
    ACK,
    CREATE,
    FAMILIES,
    NUMBER,
    Message,
    Request,
    attribute,
    unpack,
)
from flip.kernel.sockets import HostSockets

COPY = PROTOCOL + 1  # the protocol number of the copies
KEEPALIVED = (18, 112)  # its protocol number, and that of its earlier versions
DAEMONS = (*KEEPALIVED, PROTOCOL)
BEHIND = 2  # added to the metric; flip itself installs a route of metric 0 with metric 1
RULE_SOURCE = 2  # FRA_SRC
MAIN = 254  # RT_TABLE_MAIN
CACHE_INFO = 12  # an attribute that only the kernel sets

_Entry = tuple[tuple[int, ...], dict[int, bytes]]  # the header fields and attributes


def add_copies(
    kernel: BlockingRequests, addresses: Collection[Address], parents: Mapping[int, int]
) -> None:
    """Copy the daemons' routes and rules, and the routes to the subnets of these addresses.

    :param parents: the index of each macvlan's parent, which outlasts the macvlan.
    :raises AddressError: the kernel refuses a copy.
    """
    subnets = {ip_interface((one.ip, one.prefix)).network for one in addresses}
    prefixes = {
        (one.network_address.packed, one.prefixlen) for one in subnets if one.num_addresses > 1
    }
    routes = [
        (header, found)
        for header, found in _routes(kernel, KERNEL)
        if (found.get(DESTINATION), header[1]) in prefixes
    ]
    routes += [route for protocol in DAEMONS for route in _routes(kernel, protocol)]
    requests = [Request(NEW_ROUTE, ACK | CREATE, _copy(*route, parents)) for route in routes]
    requests += [
        Request(NEW_RULE, ACK | CREATE, _payload(header, found | {ORIGIN: bytes((COPY,))}))
        for header, found in _rules(kernel, DAEMONS)
    ]
    for request in requests:
        (result,) = kernel.execute([request])
        if result.errno not in (0, errno.EEXIST):
            raise AddressError(f"Cannot copy a route or rule: {result}.", result.errno)


def remove_copies(kernel: BlockingRequests) -> None:
    """Remove all copies, including those of a command that was killed."""
    requests = [Request(DELETE_RULE, ACK, _payload(*rule)) for rule in _rules(kernel, (COPY,))]
    requests += [Request(DELETE_ROUTE, ACK, _payload(*route)) for route in _routes(kernel, COPY)]
    for request in requests:
        kernel.execute([request])  # it fails if the entry has just vanished with its interface


def keepalived_routes() -> set[str]:
    """Describe keepalived's routes and rules by their networks and table.

    :raises AddressError: netlink fails.
    """
    with BlockingRequests(HostSockets()) as kernel:
        routes = [route for protocol in KEEPALIVED for route in _routes(kernel, protocol)]
        return _described(routes, _rules(kernel, KEEPALIVED))


def lasting_routes() -> set[str]:
    """Describe all routes and rules in the same way, except the copies.

    :raises AddressError: netlink fails.
    """
    with BlockingRequests(HostSockets()) as kernel:
        routes = [route for route in _dump(kernel, GET_ROUTE, 0) if route[0][5] != COPY]
        return _described(routes, _rules(kernel, {*range(256)} - {COPY}))


def _described(routes: list[_Entry], rules: list[_Entry]) -> set[str]:
    described = set()
    for kind, entries in (("route", routes), ("rule", rules)):
        for (family, to, origin, _, table, *_), found in entries:
            words = [f"the IPv{4 if family == socket.AF_INET else 6} {kind}"]
            for word, key, prefix in (("from", RULE_SOURCE, origin), ("to", DESTINATION, to)):
                words += [f"{word} {ip_address(found[key])}/{prefix}"] if key in found else []
            words += ["to default"] if kind == "route" and DESTINATION not in found else []
            (number,) = NUMBER.unpack(found[TABLE]) if TABLE in found else (table,)
            words += [f"of table {number}"] if number not in (0, MAIN) else []
            described.add(" ".join(words))
    return described


def _copy(header: tuple[int, ...], found: dict[int, bytes], parents: Mapping[int, int]) -> bytes:
    (metric,) = NUMBER.unpack(found.get(METRIC, bytes(4)))
    changed = {METRIC: NUMBER.pack(min(metric + BEHIND, 0xFFFFFFFF))}
    if INTERFACE in found:
        (number,) = NUMBER.unpack(found[INTERFACE])
        changed[INTERFACE] = NUMBER.pack(parents.get(number, number))
    return _payload((*header[:5], COPY, *header[6:]), found | changed)


def _routes(kernel: BlockingRequests, protocol: int) -> Iterator[_Entry]:
    for header, found in _dump(kernel, GET_ROUTE, protocol):
        if header[5] == protocol:
            found.pop(CACHE_INFO, None)
            yield (*header[:-1], header[-1] & ON_LINK), found  # other flags are the kernel's state


def _rules(kernel: BlockingRequests, protocols: Collection[int]) -> list[_Entry]:
    try:
        rules = _dump(kernel, GET_RULE, 0)
    except AddressError as error:
        if error.errno != errno.EOPNOTSUPP:  # no policy routing
            raise
        return []
    return [rule for rule in rules if rule[1].get(ORIGIN, b"\0")[0] in protocols]


def _dump(kernel: BlockingRequests, kind: int, protocol: int) -> list[_Entry]:
    return kernel.listing(route_dump(kind, protocol=protocol), _read)


def _read(message: Message) -> _Entry | None:
    header = unpack(ROUTE_HEADER, message.payload)
    found = route_attributes(message)
    entry = header, {kind: bytes(value) for kind, value in found.items()}
    return entry if header[0] in FAMILIES else None


def _payload(header: tuple[int, ...], found: Mapping[int, bytes]) -> bytes:
    return ROUTE_HEADER.pack(*header) + b"".join(attribute(*one) for one in found.items())
