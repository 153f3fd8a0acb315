"""Resets the TCP connections to addresses just before they are removed from this host."""

from __future__ import annotations

from collections.abc import Hashable, Sequence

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
from flip.kernel.readers import TimeSlicer
from flip.log import Logger, few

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
        leaving = [] if isinstance(changes, Renewal) else self._leaving(changes)
        ips = [address.ip for address in leaving]
        deadline = self._table.now() + TIME_LIMIT
        handled: set[TcpConnection] = set()  # a connection whose reset fails is listed again
        links = {(one.ip, self._table.links[one.interface].number) for one in leaving}
        while listed := self._connections.to(ips, handled):
            connections = [
                one for one in listed if not _is_bound(one.ip) or (one.ip, one.number) in links
            ]
            connected = {connection.ip for connection in connections}
            if handled and self._table.now() >= deadline:
                _log.warn(
                    "not all connections to {ips} were reset: stopped after {count} to complete the"
                    " handover; the remaining idle clients wait for their TCP keepalive",
                    ips=few(sorted(connected)),
                    count=len(handled),
                )
                return
            await self._stop_receiving([address for address in leaving if address.ip in connected])
            if connections:
                self._connections.reset(connections)
            handled.update(listed)
            if self._pace is not None:
                await self._pace.checkpoint()

    async def _stop_receiving(self, addresses: Sequence[Address]) -> None:
        table = self._table
        stopping = [
            one for one in addresses if one in table.addresses and one not in table.not_receiving
        ]
        table.not_receiving.update(stopping)
        batch: set[Hashable] = set()
        requests = [
            one for address in stopping for one in self._stop_receiving_requests(address, batch)
        ]
        await self._exchange.execute_all(requests)

    def _leaving(self, changes: Sequence[AddAddress | RemoveAddress]) -> list[Address]:
        """Return the addresses to reset: those present, whose connections no other one serves."""
        removed = {change.address for change in changes if isinstance(change, RemoveAddress)}
        if not removed:
            return []
        added = {change.address.ip for change in changes if isinstance(change, AddAddress)}
        return [
            change.address
            for change in changes
            if isinstance(change, RemoveAddress)
            and change.resets
            and change.address in self._table.addresses
            and (
                _is_bound(change.address.ip)
                or (
                    change.address.ip not in added
                    and removed.issuperset(self._table.places(change.address.ip))
                )
            )
        ]

    def _stop_receiving_requests(self, address: Address, batch: set[Hashable]) -> list[Request]:
        """Return the requests that stop an address from receiving packets."""
        link = self._table.links[address.interface]
        packed = pack(address.ip)
        # The IP may be on other links too, and a VRF has its own local routes.
        place = {INTERFACE: link.number, TABLE: link.table or None}
        route = route_payload(
            packed, 8 * len(packed), place, table=LOCAL_TABLE, scope=ANY_SCOPE, kind=LOCAL
        )
        anchor = self._table.anchors(link.number, address.ip, address.prefix)[0]
        before, after = routing(address, LAST, self._table, batch)
        ending = new_address(address, link.number, LAST, None, anchor=anchor)
        return [*before, ending, *after, Request(DELETE_ROUTE, ACK, route)]


def _is_bound(ip: str) -> bool:
    """Return whether the connections to an IP are bound to one interface."""
    return ":" in ip and is_link_local(ip)
