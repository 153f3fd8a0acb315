"""Makes temporary copies of the routes and rules that disappear when a daemon stops.

`hold` adds the copies before the old daemon stops, and removes them at the end of the cutover. A
copy has a protocol number of its own, so neither daemon deletes it. The copy of a route also has a
slightly higher metric, so it neither blocks nor overrides the route that the next daemon adds.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping
from ipaddress import ip_address, ip_interface, ip_network
from typing import NamedTuple

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.fib.routes import FWMARK, FWMASK, INPUT, OUTPUT
from flip.kernel.interface import PROTOCOL, Address
from flip.kernel.netlink.route_messages import (
    DELETE_ROUTE,
    DELETE_RULE,
    DESTINATION,
    GATEWAY,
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
    all_links,
    attribute,
    read_new_link,
    text,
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
_ANY_PROTOCOL = 0  # in a dump
_ALL_PROTOCOLS = frozenset(range(256))  # the number has one byte
_HIGHEST_METRIC = 0xFFFFFFFF
_WHOLE_MARK = 0xFFFFFFFF  # the default mask of a fwmark


class _Header(NamedTuple):
    """The fields of `ROUTE_HEADER`. A rule has the same layout, but no protocol or scope there."""

    family: int
    destination_prefix: int
    source_prefix: int
    tos: int
    table: int
    protocol: int
    scope: int
    type: int
    flags: int


class _Entry(NamedTuple):
    """A route or rule, with its netlink attributes by type."""

    header: _Header
    attributes: dict[int, bytes]


def add_copies(
    kernel: BlockingRequests, addresses: Collection[Address], parents: Mapping[int, int]
) -> None:
    """Copy the daemons' routes and rules, and the routes to the subnets of these addresses.

    :param parents: the index of each macvlan's parent, which outlasts the macvlan.
    :raises AddressError: the kernel refuses a copy.
    """
    routes = _subnet_routes(kernel, addresses)
    routes += [route for protocol in DAEMONS for route in _routes(kernel, protocol)]
    requests = [Request(NEW_ROUTE, ACK | CREATE, _route_copy(route, parents)) for route in routes]
    requests += [
        Request(NEW_RULE, ACK | CREATE, _rule_copy(rule)) for rule in _rules(kernel, DAEMONS)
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
    """Describe keepalived's routes and rules, without what may differ in flip's replacements.

    That is the metric or priority, and the name of a macvlan.

    :raises AddressError: netlink fails.
    """
    with BlockingRequests(HostSockets()) as kernel:
        routes = [route for protocol in KEEPALIVED for route in _routes(kernel, protocol)]
        return _described(kernel, routes, _rules(kernel, KEEPALIVED))


def lasting_routes() -> set[str]:
    """Describe all routes and rules in the same way, except the copies.

    :raises AddressError: netlink fails.
    """
    with BlockingRequests(HostSockets()) as kernel:
        all_routes = _dump(kernel, GET_ROUTE, _ANY_PROTOCOL)
        routes = [route for route in all_routes if route.header.protocol != COPY]
        return _described(kernel, routes, _rules(kernel, _ALL_PROTOCOLS - {COPY}))


def _subnet_routes(kernel: BlockingRequests, addresses: Collection[Address]) -> list[_Entry]:
    """Return the routes that the kernel has added for the subnets of these addresses."""
    subnets = {ip_interface((address.ip, address.prefix)).network for address in addresses}
    prefixes = {
        (subnet.network_address.packed, subnet.prefixlen)
        for subnet in subnets
        if subnet.num_addresses > 1
    }
    return [
        route
        for route in _routes(kernel, KERNEL)
        if (route.attributes.get(DESTINATION), route.header.destination_prefix) in prefixes
    ]


def _described(kernel: BlockingRequests, routes: list[_Entry], rules: list[_Entry]) -> set[str]:
    names = _lasting_names(kernel)
    described = {_description("route", route, _next_hop(route, names)) for route in routes}
    return described | {_description("rule", rule, _selectors(rule, names)) for rule in rules}


def _lasting_names(kernel: BlockingRequests) -> dict[int | str, str]:
    """Return the name of each interface, or of a macvlan's parent, by its index and its name."""
    links = kernel.listing(all_links(), read_new_link)
    own_names = {link.number: link.name for link in links}
    names: dict[int | str, str] = {}
    for link in links:
        number = link.lower or link.number
        name = own_names.get(number) or str(number)  # a parent can be outside this container
        names[link.number] = name
        if link.name:
            names[link.name] = name
    return names


def _next_hop(route: _Entry, names: Mapping[int | str, str]) -> Iterator[str]:
    """Yield the gateway of a route, or else its interface; nothing if it has several next hops."""
    if GATEWAY in route.attributes:
        yield f"via {ip_address(route.attributes[GATEWAY])}"
    elif INTERFACE in route.attributes:
        (number,) = NUMBER.unpack(route.attributes[INTERFACE])
        yield f"dev {names.get(number, number)}"


def _selectors(rule: _Entry, names: Mapping[int | str, str]) -> Iterator[str]:
    """Yield the mark and the interfaces by which a rule selects packets."""
    attributes = rule.attributes
    if FWMASK in attributes:  # Linux reports a mask with every mark, but omits a mark of 0
        (mark,) = NUMBER.unpack(attributes.get(FWMARK, NUMBER.pack(0)))
        (mask,) = NUMBER.unpack(attributes[FWMASK])
        yield f"fwmark {mark:#x}" if mask == _WHOLE_MARK else f"fwmark {mark:#x}/{mask:#x}"
    for keyword, kind in (("iif", INPUT), ("oif", OUTPUT)):
        if kind in attributes:
            name = text(memoryview(attributes[kind]))
            yield f"{keyword} {names.get(name, name)}"


def _description(kind: str, entry: _Entry, details: Iterable[str]) -> str:
    """Return a phrase such as "the IPv4 route to 192.0.2.0/24 dev eth0 of table 7"."""
    header, attributes = entry
    words = [f"the IPv{4 if header.family == socket.AF_INET else 6} {kind}"]
    if RULE_SOURCE in attributes:
        words.append(f"from {_network(attributes[RULE_SOURCE], header.source_prefix)}")
    if DESTINATION in attributes:
        words.append(f"to {_network(attributes[DESTINATION], header.destination_prefix)}")
    elif kind == "route":
        words.append("to default")
    words += details
    table = header.table
    if TABLE in attributes:  # the header has room only for numbers up to 255
        (table,) = NUMBER.unpack(attributes[TABLE])
    if table not in (0, MAIN):  # 0 is a rule without a table
        words.append(f"of table {table}")
    return " ".join(words)


def _network(packed: bytes, prefix: int) -> str:
    """Return a network without its host bits, which Linux stores in a rule but ignores."""
    return str(ip_network((packed, prefix), strict=False))


def _route_copy(route: _Entry, parents: Mapping[int, int]) -> bytes:
    """Return the payload that adds the copy of a route, on the parent if it uses a macvlan."""
    header, attributes = route
    (metric,) = NUMBER.unpack(attributes.get(METRIC, NUMBER.pack(0)))
    changed = {METRIC: NUMBER.pack(min(metric + BEHIND, _HIGHEST_METRIC))}
    if INTERFACE in attributes:
        (number,) = NUMBER.unpack(attributes[INTERFACE])
        changed[INTERFACE] = NUMBER.pack(parents.get(number, number))
    return _payload(header._replace(protocol=COPY), attributes | changed)


def _rule_copy(rule: _Entry) -> bytes:
    return _payload(rule.header, rule.attributes | {ORIGIN: bytes((COPY,))})


def _routes(kernel: BlockingRequests, protocol: int) -> Iterator[_Entry]:
    """Yield the routes of a protocol, without what only the kernel may set."""
    for header, attributes in _dump(kernel, GET_ROUTE, protocol):
        if header.protocol == protocol:
            attributes.pop(CACHE_INFO, None)
            # The other flags are the kernel's state.
            yield _Entry(header._replace(flags=header.flags & ON_LINK), attributes)


def _rules(kernel: BlockingRequests, protocols: Collection[int]) -> list[_Entry]:
    try:
        rules = _dump(kernel, GET_RULE, _ANY_PROTOCOL)
    except AddressError as error:
        if error.errno != errno.EOPNOTSUPP:  # no policy routing
            raise
        return []
    # The attribute ORIGIN has a rule's protocol number, in one byte.
    return [rule for rule in rules if rule.attributes.get(ORIGIN, b"\0")[0] in protocols]


def _dump(kernel: BlockingRequests, kind: int, protocol: int) -> list[_Entry]:
    return kernel.listing(route_dump(kind, protocol=protocol), _read)


def _read(message: Message) -> _Entry | None:
    header = _Header(*unpack(ROUTE_HEADER, message.payload))
    attributes = {kind: bytes(value) for kind, value in route_attributes(message).items()}
    return _Entry(header, attributes) if header.family in FAMILIES else None


def _payload(header: _Header, attributes: Mapping[int, bytes]) -> bytes:
    encoded = (attribute(kind, value) for kind, value in attributes.items())
    return ROUTE_HEADER.pack(*header) + b"".join(encoded)
