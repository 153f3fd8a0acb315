"""Overhears VRRP, to notice a keepalived that takes no part in the cutover.

A backup sends nothing, so it shows only when it takes over from a master that has stopped.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from typing import NamedTuple

from flip.cutover.responder import ADD_MEMBERSHIP, MEMBERSHIP, SOL_PACKET
from flip.errors import CutoverFailed
from flip.kernel.blocking import listed
from flip.kernel.sockets import EQUAL, GIVE, LOAD, LOAD_BYTE, WHOLE, attach_filter

VRRP, AUTHENTICATION_HEADER = 112, 51  # IP protocols
EVERY_PROTOCOL, ALL_MULTICAST, OUTGOING = 3, 2, 4  # ETH_P_ALL, PACKET_MR_ALLMULTI, PACKET_OUTGOING
ETHERTYPE = 0xFFFFF000  # SKF_AD_OFF + SKF_AD_PROTOCOL
HEADER = 8  # bytes before the addresses
MARGIN = 0.5  # seconds for a backup to act on its timer
FILTER = [
    (LOAD, 0, 0, ETHERTYPE),
    (EQUAL, 0, 2, 0x86DD),
    (LOAD_BYTE, 0, 0, 6),
    (EQUAL, 4, 5, VRRP),
    (EQUAL, 0, 4, 0x0800),
    (LOAD_BYTE, 0, 0, 9),
    (EQUAL, 1, 0, VRRP),
    (EQUAL, 0, 1, AUTHENTICATION_HEADER),
    (GIVE, 0, 0, WHOLE),
    (GIVE, 0, 0, 0),
]


class Advertisement(NamedTuple):
    """A VRRP advertisement (RFC 3768 and RFC 5798).

    :ivar priority: 0 if the master resigns.
    :ivar interval: seconds.
    """

    source: str
    priority: int
    interval: float
    ips: frozenset[str]

    @property
    def takeover(self) -> float:
        """The seconds within which every backup takes over, unless another one follows."""
        return (4 if self.priority else 1) * self.interval + MARGIN


def read_advertisement(packet: bytes) -> Advertisement | None:
    """Return the advertisement in an IP packet, or None if there is none."""
    with suppress(IndexError, ValueError):  # it is truncated
        if packet[0] >> 4 == 4:
            size, protocol, source, start = 4, packet[9], packet[12:16], 4 * (packet[0] & 15)
        else:
            size, protocol, source, start = 16, packet[6], packet[8:24], 40
        if protocol == AUTHENTICATION_HEADER:
            protocol, start = packet[start], start + 4 * (packet[start + 1] + 2)
        kind, _, priority, count, high, low = packet[start : start + 6]
        if protocol == VRRP and kind in (0x21, 0x31):
            interval = low if kind == 0x21 else ((high & 15) << 8 | low) / 100
            places = range(start + HEADER, start + HEADER + count * size, size)
            ips = frozenset(str(ip_address(packet[at : at + size])) for at in places)
            return Advertisement(str(ip_address(source)), priority, interval, ips)
    return None


class Advertisers:
    """The other hosts that advertise some VIPs."""

    def __init__(self, vips: Collection[str], clock: Callable[[], float]) -> None:
        # The same link-local address may be in use on every link.
        self._vips = {ip for ip in vips if not ip_address(ip).is_link_local} or set(vips)
        self._clock = clock
        self._masters: dict[str, set[str]] = {}
        self._due: dict[frozenset[str], float] = {}

    @property
    def due(self) -> float:
        """The time by which a backup would have replaced each master, this host included."""
        return max(self._due.values(), default=0.0)

    def hear(self, one: Advertisement, *, own: bool) -> None:
        """Note an advertisement, which this host has sent if it is its `own`."""
        if ips := one.ips & self._vips:
            self._due[ips] = self._clock() + one.takeover
            if one.priority and not own:
                self._masters.setdefault(one.source, set()).update(ips)

    def take(self) -> dict[str, set[str]]:
        """Return the VIPs that were advertised since the last call, by source address."""
        masters = self._masters
        self._masters = {}
        return masters


class VrrpListener:
    """Passes the advertisements on all links to `advertisers`, until `cleanup` is closed.

    A packet socket also sees this host's own, and those that a macvlan with the same MAC swallows.

    :raises CutoverFailed: the socket cannot be opened.
    """

    def __init__(self, advertisers: Advertisers, cleanup: ExitStack) -> None:
        self._advertisers = advertisers
        try:
            sock = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(EVERY_PROTOCOL))
            self.sock = cleanup.enter_context(sock)
            sock.setblocking(False)
            attach_filter(sock, FILTER)
        except OSError as error:
            raise CutoverFailed(f"Cannot listen to VRRP: {error}.") from error
        links = (link for link in listed().links.values() if link.announces and link.port is None)
        for link in links:  # keepalived's group is configurable
            with suppress(OSError):  # the link has vanished
                membership = MEMBERSHIP.pack(link.number, ALL_MULTICAST, 0, b"")
                sock.setsockopt(SOL_PACKET, ADD_MEMBERSHIP, membership)

    def read(self) -> None:
        """Read the queued packets."""
        with suppress(OSError):  # nothing is queued
            for _ in range(1000):
                packet, (_, _, direction, *_) = self.sock.recvfrom(65536)
                if (one := read_advertisement(packet)) is not None:
                    self._advertisers.hear(one, own=direction == OUTGOING)
