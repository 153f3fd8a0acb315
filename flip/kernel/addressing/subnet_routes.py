"""The route to the subnet of an IPv6 VIP, which must never be the host's route.

Linux keeps one route for all addresses of a subnet, and does not count its users. Adding an address
or changing its lifetime gives that lifetime to the route. Changing or deleting a permanent address,
and on recent kernels deleting any, rewrites or deletes the subnet's first route on the interface,
regardless of its origin and metric. An address with IFA_F_NOPREFIXROUTE does none of this.

Every VIP therefore has that flag, and gets a route with its own metric and lifetime, which loses to
all others. It needs none beside a static address, whose route it borrows: while a subnet has an
address with the flag, Linux does not delete the route together with another address.

An address without the flag owns the kernel's route. That includes a VIP that keepalived or an
earlier flip has added, until flip first changes it, which disowns it. A *lender* is a static
address that owns the route, and is not a VIP.

| VIP | when it is added or renewed | when it is deleted |
|---|---|---|
| has its own route | the route is set first, with the same lifetime | the route is deleted |
| borrows a route | nothing; once the lender has gone, it is `unrouted` | see `_abandoned` |
| owns the route | as one of the above, and it is disowned | it is disowned |

`plans` asks `SubnetRoutes` for the requests that must surround each change of an address. The
`batch` that it passes along holds (subnet, IP) for each VIP that the same batch disowns. The kernel
has not reported that yet, so `_owners` still lists them.
"""

from __future__ import annotations

import math
import socket
import zlib
from collections.abc import Callable, Hashable, Iterator
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from flip.kernel.interface import Address, Link, is_macvlan
from flip.kernel.netlink.route_messages import (
    DELETE_ROUTE,
    EXPIRES,
    INTERFACE,
    KERNEL,
    LINK_SCOPE,
    METRIC,
    NEW_ROUTE,
    SOURCE,
    TABLE,
    UNICAST,
    route_payload,
)
from flip.kernel.netlink.rtnetlink import (
    ACK,
    CREATE,
    LAST_RESORT,
    NO_PREFIX_ROUTE,
    NUMBER,
    PERMANENT,
    REPLACE,
    AddressMessage,
    Request,
    attribute,
    format_ip,
    pack,
    temporary_address,
)

KERNEL_METRIC = 256  # IP6_RT_PRIO_ADDRCONF
FIRST_METRIC = 1 << 30  # of a VIP's route; a hash of the VIP is added
ADVERTISED = 0x40000  # RTF_ADDRCONF
EXPIRING = 0x400000  # RTF_EXPIRES
ROUTES = "/proc/net/ipv6_route"  # netlink does not tell whether a router has advertised a route
MOST_ROUTES = 20_000  # lines read from it; a router may have a million
_MOST_CANDIDATES = 20_000  # IPs tried in the search for a free one
_NO_FLAGS = 0


class Subnet(NamedTuple):
    """An IPv6 subnet on the interface with index `number`."""

    number: int
    network: int
    prefix: int


class _Owner(NamedTuple):
    """An address that uses the kernel's route; `static` means that it is permanent."""

    metric: int
    static: bool
    until: float  # inf: its lifetime does not end


class Surrounding(NamedTuple):
    """The requests to send before and after those that change an address."""

    before: list[Request]
    after: list[Request]


class SubnetRoutes:
    """Tracks the owners of the kernel's routes, and plans the routes of VIPs.

    :param now: returns the time in seconds.
    :param changed: called when a VIP may need a different plan than before.
    :param present: returns whether an IP is on the interface with the given index.
    """

    def __init__(
        self,
        now: Callable[[], float],
        changed: Callable[[], None],
        present: Callable[[int, str], bool],
    ) -> None:
        self._now = now
        self._changed = changed
        self._present = present
        # The owners by IP, as the kernel reports them. A subnet without any has no entry.
        self._owners: dict[Subnet, dict[str, _Owner]] = {}
        # The VIPs that this process has planned to add and not yet to remove, by IP: True if one
        # borrows the kernel's route, and False if it has its own.
        self._vips: dict[Subnet, dict[str, bool]] = {}
        # The metric of a route whose lender has gone or changed. Linux keeps that route because of
        # the VIPs, so `removing` cleans it up with the last of them.
        self._abandoned: dict[Subnet, int] = {}

    def clear(self) -> None:
        """Forget the owners, before all addresses are reported again."""
        self._owners.clear()

    def update(self, message: AddressMessage) -> None:
        """Record a new or updated address."""
        if subnet := subnet_of(message.number, message.ip, message.prefix):
            until = math.inf if message.valid is None else self._now() + message.valid
            static = bool(message.flags & PERMANENT)
            owner = _Owner(message.metric or KERNEL_METRIC, static, until)
            is_owner = not message.flags & NO_PREFIX_ROUTE
            self._record(subnet, message.ip, owner if is_owner else None)

    def remove(self, message: AddressMessage) -> None:
        """Record a deleted address."""
        if subnet := subnet_of(message.number, message.ip, message.prefix):
            self._record(subnet, message.ip, None)

    def _record(self, subnet: Subnet, ip: str, owner: _Owner | None) -> None:
        """Record that an IP is an owner or, with None, that it is not or no longer."""
        old = self._replace_owner(subnet, ip, owner)
        vips = self._vips.get(subnet)
        if not vips or owner == old:
            return
        if ip in vips:
            self._changed()  # cached renewals must be planned again, with or without `_disowning`
        elif old is not None and old.static:  # a lender has changed or gone
            self._abandoned[subnet] = old.metric
            self._changed()

    def _replace_owner(self, subnet: Subnet, ip: str, owner: _Owner | None) -> _Owner | None:
        """Set or delete an entry of `_owners`, and return the previous one."""
        owners = self._owners.pop(subnet, {})
        old = owners.pop(ip, None)
        if owner is not None:
            owners[ip] = owner
        if owners:
            self._owners[subnet] = owners
        return old

    def owns(self, number: int, address: Address) -> bool:
        """Return whether an address is an owner; planning then needs all addresses in the table."""
        subnet = subnet_of(number, address.ip, address.prefix)
        return subnet is not None and address.ip in self._owners.get(subnet, ())

    def unrouted(self) -> Iterator[tuple[int, str, int]]:
        """Yield the interface index, IP and prefix length of each VIP whose lender has gone."""
        for subnet, vips in self._vips.items():
            if self._has_lender(subnet):
                continue
            for ip, borrows in vips.items():
                if borrows and self._present(subnet.number, ip):
                    yield subnet.number, ip, subnet.prefix

    def adding(
        self, address: Address, link: Link, valid: int | None, batch: set[Hashable], *, borrow: bool
    ) -> Surrounding:
        """Plan what must surround adding a VIP, or changing its lifetime.

        :param batch: what the earlier plans of this batch do, which the table does not show yet.
        :param borrow: whether the VIP may borrow a route. That needs a daemon, which adds the VIP
            again once it is `unrouted`. A VIP that has got its own route keeps it.
        """
        subnet = subnet_of(link.number, address.ip, address.prefix)
        if subnet is None:
            return Surrounding([], [])
        is_first_plan = address.ip not in self._vips.get(subnet, ())
        borrows = self._choose_route(subnet, address.ip, may_borrow=borrow)
        before, after = self._disowning(address, subnet, link, batch)
        metric = _metric(link, address)
        if not borrows:
            own_route = _route(NEW_ROUTE, CREATE | REPLACE, subnet, link, metric, valid)
            return Surrounding([own_route, *before], after)
        if is_first_plan and self._present(link.number, address.ip):
            # An earlier run has added the VIP, perhaps with a route of its own.
            after.append(_route(DELETE_ROUTE, _NO_FLAGS, subnet, link, metric))
        return Surrounding(before, after)

    def _choose_route(self, subnet: Subnet, ip: str, *, may_borrow: bool) -> bool:
        """List a VIP in `_vips`, and return whether it borrows the kernel's route."""
        vips = self._vips.setdefault(subnet, {})
        could_borrow = vips.setdefault(ip, True)  # False if it has its own route, which it keeps
        # The VIP is listed now, so `_has_lender` cannot take it for its own lender.
        vips[ip] = may_borrow and could_borrow and self._has_lender(subnet)
        return vips[ip]

    def removing(self, address: Address, link: Link, batch: set[Hashable]) -> Surrounding:
        """Plan what must surround deleting a VIP, which may be absent; `batch` as for `adding`."""
        subnet = subnet_of(link.number, address.ip, address.prefix)
        if subnet is None:
            return Surrounding([], [])
        before, after = self._disowning(address, subnet, link, batch)
        after.append(_route(DELETE_ROUTE, _NO_FLAGS, subnet, link, _metric(link, address)))
        vips = self._vips.get(subnet, {})
        was_planned = vips.pop(address.ip, None) is not None
        if was_planned and not vips:  # the subnet's last VIP
            del self._vips[subnet]
            if (metric := self._abandoned.pop(subnet, None)) is not None:
                after += self._end_permanence(subnet, link, metric, batch)
        return Surrounding(before, after)

    def _has_lender(self, subnet: Subnet) -> bool:
        """Return whether a subnet with VIPs has a static owner that is not one of them."""
        owners = self._owners.get(subnet, {})
        vips = self._vips[subnet]
        return any(owner.static and ip not in vips for ip, owner in owners.items())

    def _disowning(
        self, address: Address, subnet: Subnet, link: Link, batch: set[Hashable]
    ) -> Surrounding:
        """Plan how a VIP stops being an owner without harm to the route's other users.

        1. A temporary address with the flag is added, so that Linux keeps the route.
        2. The caller's request changes or deletes the VIP.
        3. The temporary address is deleted.
        4. The route, which has the VIP's lifetime, gets that of the remaining owners.
        """
        owner = self._owners.get(subnet, {}).get(address.ip)
        if owner is None:
            return Surrounding([], [])
        batch.add((subnet, address.ip))
        if owner.static:
            repairs = self._end_permanence(subnet, link, owner.metric, batch)
        else:
            repairs = self._renew_for_owners(subnet, link, owner.metric, batch)
        free_ip = self._free_ip(subnet)
        if free_ip is None:
            return Surrounding([], repairs)
        add_temporary, delete_temporary = temporary_address(
            address._replace(ip=free_ip), link.number, marked=True
        )
        return Surrounding([add_temporary], [delete_temporary, *repairs])

    def _free_ip(self, subnet: Subnet) -> str | None:
        """Return the highest IP of a subnet that is not on its interface, or None."""
        subnet_size = 1 << (128 - subnet.prefix)
        for host in reversed(range(subnet_size)[-_MOST_CANDIDATES:]):
            ip = format_ip(socket.AF_INET6, (subnet.network | host).to_bytes(16, "big"))
            if not self._present(subnet.number, ip):
                return ip
        return None

    def _end_permanence(
        self, subnet: Subnet, link: Link, metric: int, batch: set[Hashable]
    ) -> list[Request]:
        """Give a route that a static address made permanent the lifetime of its other owners.

        The route is deleted, and added again if any owner remains. It is left alone if an owner
        needs it forever, or if it is going to expire anyway.
        """
        until = self._needed_until(subnet, metric, batch)
        if until == math.inf or is_macvlan(link.name):  # a macvlan keeps its route to fe80::/64
            return []
        flags = route_flags(subnet, link.name, metric)
        if flags is None:  # there is no such route
            return []
        if flags & (ADVERTISED | EXPIRING):  # the next advertisement renews it
            return []
        deletion = _route(DELETE_ROUTE, _NO_FLAGS, subnet, link, metric)
        return [deletion, *self._renew_for_owners(subnet, link, metric, batch)]

    def _renew_for_owners(
        self, subnet: Subnet, link: Link, metric: int, batch: set[Hashable]
    ) -> list[Request]:
        """Add the kernel's route for its owners; Linux only updates an existing one's expiry."""
        left = self._needed_until(subnet, metric, batch) - self._now()
        if left <= 0:
            return []
        valid = None if left == math.inf else math.ceil(left)
        return [_route(NEW_ROUTE, CREATE, subnet, link, metric, valid)]

    def _needed_until(self, subnet: Subnet, metric: int, batch: set[Hashable]) -> float:
        """Return when the last owner of a route expires, except those that this batch disowns.

        The result is inf if one never expires, and -inf if none remains.
        """
        owners = self._owners.get(subnet, {}).items()
        ends = (
            owner.until
            for ip, owner in owners
            if owner.metric == metric and (subnet, ip) not in batch
        )
        return max(ends, default=-math.inf)


def has_route(address: Address) -> bool:
    """Return whether flip is responsible for the route to the subnet of a VIP."""
    return address.prefix < 128 and address.version == 6


def restore_route(address: Address, link: Link, valid: int | None) -> Request:
    """Return a request for the route to the subnet of a VIP on a macvlan; it goes with the VIP.

    :param valid: the lifetime of an IPv6 route. Linux deletes an IPv4 route with its source.
    """
    if subnet := subnet_of(link.number, address.ip, address.prefix):
        return _route(NEW_ROUTE, CREATE | REPLACE, subnet, link, _metric(link, address), valid)
    source = pack(address.ip)  # the rest is for IPv4, which has no `Subnet`
    host_bits = 32 - address.prefix
    network = (int.from_bytes(source, "big") >> host_bits << host_bits).to_bytes(4, "big")
    numbers = {INTERFACE: link.number, METRIC: LAST_RESORT, TABLE: link.table}
    route = route_payload(
        network, address.prefix, numbers, protocol=KERNEL, scope=LINK_SCOPE, kind=UNICAST
    )
    return Request(NEW_ROUTE, ACK | CREATE, route + attribute(SOURCE, source))


def subnet_of(number: int, ip: str, prefix: int) -> Subnet | None:
    """Return the subnet of an IPv6 address, or None for IPv4 and for a single address."""
    if prefix >= 128 or ":" not in ip:
        return None
    host_bits = 128 - prefix
    return Subnet(number, int.from_bytes(pack(ip), "big") >> host_bits << host_bits, prefix)


def route_flags(subnet: Subnet, interface: str, metric: int) -> int | None:
    """Return the flags of a route to a subnet, or None if it is not found."""
    wanted = [f"{subnet.network:032x}", f"{subnet.prefix:02x}", f"{metric:08x}", interface]
    with suppress(OSError), open(ROUTES, errors="surrogateescape") as file:
        for fields in map(str.split, islice(file, MOST_ROUTES)):
            # Omitted: the source with its length, the gateway, and two counters.
            network, prefix, _, _, _, route_metric, _, _, flags, *_ = fields
            device = fields[-1]
            if [network, prefix, route_metric, device] == wanted:
                return int(flags, 16)
    return None


def _metric(link: Link, address: Address) -> int:
    """Return the metric of a VIP's route; a replacement would hit any route with the same one."""
    return FIRST_METRIC + zlib.crc32(NUMBER.pack(link.number) + pack(address.ip)) % FIRST_METRIC


def _route(
    kind: int, flags: int, subnet: Subnet, link: Link, metric: int, valid: int | None = None
) -> Request:
    """Return a request about a route with the kernel's protocol, which network managers keep."""
    numbers = {INTERFACE: link.number, METRIC: metric, TABLE: link.table, EXPIRES: valid}
    network = subnet.network.to_bytes(16, "big")
    route = route_payload(network, subnet.prefix, numbers, protocol=KERNEL, kind=UNICAST)
    return Request(kind, ACK | flags, route)
