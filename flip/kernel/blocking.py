"""Blocking netlink requests, for one-shot programs that run without a reactor.

The hooks and the commands use them. The daemon uses `flip.kernel.netlink.exchange` instead, except
for route lookups. In this package, an interface's `number` is its index.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache, partial

from flip.errors import AddressError, MalformedMessage
from flip.kernel.addressing.device_routes import emptied, read_route, restoring, routes_through
from flip.kernel.addressing.plans import plan
from flip.kernel.addressing.scope import answers_for_host
from flip.kernel.addressing.table import Table
from flip.kernel.interface import AddAddress, RemoveAddress, SelectedRoute
from flip.kernel.netlink.queries import Batch, Listing, NetlinkQuery
from flip.kernel.netlink.route_messages import (
    GATEWAY,
    GET_ROUTE,
    INTERFACE,
    SOURCE,
    VIA,
    route_attributes,
    route_payload,
)
from flip.kernel.netlink.rtnetlink import (
    ACK,
    ADDRESS_HEADER,
    NUMBER,
    AddressMessage,
    LinkMessage,
    Message,
    Request,
    RequestResult,
    all_addresses,
    all_links,
    format_ip,
    frame,
    pack,
    read_new_address,
    read_new_link,
    split,
    unpack,
)
from flip.kernel.sockets import LARGEST, HostSockets, Sockets

ANSWERED_WITHIN = 5.0  # seconds; the kernel normally replies before send() returns
ATTEMPTS = 5  # for a dump that concurrent changes keep interrupting


_shared_listing: ContextVar[Callable[[], Table]] = ContextVar("shared_listing")


class BlockingRequests:
    """A blocking netlink connection, used as a context manager.

    :raises AddressError: from the constructor and every method, if netlink I/O fails.
    """

    def __init__(self, sockets: Sockets) -> None:
        try:
            self._sock = sockets.netlink(0)
        except OSError as error:
            raise _netlink_error(error) from error
        self._sock.settimeout(ANSWERED_WITHIN)
        self._sequence = 0

    def __enter__(self) -> BlockingRequests:
        return self

    def __exit__(self, *exception: object) -> None:
        self._sock.close()

    def listing[T](self, request: Request, read: Callable[[Message], T | None]) -> list[T]:
        """Run a dump and return the result of `read` for each entry, omitting None.

        If changes interrupt all `ATTEMPTS`, the last result is returned, and may be inconsistent.

        :raises AddressError: netlink I/O fails, or the kernel rejects the dump.
        """
        for _ in range(ATTEMPTS):
            answer = Listing(self._next_sequence(), read)
            self._finish(answer, frame(request, answer.sequence))
            if answer.refused.errno:
                raise AddressError(f"Netlink dump failed: {answer.refused}.", answer.refused.errno)
            if not answer.interrupted:
                break
        return answer.entries

    def execute(self, requests: Sequence[Request]) -> list[RequestResult]:
        """Execute requests in order, and return the result of each."""
        results: dict[int, RequestResult] = {}
        batch = Batch(
            {self._next_sequence(): position for position in range(len(requests))}, results
        )
        data = [frame(requests[position], sequence) for sequence, position in batch.awaited.items()]
        self._finish(batch, b"".join(data))
        return [results[position] for position in range(len(requests))]

    def around(self, link: LinkMessage, ip: str) -> Table:
        """Return a table with an interface and every assignment of one IP address.

        Other addresses are not parsed, so this is fast however many there are.
        """
        packed = pack(ip)
        addresses = self.listing(
            all_addresses(socket.AF_INET6 if ":" in ip else socket.AF_INET),
            lambda entry: read_new_address(entry) if packed in bytes(entry.payload) else None,
        )
        on_other_links = any(entry.number != link.number for entry in addresses)
        links = self.listing(all_links(), read_new_link) if on_other_links else [link]
        return table_of(links, addresses)

    def change(self, change: AddAddress | RemoveAddress, link: LinkMessage) -> RequestResult:
        """Add or remove an address as the daemon does, without harm to the host's routes.

        :raises AddressError: also if the change is impossible.
        """
        address = change.address
        table = self.around(link, address.ip)
        if table.subnet_routes.owns(link.number, address):
            table = table_of([link], self.listing(all_addresses(), read_new_address))
        saved = []  # the routes that Linux deletes with an interface's last IPv4 address
        if emptied([change], table) and not self._has_other(link, address.ip):
            saved = self.listing(routes_through(link.number), partial(read_route, link.number))
        planned = plan(change, table, answers_for_host)
        results = self.execute([*planned.requests, *restoring(saved)])
        return planned.ended(results[: len(planned.requests)])

    def _has_other(self, link: LinkMessage, ip: str) -> bool:
        """Return whether an interface has another IPv4 address, without parsing the addresses."""
        packed = pack(ip)

        def is_other(entry: Message) -> bool:
            _family, _prefix, _flags, _scope, number = unpack(ADDRESS_HEADER, entry.payload)
            return number == link.number and packed not in bytes(entry.payload)

        return any(self.listing(all_addresses(socket.AF_INET), is_other))

    def _finish(self, query: NetlinkQuery, data: bytes) -> None:
        """Send the requests of a query, and read replies until it is complete."""
        try:
            if data:
                self._sock.send(data)
            while not query.over:
                for message in split(memoryview(self._sock.recv(LARGEST))):
                    query.take(message)
        except (OSError, MalformedMessage) as error:
            raise _netlink_error(error) from error

    def _next_sequence(self) -> int:
        self._sequence += 1
        return self._sequence


def listed() -> Table:
    """Return a snapshot of this host's addresses and interfaces.

    :raises AddressError: the dump fails.
    """
    return _shared_listing.get(_dump)()


@contextmanager
def one_listing() -> Iterator[None]:
    """Make `listed` repeat its first result in this thread; a dump parses every VIP."""
    token = _shared_listing.set(cache(_dump))
    try:
        yield
    finally:
        _shared_listing.reset(token)


def _dump() -> Table:
    with BlockingRequests(HostSockets()) as kernel:
        links = kernel.listing(all_links(), read_new_link)
        return table_of(links, kernel.listing(all_addresses(), read_new_address))


def outgoing(sockets: Sockets, ip: str) -> int | None:
    """Return the index of the interface for a destination, or None; Linux answers at once."""
    fields = _route_to(sockets, ip)
    return NUMBER.unpack(fields[INTERFACE])[0] if INTERFACE in fields else None


def selected_route(sockets: Sockets, ip: str, interface: str | None) -> SelectedRoute | None:
    """Return the route to a destination, or None; Linux answers at once.

    :param interface: considers only its routes. If it has none, IPv4 assumes a direct one.
    """
    try:
        fields = _route_to(sockets, ip, socket.if_nametoindex(interface) if interface else None)
        if INTERFACE not in fields:
            return None
        name = socket.if_indextoname(NUMBER.unpack(fields[INTERFACE])[0])
    except OSError:  # the interface has just been deleted
        return None
    gateway = fields[VIA][2:] if VIA in fields else fields.get(GATEWAY)
    return SelectedRoute(name, _ip(gateway), _ip(fields.get(SOURCE)))


def _route_to(sockets: Sockets, ip: str, number: int | None = None) -> dict[int, memoryview]:
    """Return the attributes of the route to a destination, optionally through one interface."""
    packed = pack(ip)
    request = Request(GET_ROUTE, ACK, route_payload(packed, 8 * len(packed), {INTERFACE: number}))
    try:
        with BlockingRequests(sockets) as kernel:
            return next(iter(kernel.listing(request, route_attributes)), {})
    except AddressError:  # there is no route
        return {}


def _ip(packed: memoryview | None) -> str | None:
    if packed is None:
        return None
    return format_ip(socket.AF_INET if len(packed) == 4 else socket.AF_INET6, packed)


def table_of(links: Iterable[LinkMessage], addresses: Iterable[AddressMessage]) -> Table:
    """Build a static table from dumps, for callers that receive no notifications."""
    table = Table(now=lambda: 0.0, touched=lambda _: None)
    table.replace(links, addresses)
    return table


def _netlink_error(error: OSError | MalformedMessage) -> AddressError:
    return AddressError(f"Netlink request failed: {error}.", getattr(error, "errno", None) or 0)
