"""Reads and changes routes and rules over netlink.

Each is marked with flip's `PROTOCOL`, and only entries with that mark are listed or deleted. Before
Linux 4.17, rules cannot have a mark, so every rule is listed as if it were flip's.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from ipaddress import ip_network
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred

from flip.base.time_slicer import TimeSlicer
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
    route_header,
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
from flip.kernel.readers import NetlinkReader
from flip.kernel.sockets import Sockets, listen_to_routing, socket_error

# The multicast groups RTNLGRP_IPV4_ROUTE, _IPV6_ROUTE, _IPV4_RULE and _IPV6_RULE.
GROUPS = 0x40 | 0x400 | 0x80 | 0x40000
METRICS = 8  # RTA_METRICS, which nests the next two
LOCKED = 1  # RTAX_LOCK, with one bit for each locked metric
MTU = 2  # RTAX_MTU
# Attributes of rules. `DESTINATION` and `TABLE` are the same as for routes.
_RULE_PRIORITY = METRIC  # FRA_PRIORITY
_RULE_PROTOCOL = ORIGIN  # FRA_PROTOCOL
SOURCE_NETWORK = 2  # FRA_SRC
INPUT = 3  # FRA_IIFNAME
FWMARK = 10
SUPPRESS_PREFIX = 14  # FRA_SUPPRESS_PREFIXLEN
FWMASK = 16
OUTPUT = 17  # FRA_OIFNAME
UNSET = 0xFFFFFFFF  # the default of SUPPRESS_PREFIX
# Route types, which are also the numbers of the corresponding rule actions.
KINDS = {FORWARDS: UNICAST, "blackhole": BLACKHOLE, "unreachable": 7, "prohibit": 8}
KIND_NAMES = {number: name for name, number in KINDS.items()}
MARK = bytes((PROTOCOL,))
# The errors with which a deletion says that there is nothing to delete.
ABSENT = {errno.ESRCH, errno.ENOENT, errno.ENODEV, errno.EAFNOSUPPORT}


class LinuxRouting:
    """The Linux implementation of `flip.kernel.fib.routing.Routing`.

    :param links: the interfaces by name.
    :param removed: despite its name, called for every change of a route or rule, and when
        notifications were lost. Linux does not report every route that disappears with an address
        or an interface.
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
            reactor, sock, TimeSlicer(reactor), received=lambda datagram: removed(), lost=removed
        )

    def read(self, routes: Sequence[Route]) -> Deferred[RoutingState]:
        """Read the state, and test which of these IPv4 routes are contested."""
        return Deferred.fromCoroutine(self._read(routes))

    async def _read(self, routes: Sequence[Route]) -> RoutingState:
        names = {link.number: name for name, link in self._links.items()}
        installed = await self._list(GET_ROUTE, PROTOCOL, partial(_read_route, names))
        rules = await self._list(GET_RULE, protocol=0, read=_read_rule)  # those of any origin
        probes = await self._exchange.execute_all([_probe(route) for route in routes])
        probed = zip(routes, probes, strict=True)
        return RoutingState(
            installed=[*installed, *(rule.own for rule in rules if rule.own is not None)],
            contested={route for route, probe in probed if probe.errno == errno.EEXIST},
            suppresses_prefixes=any(rule.suppresses_prefixes for rule in rules),
        )

    async def _list[T](
        self, kind: int, protocol: int, read: Callable[[Message], T | None]
    ) -> list[T]:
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
            results = await self._exchange.execute_all(
                [self._request(change) for change in changes]
            )
        except AddressError as error:  # netlink is unavailable
            return [error] * len(changes)
        return list(map(_result, changes, results, strict=True))

    def table_number(self, name: str) -> int | None:
        """Look up a table name in iproute2's files."""
        return table_number(name)

    def close(self) -> None:
        """Stop receiving notifications."""
        self._reader.close()

    def _request(self, change: Reroute) -> Request:
        entry = change.what
        add = change.there  # whether the entry is to be there afterwards
        if isinstance(entry, Rule):
            # With EXCLUSIVE, Linux would take a narrower rule for a duplicate.
            flags = ACK | CREATE if add else ACK
            return Request(NEW_RULE if add else DELETE_RULE, flags, _rule(entry))
        link = self._links.get(entry.dev or "")
        payload = _route(entry, link.number if link is not None else 0)
        if not add:
            return Request(DELETE_ROUTE, ACK, payload)
        if entry.version == 6:
            position = EXCLUSIVE  # or Linux would merge both routes into one multipath route
        elif change.last:
            position = APPEND
        else:
            position = 0  # in front of the routes with the same metric
        return Request(NEW_ROUTE, ACK | CREATE | position, payload)


def _probe(route: Route) -> Request:
    """Return a request that changes nothing, and fails with EEXIST if metric 0 is taken.

    Without the flag CREATE, the kernel only looks for a route to the same destination and with the
    same metric. Listing the host's routes would take seconds on a router with a full table.
    """
    ip, _, length = route.to.partition("/")
    numbers = {TABLE: route.table}
    payload = route_payload(pack(ip), int(length), numbers, protocol=PROTOCOL, kind=BLACKHOLE)
    return Request(NEW_ROUTE, ACK | EXCLUSIVE, payload)


class _Fields:
    """The attributes of a listed route or rule."""

    def __init__(self, family: int, message: Message) -> None:
        self._family = family
        self.by_kind = route_attributes(message)
        self.anywhere = ANYWHERE[6 if family == socket.AF_INET6 else 4]

    def number(self, kind: int, default: int = 0) -> int:
        return read_number(self.by_kind, kind, default)

    def ip(self, kind: int) -> str | None:
        return format_ip(self._family, self.by_kind[kind]) if kind in self.by_kind else None

    def name(self, kind: int) -> str | None:
        return (
            os.fsdecode(bytes(self.by_kind[kind]).rstrip(b"\0")) if kind in self.by_kind else None
        )

    def metric(self, kind: int) -> int:
        return (
            read_number(attributes(self.by_kind[METRICS]), kind) if METRICS in self.by_kind else 0
        )

    def network(self, kind: int, length: int) -> str:
        return f"{self.ip(kind)}/{length}" if length else self.anywhere


def _read_route(names: Mapping[int, str], message: Message) -> Route | None:
    """Parse a dump entry; return None unless it is one of flip's routes."""
    family, length, _source_length, _tos, table, protocol, scope, kind, flags = unpack(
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
        mtu_locked=bool(fields.metric(LOCKED) & (1 << MTU)),
    ).normalized()


class _ListedRule(NamedTuple):
    """What matters about one of the host's rules."""

    own: Rule | None  # the rule, if it is flip's
    suppresses_prefixes: bool  # whether it has `suppress_prefixlength`


def _read_rule(message: Message) -> _ListedRule | None:
    """Parse a dump entry; return None for a family or an action that flip does not use."""
    family, to_length, source_length, _tos, table, _, _, action, _flags = unpack(
        ROUTE_HEADER, message.payload
    )
    if family not in FAMILIES or action not in KIND_NAMES:
        return None
    fields = _Fields(family, message)
    rule = Rule(
        source=fields.network(SOURCE_NETWORK, source_length),
        to=fields.network(DESTINATION, to_length),
        table=fields.number(TABLE, table),
        priority=fields.number(_RULE_PRIORITY),
        kind=KIND_NAMES[action],
        fwmark=fields.number(FWMARK),
        fwmask=fields.number(FWMASK),
        iif=fields.name(INPUT),
        oif=fields.name(OUTPUT),
    )
    ours = fields.by_kind.get(_RULE_PROTOCOL, MARK) == MARK  # rules have no mark before Linux 4.17
    own_rule = rule.normalized() if ours else None
    suppresses = fields.number(SUPPRESS_PREFIX, UNSET) != UNSET
    return _ListedRule(own_rule, suppresses)


def _route(route: Route, number: int) -> bytes:
    """Encode a route through the interface with this index; 0 stands for none."""
    to = ip_network(route.to)
    scope = route.default_scope if route.scope is None else route.scope
    header = route_header(
        family_of(to.version),
        prefix=to.prefixlen,
        protocol=PROTOCOL,
        scope=scope,
        kind=KINDS[route.kind],
        flags=ON_LINK if route.onlink else 0,
    )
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
    """Encode a rule. The header's table field has only 8 bits, so an attribute gives the table."""
    source = None if rule.source is None else ip_network(rule.source)
    to = None if rule.to is None else ip_network(rule.to)
    header = route_header(
        family_of(rule.version),
        prefix=0 if to is None else to.prefixlen,
        source_prefix=0 if source is None else source.prefixlen,
        kind=KINDS[rule.kind],
    )
    return header + b"".join(
        (
            attribute(DESTINATION, to.network_address.packed) if to else b"",
            attribute(SOURCE_NETWORK, source.network_address.packed) if source else b"",
            attribute(TABLE, NUMBER.pack(rule.table)),
            attribute(_RULE_PRIORITY, NUMBER.pack(rule.priority)),
            attribute(_RULE_PROTOCOL, MARK),
            attribute(FWMARK, NUMBER.pack(rule.fwmark)) if rule.fwmark else b"",
            attribute(FWMASK, NUMBER.pack(rule.fwmask)) if rule.fwmask else b"",
            attribute(INPUT, os.fsencode(rule.iif) + b"\0") if rule.iif else b"",
            attribute(OUTPUT, os.fsencode(rule.oif) + b"\0") if rule.oif else b"",
        )
    )


def _result(change: Reroute, result: RequestResult) -> bool | AddressError:
    """Return whether a request has changed anything, or its error."""
    if result.errno == 0:
        return True
    if result.errno == errno.EEXIST:
        return AddressError("a different route has the same metric", errno.EEXIST)
    is_deletion = not change.there
    if is_deletion and result.errno in ABSENT:
        return False
    return AddressError(str(result), result.errno)
