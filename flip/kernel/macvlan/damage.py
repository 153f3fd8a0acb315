"""Finds macvlans that are no longer as flip created them, in a way that no setting corrects.

A macvlan is intact if it has a carrier whenever its parent does, uses ARP, hears every sender, is
not a port, and has the local routes of its addresses. Any other is replaced, which undoes whatever
was done. A route to a subnet is only added again: its VIPs may work without it, and a replacement
would interrupt them and delete the host's routes that depend on them.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator
from functools import partial

from flip.kernel.addressing.device_routes import routes_through
from flip.kernel.addressing.subnet_routes import restore_route
from flip.kernel.addressing.table import Table
from flip.kernel.interface import Address, Link
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.route_messages import (
    DESTINATION,
    INTERFACE,
    LOCAL,
    ROUTE_HEADER,
    UNICAST,
    route_attributes,
)
from flip.kernel.netlink.rtnetlink import (
    NUMBER,
    Message,
    Request,
    pack,
    unpack,
)

GRACE = 1.5  # seconds for which damage must last; Linux may report a carrier a second late
SHORTEST, LONGEST = 4.0, 60.0  # seconds between two listings of a macvlan's routes
SHARE = 0.01  # of the time that listings may take; Linux walks all routes, and a router has many
AGAIN = 60.0  # seconds before a replacement that did not help is repeated

Route = tuple[int, bytes, int]  # the type, destination and prefix length


class DamageCheck:
    """Decides when the macvlan with one name must be replaced."""

    def __init__(self, table: Table, exchange: KernelRequests) -> None:
        self._table = table
        self._exchange = exchange
        self._since: dict[tuple[int, str], float] = {}  # by interface index and damage
        self._missing: list[str] = []  # as of the last listing
        self._next_listing = table.now() + GRACE
        self._replaced = -math.inf  # when, unless it has been intact since

    async def damage(self, link: Link, parent: Link, vips: Collection[Address]) -> str | None:
        """Return why the caller must replace the macvlan now, or None.

        :raises AddressError: the routes cannot be listed.
        """
        now = self._table.now()
        found = list(_of_link(link, parent))
        listed = link.up and now >= self._next_listing
        if listed:
            self._missing = await self._list_missing(link, vips)
            pause = min(LONGEST, max(SHORTEST, (self._table.now() - now) / SHARE))
            sudden = any((link.number, one) not in self._since for one in self._missing)
            self._next_listing = now + (GRACE if sudden else pause)
            if not found and not self._missing:
                self._replaced = -math.inf
        elif not link.up:
            self._missing = []
        keys = ((link.number, one) for one in (*found, *self._missing))
        self._since = {key: self._since.get(key, now) for key in keys}
        for one in found + self._missing if listed else found:
            if now >= max(self._since[link.number, one] + GRACE, self._replaced + AGAIN):
                self._replaced = now
                self._missing = []
                self._next_listing = now + GRACE
                return one
        return None

    async def _list_missing(self, link: Link, vips: Collection[Address]) -> list[str]:
        """Return the missing routes that only a replacement restores, and add the others."""
        routes: set[Route | None] = set()
        for version in {one.version for one in vips}:
            request = routes_through(link.number, version)
            routes.update(await self._exchange.listing(request, partial(_read, link.number)))
        present = self._table.addresses
        not_receiving = self._table.not_receiving
        missing = []
        unrouted = dict[Route, Address]()
        for one in sorted(vips):
            if one in present and present[one].serving and one not in not_receiving:
                local, *subnet = routes_of(one)
                if local not in routes:
                    missing.append(f"the local route of {one.ip} is missing")
                elif subnet and subnet[0] not in routes:
                    unrouted.setdefault(subnet[0], one)
        if unrouted:  # a failure is retried after the next listing
            await self._exchange.execute(lambda: [*self._restorations(link, unrouted.values())])
        return missing

    def _restorations(self, link: Link, vips: Collection[Address]) -> Iterator[Request]:
        for one in vips:
            if (assigned := self._table.addresses.get(one)) is not None:
                left = None if assigned.until is None else assigned.until - self._table.now()
                yield restore_route(one, link, None if left is None else max(1, math.ceil(left)))


def routes_of(address: Address) -> Iterator[Route]:
    """Yield the routes that come with an address: its local one, and that to its subnet."""
    packed = pack(address.ip)
    bits = 8 * len(packed)
    yield LOCAL, packed, bits
    hosts = bits - address.prefix
    if hosts and (network := int.from_bytes(packed, "big") >> hosts << hosts):
        yield UNICAST, network.to_bytes(len(packed), "big"), address.prefix


def _of_link(link: Link, parent: Link) -> Iterator[str]:
    if not link.announces:
        yield "ARP is off"
    if link.selective:
        yield "it is in source mode"
    if link.port:
        yield f"it is a {link.port} port"
    if parent.up and not link.up:
        yield "it has no carrier"


def _read(number: int, message: Message) -> Route | None:
    _, prefix, *_, kind, _ = unpack(ROUTE_HEADER, message.payload)
    found = route_attributes(message)
    if bytes(found.get(INTERFACE, b"")) != NUMBER.pack(number):
        return None
    return kind, bytes(found.get(DESTINATION, b"")), prefix
