"""Probes for another host that has an address, without claiming the address.

IPv4 uses an ARP probe with an all-zero sender address (RFC 5227, 2.1.1). IPv6 uses a neighbour
solicitation from the unspecified address (RFC 4862, 5.4.2). Neither changes the neighbours' caches,
and any host that has the address replies.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall

from flip.kernel import frames
from flip.kernel.announcement import Frame
from flip.kernel.interface import Address, Link
from flip.kernel.readers import Reader
from flip.kernel.rtnetlink import pack
from flip.kernel.sockets import Sock, listen_to_advertisements, listen_to_arp

READ = 256  # frames read per event-loop iteration
SIZE = 256  # bytes read per frame or message; all relevant fields are in the first 100
ARP = struct.Struct("!14x HHBBH 6s4s6s4s")  # an Ethernet header, then an ARP packet (RFC 826)
ARP_START = (1, 0x0800, 6, 4)  # Ethernet, IPv4, and their address lengths
ADVERTISEMENT = struct.Struct("!BBH I 16s")  # kind, code, checksum, flags, target
HOP_LIMIT, PACKET_INFO = 52, 50  # IPV6_HOPLIMIT, IPV6_PKTINFO
PLACE = struct.Struct("=16xI")  # in6_pktinfo: an address (skipped), then the interface index
_Place = tuple[str, bytes]  # an interface name and a packed IP address
LINK_LOCAL_HOPS = 255  # a routed packet has a lower hop limit (RFC 4861, 7.1.2)


def question(address: Address, mac: bytes) -> Frame:
    """Return the probe frame for an address.

    :raises AddressError: the address is invalid.
    """
    asked = pack(address.ip)
    if address.version == 4:
        return address.interface, frames.arp(frames.REQUEST, mac, bytes(4), bytes(6), asked)
    body = struct.pack("!BBHI", frames.NEIGHBOUR_SOLICITATION, 0, 0, 0) + asked
    destination = frames.SOLICITED_NODE + asked[-3:]
    return address.interface, frames.discovery(mac, bytes(16), destination, body)


def read_arp(frame: bytes) -> tuple[bytes, bytes] | None:
    """Return the sender's MAC and IPv4 address from any ARP frame, or None if it has none."""
    if len(frame) < ARP.size:
        return None
    *start, _, mac, sender, _, _ = ARP.unpack_from(frame)
    return (mac, sender) if tuple(start) == ARP_START and sender != bytes(4) else None


def read_advertisement(message: bytes) -> tuple[bytes, bytes] | None:
    """Return the MAC and target address from a neighbour advertisement, or None."""
    if len(message) < ADVERTISEMENT.size:
        return None
    kind, code, _, _, target = ADVERTISEMENT.unpack_from(message)
    if kind != frames.NEIGHBOUR_ADVERTISEMENT or code != 0:
        return None
    at = ADVERTISEMENT.size
    while at + 8 <= len(message) and message[at + 1]:
        if message[at] == frames.TARGET_LINK_LAYER:
            return message[at + 2 : at + 8], target
        at += 8 * message[at + 1]
    return None  # a reply to a multicast solicitation has the option (RFC 4861, 7.2.4)


class PendingProbes:
    """The probes that are waiting for a reply.

    :param links: the interfaces by name.
    :param limit: the probe timeout in seconds.
    """

    def __init__(self, reactor: Any, links: Mapping[str, Link], limit: float) -> None:
        self._reactor = reactor
        self._links = links
        self._limit = limit
        self._waiting: dict[_Place, list[Deferred[str | None]]] = {}
        self._asked: deque[tuple[float, _Place, Deferred[str | None]]] = deque()  # by deadline
        self._timer: IDelayedCall | None = None  # for the earliest deadline
        self.listen: list[Callable[[bool], None]] = []  # called with whether any probe is pending

    def wait(self, address: Address) -> Deferred[str | None]:
        """Return a Deferred that fires with the responder's MAC, or with None on timeout."""
        key = address.interface, pack(address.ip)
        answered: Deferred[str | None] = Deferred(lambda _: self._forget(key, answered))
        if not self._waiting:
            self._listen(True)
        self._waiting.setdefault(key, []).append(answered)
        self._asked.append((self._reactor.seconds() + self._limit, key, answered))
        if self._timer is None:
            self._timer = self._reactor.callLater(self._limit, self._expire)
        return answered

    def hear(self, interface: str, mac: bytes, ip: bytes) -> None:
        """Complete the probes for an address that a neighbour claims; ignore this host's MACs."""
        waiting = self._waiting.get((interface, ip))
        if waiting is None or any(link.mac == mac for link in self._links.values()):
            return
        self._end((interface, ip), waiting, mac.hex(":"))

    def close(self) -> None:
        """Complete all probes with None; the caller closes the readers next."""
        for key, waiting in list(self._waiting.items()):
            self._end(key, waiting, None)
        self._asked.clear()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self.listen.clear()

    def _expire(self) -> None:
        """Complete the probes that have timed out."""
        self._timer, now = None, self._reactor.seconds()
        while self._asked and self._asked[0][0] <= now:
            _, key, answered = self._asked.popleft()
            if not answered.called:
                self._forget(key, answered)
                answered.callback(None)
        if self._asked and self._timer is None:
            self._timer = self._reactor.callLater(self._asked[0][0] - now, self._expire)

    def _end(self, key: _Place, waiting: list[Deferred[str | None]], mac: str | None) -> None:
        for answered in list(waiting):
            self._forget(key, answered)
            answered.callback(mac)

    def _forget(self, key: _Place, answered: Deferred[str | None]) -> None:
        waiting = self._waiting[key]
        waiting.remove(answered)
        if not waiting:
            del self._waiting[key]
            if not self._waiting:
                self._listen(False)

    def _listen(self, listening: bool) -> None:
        for listen in self.listen:
            listen(listening)


class ArpReader(Reader):
    """Reads ARP frames while a probe is pending."""

    def __init__(self, reactor: Any, sock: Sock, asked: PendingProbes) -> None:
        self._asked = asked
        asked.listen.append(lambda listening: listen_to_arp(sock, listening))
        super().__init__(reactor, sock)

    def read(self) -> None:
        """Read up to `READ` queued frames."""
        for _ in range(READ):
            try:
                frame, _, _, sender = self.sock.recvmsg(SIZE, 0)
            except BlockingIOError:
                return
            claim = read_arp(frame)
            if claim is not None:
                self._asked.hear(sender[0], *claim)


class AdvertisementReader(Reader):
    """Reads neighbour advertisements while a probe is pending."""

    def __init__(
        self, reactor: Any, sock: Sock, asked: PendingProbes, names: Callable[[int], str | None]
    ) -> None:
        self._asked = asked
        self._names = names
        asked.listen.append(lambda listening: listen_to_advertisements(sock, listening))
        super().__init__(reactor, sock)

    def read(self) -> None:
        """Read up to `READ` queued messages."""
        for _ in range(READ):
            try:
                message, ancillary, _, _ = self.sock.recvmsg(SIZE, SIZE)
            except BlockingIOError:
                return
            about = {kind: data for _, kind, data in ancillary}
            claim, place = read_advertisement(message), about.get(PACKET_INFO, b"")
            if claim is None or about.get(HOP_LIMIT) != struct.pack("=i", LINK_LOCAL_HOPS):
                continue
            name = self._names(PLACE.unpack(place)[0]) if len(place) == PLACE.size else None
            if name is not None:
                self._asked.hear(name, *claim)
