"""Tests whether a link works in both directions, by asking neighbours for their own addresses."""

from __future__ import annotations

from collections.abc import Callable, Collection

from twisted.internet.defer import Deferred, gatherResults

from flip.kernel.interface import Address, Kernel

AT_ONCE = 8  # neighbours asked together


class NeighbourCheck:
    """The gateways, peers and cached neighbours of one link.

    :param peers: returns the IPs of the other servers.
    :param is_vip: returns whether an IP is a VIP, which must not appear as a request's source.
    """

    def __init__(
        self,
        kernel: Kernel,
        interface: str,
        peers: Callable[[], Collection[str]],
        is_vip: Callable[[str], bool],
    ) -> None:
        self._kernel = kernel
        self._interface = interface
        self._peers = peers
        self._is_vip = is_vip
        self._responder: str | None = None
        self._asked: dict[str, None] = {}  # in the order in which they were last asked

    async def ask(self) -> bool:
        """Return whether a neighbour answers now; the last one that did is asked alone.

        :raises AddressError: the neighbours cannot be listed or asked.
        """
        responder, self._responder = self._responder, None
        ips = await self._next() if responder is None else [responder]
        sources = self._sources()
        asked = {ip: self._request(ip, sources) for ip in ips if ":" not in ip or 6 in sources}
        macs = await gatherResults(list(asked.values()), consumeErrors=True)
        self._responder = next((ip for ip, mac in zip(asked, macs, strict=True) if mac), None)
        return self._responder is not None

    async def _next(self) -> list[str]:
        """Return the neighbours that have not been asked for the longest time, new ones first."""
        known = dict.fromkeys([*await self._kernel.neighbours_on(self._interface), *self._peers()])
        new = [ip for ip in known if ip not in self._asked and not self._kernel.places(ip)]
        order = [*new, *(ip for ip in self._asked if ip in known)]
        self._asked = dict.fromkeys([*order[AT_ONCE:], *order[:AT_ONCE]])
        return order[:AT_ONCE]

    def _sources(self) -> dict[int, str]:
        """Return one of the host's own IPs on the link for each IP version, link-local if any."""
        own = [
            address
            for address, assigned in self._kernel.addresses().items()
            if address.interface == self._interface
            and assigned.serving
            and not (assigned.marked or self._is_vip(address.ip))
        ]
        own.sort(key=lambda address: not address.ip.startswith("fe80:"))
        return {address.version: address.ip for address in reversed(own)}

    def _request(self, ip: str, sources: dict[int, str]) -> Deferred[str | None]:
        # A neighbour that is just configuring its address takes a request without a source for a
        # conflict. IPv6 always has a link-local source; for IPv4, there may be no alternative.
        neighbour = Address(self._interface, ip, 128 if ":" in ip else 32)
        return self._kernel.probe(neighbour, sources.get(neighbour.version))
