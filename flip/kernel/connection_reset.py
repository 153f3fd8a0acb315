"""The last thing before addresses leave this host: who is connected to them is told."""

from __future__ import annotations

import socket
import struct
from collections.abc import Sequence
from functools import partial

from flip.kernel.connections import TcpConnection, TcpConnections
from flip.kernel.exchange import KernelRequests
from flip.kernel.interface import AddAddress, Address, RemoveAddress, Renewal
from flip.kernel.readers import TimeSlicer
from flip.kernel.rtnetlink import ACK, Request, attribute, new_address, pack
from flip.kernel.table import Table
from flip.log import Logger, few

DELETE_ROUTE = 25
# Family, the lengths of both prefixes, TOS, table, origin, scope, type, flags.
ROUTE_HEADER = struct.Struct("=BBBBBBBBI")
DESTINATION = 1
LOCAL_TABLE, LOCAL = 255, 2  # RT_TABLE_LOCAL, RTN_LOCAL
ANY_SCOPE = 255  # RT_SCOPE_NOWHERE
LAST = 1  # seconds
TIME_LIMIT = 0.6  # seconds; the next owner and the renewal of other addresses wait meanwhile

_log = Logger()


class ConnectionResetter:
    """Resets the connections to addresses that are about to be removed.

    Who is reset comes back within less time than it takes to remove an address, and would be
    connected to this host once more. So the addresses first stop to receive: without its route in
    the table "local" an address is still one that packets can come from. Nobody would notice if it
    stayed like that; so the kernel ends it by itself, should this process not come to remove it.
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

    async def bid(self, changes: Sequence[AddAddress | RemoveAddress]) -> None:
        """Do it for those of these changes that ask for it.

        :raises AddressError: the kernel cannot be asked.
        """
        leaving = [] if isinstance(changes, Renewal) else self._leaving(changes)
        ips, deadline = [address.ip for address in leaving], self._table.now() + TIME_LIMIT
        handled: set[TcpConnection] = set()  # one that the kernel refuses to reset is listed again
        while connections := [one for one in self._connections.to(ips) if one not in handled]:
            connected = {connection.ip for connection in connections}
            if handled and self._table.now() >= deadline:
                _log.warn(
                    "not all connections to {ips} were reset: stopped after {count} to complete the"
                    " handover; the remaining idle clients wait for their TCP keepalive",
                    ips=few(sorted(connected)),
                    count=len(handled),
                )
                return
            await self._deafen([address for address in leaving if address.ip in connected])
            self._connections.reset(connections)
            handled.update(connections)
            if self._pace is not None:
                await self._pace.turn()

    async def _deafen(self, addresses: Sequence[Address]) -> None:
        table = self._table
        deaf = [one for one in addresses if one in table.addresses and one not in table.deaf]
        table.deaf.update(deaf)
        requests = [request for address in deaf for request in self._deafening(address)]
        while requests:
            some, requests = requests[: self._exchange.batch], requests[self._exchange.batch :]
            await self._exchange.carry_out(partial(tuple, some))

    def _leaving(self, changes: Sequence[AddAddress | RemoveAddress]) -> list[Address]:
        """What is here, and will be nowhere on this host."""
        removed = {change.address for change in changes if isinstance(change, RemoveAddress)}
        if not removed:
            return []
        put = {change.address.ip for change in changes if isinstance(change, AddAddress)}
        return [
            change.address
            for change in changes
            if isinstance(change, RemoveAddress)
            and change.resets
            and change.address in self._table.addresses
            and change.address.ip not in put
            and removed.issuperset(self._table.places(change.address.ip))
        ]

    def _deafening(self, address: Address) -> tuple[Request, Request]:
        """What lets an address receive nothing more."""
        number = self._table.links[address.interface].number
        packed = pack(address.ip)
        family = socket.AF_INET6 if address.version == 6 else socket.AF_INET
        header = (family, 8 * len(packed), 0, 0, LOCAL_TABLE, 0, ANY_SCOPE, LOCAL, 0)
        route = ROUTE_HEADER.pack(*header) + attribute(DESTINATION, packed)
        anchor = self._table.anchors(number, address.ip, address.prefix)[0]
        return new_address(address, number, LAST, None, anchor=anchor), Request(
            DELETE_ROUTE, ACK, route
        )
