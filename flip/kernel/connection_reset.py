"""Resets the TCP connections to addresses just before they are removed from this host."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

from flip.base.abbreviation import few
from flip.base.log import Logger
from flip.base.time_slicer import TimeSlicer
from flip.kernel.addressing.plans import routing
from flip.kernel.addressing.table import Table
from flip.kernel.connections import TcpConnection, TcpConnections
from flip.kernel.interface import AddAddress, Address, RemoveAddress, Renewal, is_link_local
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.route_messages import (
    DELETE_ROUTE,
    INTERFACE,
    LOCAL,
    TABLE,
    route_payload,
)
from flip.kernel.netlink.rtnetlink import ACK, Request, new_address, pack

LOCAL_TABLE = 255  # RT_TABLE_LOCAL
ANY_SCOPE = 255  # RT_SCOPE_NOWHERE
LAST = 1  # seconds; the valid lifetime of an address that has stopped receiving
TIME_LIMIT = 0.6  # seconds; the next owner and the renewal of other addresses wait meanwhile

_log = Logger()


class ConnectionResetter:
    """Resets the connections to addresses that are about to be removed.

    A client reconnects faster than an address can be removed, and would reach this host again. Each
    address therefore stops receiving first: without its route in the "local" table it can still be
    the source of the resets. An address stuck in that state would go unnoticed, so it also gets a
    short valid lifetime, and expires if this process never removes it.

    :param pace: lets the event loop run between two rounds of resets.
    """

    def __init__(
        self,
        table: Table,
        exchange: KernelRequests,
        connections: TcpConnections,
        pace: TimeSlicer | None = None,
    ) -> None:
        self._pace = pace
        self._table = table
        self._exchange = exchange
        self._connections = connections

    async def reset(self, changes: Sequence[AddAddress | RemoveAddress]) -> None:
        """Reset the connections to the addresses whose removal has `resets` set.

        :raises AddressError: netlink is unavailable.
        """
        leaving = self._leaving(changes)
        ips = [address.ip for address in leaving]
        deadline = self._table.now() + TIME_LIMIT
        handled: set[TcpConnection] = set()  # a connection whose reset fails is listed again
        places = {(address.ip, self._table.links[address.interface].number) for address in leaving}
        # Each round lists a limited number of connections that are not `handled` yet.
        while listed := self._connections.to(ips, handled):
            connections = _on_leaving_links(listed, places)
            connected_ips = {connection.ip for connection in connections}
            is_first_round = not handled
            if not is_first_round and self._table.now() >= deadline:
                _log.warn(
                    "not all connections to {ips} were reset: stopped after {count} to complete the"
                    " handover; the remaining idle clients wait for their TCP keepalive",
                    ips=few(sorted(connected_ips)),
                    count=len(handled),
                )
                return
            in_use = [address for address in leaving if address.ip in connected_ips]
            await self._stop_receiving(in_use)
            if connections:
                self._connections.reset(connections)
            handled.update(listed)
            if self._pace is not None:
                await self._pace.checkpoint()

    async def _stop_receiving(self, addresses: Sequence[Address]) -> None:
        table = self._table
        stopping = [
            address
            for address in addresses
            if address in table.addresses and address not in table.not_receiving
        ]
        table.not_receiving.update(stopping)
        batch: set[Hashable] = set()
        requests = [
            request
            for address in stopping
            for request in self._stop_receiving_requests(address, batch)
        ]
        await self._exchange.execute_all(requests)

    def _leaving(self, changes: Sequence[AddAddress | RemoveAddress]) -> list[Address]:
        """Return the present addresses that are removed with `resets`, and take their IP along."""
        if isinstance(changes, Renewal):
            return []
        removed = {change.address for change in changes if isinstance(change, RemoveAddress)}
        if not removed:
            return []
        added_ips = {change.address.ip for change in changes if isinstance(change, AddAddress)}
        table = self._table
        leaving = []
        for change in changes:
            if not (isinstance(change, RemoveAddress) and change.resets):
                continue
            address = change.address
            if address not in table.addresses:
                continue
            ip = address.ip
            # Connections survive as long as this host has their IP anywhere, unless they are bound.
            ip_stays = ip in added_ips or not removed.issuperset(table.places(ip))
            if _is_bound(ip) or not ip_stays:
                leaving.append(address)
        return leaving

    def _stop_receiving_requests(self, address: Address, batch: set[Hashable]) -> list[Request]:
        """Return the requests that stop an address from receiving packets."""
        link = self._table.links[address.interface]
        packed = pack(address.ip)
        # The IP may be on other links too. A VRF has its own local routes, and the attribute
        # `TABLE` then overrides `LOCAL_TABLE`.
        place = {INTERFACE: link.number, TABLE: link.table or None}
        route = route_payload(
            packed, 8 * len(packed), place, table=LOCAL_TABLE, scope=ANY_SCOPE, kind=LOCAL
        )
        # To Linux, the same IP with a different anchor would be a new address.
        anchor = self._table.anchors(link.number, address.ip, address.prefix)[0]
        # A new lifetime must not harm the route to an IPv6 subnet.
        before, after = routing(address, LAST, self._table, batch)
        narrowed = self._table.narrowed.has(link.number, address.ip)
        short_lifetime = new_address(
            address, link.number, valid=LAST, label=None, anchor=anchor, narrowed=narrowed
        )
        return [*before, short_lifetime, *after, Request(DELETE_ROUTE, ACK, route)]


def _on_leaving_links(
    connections: Sequence[TcpConnection], places: set[tuple[str, int]]
) -> list[TcpConnection]:
    """Omit the connections to a link-local IP that are on a different link than its address.

    :param places: the IP and the interface index of each address that is being removed.
    """
    return [
        connection
        for connection in connections
        if not _is_bound(connection.ip) or (connection.ip, connection.number) in places
    ]


def _is_bound(ip: str) -> bool:
    """Return whether the connections to an IP are bound to one interface."""
    return ":" in ip and is_link_local(ip)
