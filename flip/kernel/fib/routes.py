"""Reads and changes routes and rules over netlink.

Each is marked with flip's `PROTOCOL`, and only entries with that mark are listed or deleted.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from ipaddress import ip_network
from typing import Any, TypeVar

from twisted.internet.defer import Deferred

from flip.errors import AddressError
from flip.kernel.fib.routing import ANYWHERE, FORWARDS, Reroute, Route, RoutingState, Rule
from flip.kernel.fib.table_names import table_number
from flip.kernel.interface import PROTOCOL, Link
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.route_messages import (
    BLACKHOLE,
    DELETE_ROUTE,
    DELETE_RULE,
    DESTINATION,
    GATEWAY,
    GET_ROUTE,
    GET_RULE,
    INTERFACE,
    METRIC,
    NEW_ROUTE,
    NEW_RULE,
    ON_LINK,
    ORIGIN,
    ROUTE_HEADER,
    SOURCE,
    TABLE,
    UNICAST,
    route_attributes,
    route_dump,
    route_payload,
)
from flip.kernel.netlink.rtnetlink import (
    ACK,
    APPEND,
    CREATE,
    EXCLUSIVE,
    FAMILIES,
    NUMBER,
    Message,
    Request,
    RequestResult,
    attribute,
    attributes,
    family_of,
    format_ip,
    pack,
    read_number,
    unpack,
)
from flip.kernel.readers import NetlinkReader, TimeSlicer
from flip.kernel.sockets import Sockets, listen_to_routing, socket_error

# Multicast groups for IPv4 and IPv6 routes and rules.
GROUPS = 0x40 | 0x400 | 0x80 | 0x40000
METRICS, LOCKED, MTU = 8, 1, 2  # RTA_METRICS, which nests RTAX_LOCK and RTAX_MTU
SOURCE_NETWORK, INPUT, OUTPUT, FWMARK, FWMASK = 2, 3, 17, 10, 16  # attributes of rules
# Route types, which are also the numbers of the corresponding rule actions.
KINDS = {FORWARDS: UNICAST, "blackhole": BLACKHOLE, "unreachable": 7, "prohibit": 8}
KIND_NAMES = {number: name for name, number in KINDS.items()}
SUPPRESS_PREFIX, UNSET = 14, 0xFFFFFFFF  # FRA_SUPPRESS_PREFIXLEN, and its default
MARK = bytes((PROTOCOL,))
ABSENT = {errno.ESRCH, errno.ENOENT, errno.ENODEV, errno.EAFNOSUPPORT}

T = TypeVar("T")


class LinuxRouting:
    """The Linux implementation of `flip.kernel.fib.routing.Routing`.

    :param links: the interfaces by name.
    :param removed: called when a route or rule was removed or added. Linux does not report every
        route that disappears with an address or an interface.
    :raises AddressError: the notification socket cannot be opened.
    """

    def __init__(
        self,
        reactor: Any,
        sockets: Sockets,
        exchange: KernelRequests,
        links: Mapping[str, Link],
        removed: Callable[[], None],
    ) -> None:
        self._exchange = exchange
        self._links = links
        try:
            sock = sockets.netlink(GROUPS)
            listen_to_routing(sock)
        except OSError as error:
            raise socket_error("Cannot subscribe to route notifications", error) from error
        self._reader = NetlinkReader(
            reactor, sock, TimeSlicer(reactor), lambda datagram: removed(), removed
        )

    def read(self, routes: Sequence[Route]) -> Deferred[RoutingState]:
        """Read the state, and test which of these IPv4 routes are contested."""
        return Deferred.fromCoroutine(self._read(routes))

    async def _read(self, routes: Sequence[Route]) -> RoutingState:
        names = {link.number: name for name, link in self._links.items()}
        installed = await self._list(GET_ROUTE, PROTOCOL, partial(_read_route, names))
        rules = await self._list(GET_RULE, 0, _read_rule)
        probes = await self._exchange.execute_all([_probe(route) for route in routes])
        return RoutingState(
            [*installed, *(rule for rule, _ in rules if rule is not None)],
            {one for one, probe in zip(routes, probes, strict=True) if probe.errno == errno.EEXIST},
            any(suppresses for _, suppresses in rules),
        )

    async def _list(self, kind: int, protocol: int, read: Callable[[Message], T | None]) -> list[T]:
        try:
            return await self._exchange.listing(route_dump(kind, protocol=protocol), read)
        except AddressError as error:
            if kind == GET_RULE and error.errno == errno.EOPNOTSUPP:  # no policy routing
                return []
            raise

    def change(self, changes: Sequence[Reroute]) -> Deferred[list[bool | AddressError]]:
        """Apply changes in order."""
        return Deferred.fromCoroutine(self._change(changes))

    async def _change(self, changes: Sequence[Reroute]) -> list[bool | AddressError]:
        try:
            ended = await self._exchange.execute_all([self._request(change) for change in changes])
        except AddressError as error:  # netlink is unavailable
            return [error] * len(changes)
        return list(map(_result, changes, ended))

    def table_number(self, name: str) -> int | None:
        """Look up a table name in iproute2's files."""
        return table_number(name)

    def close(self) -> None:
        """Stop receiving notifications."""
        self._reader.close()

    def _request(self, change: Reroute) -> Request:
        what, add, last = change
        if isinstance(what, Rule):
            # With EXCLUSIVE, Linux would take a narrower rule for a duplicate.
            flags = ACK | CREATE if add else ACK
            return Request(NEW_RULE if add else DELETE_RULE, flags, _rule(what))
        link = self._links.get(what.dev or "")
        payload = _route(what, link.number if link is not None else 0)
        if not add:
            return Request(DELETE_ROUTE, ACK, payload)
        # Without EXCLUSIVE, IPv6 would merge both routes into one multipath route.
        position = EXCLUSIVE if what.version == 6 else APPEND if last else 0
        return Request(NEW_ROUTE, ACK | CREATE | position, payload)


def _probe(route: Route) -> Request:
    """Return a request that changes nothing, and fails with EEXIST if metric 0 is taken.

    Listing the host's routes would take seconds on a router with a full table.
    """
    ip, _, length = route.to.partition("/")
    numbers = {TABLE: route.table}
    payload = route_payload(pack(ip), int(length), numbers, protocol=PROTOCOL, kind=BLACKHOLE)
    return Request(NEW_ROUTE, ACK | EXCLUSIVE, payload)


class _Fields:
    """The attributes of a listed route or rule."""

    def __init__(self, family: int, message: Message) -> None:
        self._family = family
        self.found = route_attributes(message)
        self.anywhere = ANYWHERE[6 if family == socket.AF_INET6 else 4]

    def number(self, kind: int, default: int = 0) -> int:
        return read_number(self.found, kind, default)

    def ip(self, kind: int) -> str | None:
        return format_ip(self._family, self.found[kind]) if kind in self.found else None

    def name(self, kind: int) -> str | None:
        return os.fsdecode(bytes(self.found[kind]).rstrip(b"\0")) if kind in self.found else None

    def metric(self, kind: int) -> int:
        return read_number(attributes(self.found[METRICS]), kind) if METRICS in self.found else 0

    def network(self, kind: int, length: int) -> str:
        return f"{self.ip(kind)}/{length}" if length else self.anywhere


def _read_route(names: Mapping[int, str], message: Message) -> Route | None:
    family, length, _, _, table, protocol, scope, kind, flags = unpack(
        ROUTE_HEADER, message.payload
    )
    if family not in FAMILIES or protocol != PROTOCOL or kind not in KIND_NAMES:
        return None
    fields = _Fields(family, message)
    return Route(
        to=fields.network(DESTINATION, length),
        # IPv6 lists the routes that discard packets on the loopback interface.
        dev=names.get(fields.number(INTERFACE), "") if kind == UNICAST else None,
        via=fields.ip(GATEWAY),
        src=fields.ip(SOURCE),
        table=fields.number(TABLE, table),
        metric=fields.number(METRIC),
        onlink=bool(flags & ON_LINK),
        kind=KIND_NAMES[kind],
        scope=scope,
        mtu=fields.metric(MTU),
        mtu_locked=bool(fields.metric(LOCKED) & 1 << MTU),
    ).normalized()


def _read_rule(message: Message) -> tuple[Rule | None, bool] | None:
    """Return the rule if it is flip's, and whether it suppresses short prefixes."""
    family, to_length, source_length, _, table, _, _, action, _ = unpack(
        ROUTE_HEADER, message.payload
    )
    if family not in FAMILIES or action not in KIND_NAMES:
        return None
    fields = _Fields(family, message)
    rule = Rule(
        source=fields.network(SOURCE_NETWORK, source_length),
        to=fields.network(DESTINATION, to_length),
        table=fields.number(TABLE, table),
        priority=fields.number(METRIC),
        kind=KIND_NAMES[action],
        fwmark=fields.number(FWMARK),
        fwmask=fields.number(FWMASK),
        iif=fields.name(INPUT),
        oif=fields.name(OUTPUT),
    )
    ours = fields.found.get(ORIGIN, MARK) == MARK  # rules have no mark before Linux 4.17
    return rule.normalized() if ours else None, fields.number(SUPPRESS_PREFIX, UNSET) != UNSET


def _route(route: Route, number: int) -> bytes:
    to = ip_network(route.to)
    scope = route.default_scope if route.scope is None else route.scope
    header = ROUTE_HEADER.pack(
        family_of(to.version), to.prefixlen, 0, 0, 0, PROTOCOL,
        scope, KINDS[route.kind], ON_LINK if route.onlink else 0,
    )  # fmt: skip
    lock = attribute(LOCKED, NUMBER.pack(1 << MTU)) if route.mtu_locked else b""
    return header + b"".join(
        (
            attribute(DESTINATION, to.network_address.packed) if to.prefixlen else b"",
            attribute(TABLE, NUMBER.pack(route.table)),
            attribute(METRIC, NUMBER.pack(route.metric)) if route.metric else b"",
            attribute(INTERFACE, NUMBER.pack(number)) if number else b"",
            attribute(GATEWAY, pack(route.via)) if route.via else b"",
            attribute(SOURCE, pack(route.src)) if route.src else b"",
            attribute(METRICS, lock + attribute(MTU, NUMBER.pack(route.mtu))) if route.mtu else b"",
        )
    )


def _rule(rule: Rule) -> bytes:
    source, to = (None if one is None else ip_network(one) for one in (rule.source, rule.to))
    lengths = (0 if network is None else network.prefixlen for network in (to, source))
    header = ROUTE_HEADER.pack(family_of(rule.version), *lengths, 0, 0, 0, 0, KINDS[rule.kind], 0)
    return header + b"".join(
        (
            attribute(DESTINATION, to.network_address.packed) if to else b"",
            attribute(SOURCE_NETWORK, source.network_address.packed) if source else b"",
            attribute(TABLE, NUMBER.pack(rule.table)),
            attribute(METRIC, NUMBER.pack(rule.priority)),
            attribute(ORIGIN, MARK),
            attribute(FWMARK, NUMBER.pack(rule.fwmark)) if rule.fwmark else b"",
            attribute(FWMASK, NUMBER.pack(rule.fwmask)) if rule.fwmask else b"",
            attribute(INPUT, os.fsencode(rule.iif) + b"\0") if rule.iif else b"",
            attribute(OUTPUT, os.fsencode(rule.oif) + b"\0") if rule.oif else b"",
        )
    )


def _result(change: Reroute, result: RequestResult) -> bool | AddressError:
    if result.errno == 0:
        return True
    if result.errno == errno.EEXIST:
        return AddressError("a different route has the same metric", errno.EEXIST)
    if result.errno in ABSENT and not change.there:
        return False
    return AddressError(str(result), result.errno)
