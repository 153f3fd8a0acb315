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
SHORTEST = 4.0  # the fewest seconds between two listings of a macvlan's routes
LONGEST = 60.0  # the most seconds between two listings of a macvlan's routes
SHARE = 0.01  # of the time that listings may take; Linux walks all routes, and a router has many
AGAIN = 60.0  # seconds before a replacement that did not help is repeated

Route = tuple[int, bytes, int]  # the type, destination and prefix length


class DamageCheck:
    """Decides when the macvlan with one name must be replaced.

    That needs damage that is seen now and has lasted for `GRACE`. The link's attributes are seen on
    every call, but the routes only when a listing is due. After a replacement, the next one waits
    for `AGAIN`, unless a listing has found the macvlan intact meanwhile.
    """

    def __init__(self, table: Table, exchange: KernelRequests) -> None:
        self._table = table
        self._exchange = exchange
        # When each damage was first seen, by interface index and description.
        self._since: dict[tuple[int, str], float] = {}
        self._missing: list[str] = []  # the missing routes, as of the last listing
        self._next_listing = table.now() + GRACE
        # The time of the last replacement; -inf if there was none, or it has been intact since.
        self._replaced = -math.inf

    async def damage(self, link: Link, parent: Link, vips: Collection[Address]) -> str | None:
        """Return why the caller must replace the macvlan now, or None.

        :raises AddressError: the routes cannot be listed.
        """
        now = self._table.now()
        for damage in await self._observe(link, parent, vips, now):
            has_lasted = now >= self._since[link.number, damage] + GRACE
            if has_lasted and now >= self._replaced + AGAIN:
                self._note_replacement(now)
                return damage
        return None

    async def _observe(
        self, link: Link, parent: Link, vips: Collection[Address], now: float
    ) -> list[str]:
        """Update `_since`, and return the damage that is seen now, not only in an old listing."""
        link_damage = list(_of_link(link, parent))
        seen = link_damage
        if not link.up:
            self._missing = []
        elif now >= self._next_listing:
            await self._check_routes(link, vips, now)
            seen = link_damage + self._missing
            if not seen:  # the macvlan is intact
                self._replaced = -math.inf
        # Damage that has ended is forgotten, so that its `GRACE` starts afresh.
        keys = ((link.number, damage) for damage in (*link_damage, *self._missing))
        self._since = {key: self._since.get(key, now) for key in keys}
        return seen

    def _note_replacement(self, now: float) -> None:
        self._replaced = now
        self._missing = []  # the replacement gets a new listing
        self._next_listing = now + GRACE

    async def _check_routes(self, link: Link, vips: Collection[Address], began: float) -> None:
        """Update `_missing`, and plan the next listing: soon if it must confirm new damage."""
        self._missing = await self._list_missing(link, vips)
        duration = self._table.now() - began
        pause = min(LONGEST, max(SHORTEST, duration / SHARE))
        is_new = any((link.number, damage) not in self._since for damage in self._missing)
        self._next_listing = began + (GRACE if is_new else pause)

    async def _list_missing(self, link: Link, vips: Collection[Address]) -> list[str]:
        """Return the missing routes that only a replacement restores, and add the others."""
        routes: set[Route | None] = set()
        for version in {vip.version for vip in vips}:
            request = routes_through(link.number, version)
            routes.update(await self._exchange.listing(request, partial(_read, link.number)))
        present = self._table.addresses
        not_receiving = self._table.not_receiving
        missing = []
        unrouted: dict[Route, Address] = {}  # one VIP for each missing route to a subnet
        for vip in sorted(vips):
            if vip in present and present[vip].serving and vip not in not_receiving:
                local_route, *subnet_routes = routes_of(vip)
                if local_route not in routes:
                    missing.append(f"the local route of {vip.ip} is missing")
                elif subnet_routes and subnet_routes[0] not in routes:
                    unrouted.setdefault(subnet_routes[0], vip)
        if unrouted:  # a failure is retried after the next listing
            await self._exchange.execute(lambda: [*self._restorations(link, unrouted.values())])
        return missing

    def _restorations(self, link: Link, vips: Collection[Address]) -> Iterator[Request]:
        """Yield a request for the subnet route of each VIP, with the VIP's remaining lifetime."""
        for vip in vips:
            assigned = self._table.addresses.get(vip)
            if assigned is None:
                continue
            valid = None
            if assigned.until is not None:
                valid = max(1, math.ceil(assigned.until - self._table.now()))
            yield restore_route(vip, link, valid)


def routes_of(address: Address) -> Iterator[Route]:
    """Yield the routes that come with an address: its local one, and that to its subnet."""
    packed = pack(address.ip)
    bits = 8 * len(packed)
    yield LOCAL, packed, bits
    host_bits = bits - address.prefix
    network = int.from_bytes(packed, "big") >> host_bits << host_bits
    if host_bits and network:  # none for a single address, or for a network of all zeros
        yield UNICAST, network.to_bytes(len(packed), "big"), address.prefix


def _of_link(link: Link, parent: Link) -> Iterator[str]:
    """Yield a description of each damage that the attributes of a macvlan show."""
    if not link.announces:
        yield "ARP is off"
    if link.selective:
        yield "it is in source mode"
    if link.port:
        yield f"it is a {link.port} port"
    if parent.up and not link.up:
        yield "it has no carrier"


def _read(number: int, message: Message) -> Route | None:
    """Parse a dump entry; return None unless the route leads through this interface."""
    _family, prefix, *_, kind, _flags = unpack(ROUTE_HEADER, message.payload)
    fields = route_attributes(message)
    if bytes(fields.get(INTERFACE, b"")) != NUMBER.pack(number):
        return None
    return kind, bytes(fields.get(DESTINATION, b"")), prefix
