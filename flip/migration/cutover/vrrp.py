"""Overhears VRRP, to notice a keepalived that takes no part in the cutover.

A backup sends nothing, so it shows only when it takes over from a master that has stopped.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from ipaddress import ip_address
from typing import NamedTuple

from flip.base.socket_filters import EQUAL, GIVE, LOAD, LOAD_BYTE, WHOLE, attach_filter
from flip.errors import CutoverFailed
from flip.kernel.blocking import listed
from flip.migration.cutover.responder import ADD_MEMBERSHIP, MEMBERSHIP, SOL_PACKET

VRRP = 112  # IP protocol
AUTHENTICATION_HEADER = 51  # IP protocol
EVERY_PROTOCOL = 3  # ETH_P_ALL
ALL_MULTICAST = 2  # PACKET_MR_ALLMULTI
OUTGOING = 4  # PACKET_OUTGOING
ETHERTYPE = 0xFFFFF000  # SKF_AD_OFF + SKF_AD_PROTOCOL
HEADER = 8  # bytes before the addresses
MARGIN = 0.5  # seconds for a backup to act on its timer
# The first byte of an advertisement: the version of VRRP, and the type 1.
_VERSION_2 = 0x21
_VERSION_3 = 0x31
_LARGEST_PACKET = 65536  # bytes
_MOST_READS = 1000  # packets in one call, so that a flood cannot stall the command
# A socket filter (classic BPF) that passes VRRP, and any IPv4 packet with an authentication header.
# Each instruction has its operation, the number of instructions to skip if a comparison holds and
# if it does not, and its operand.
FILTER = [
    (LOAD, 0, 0, ETHERTYPE),
    (EQUAL, 0, 2, 0x86DD),  # IPv6?
    (LOAD_BYTE, 0, 0, 6),  # its next header
    (EQUAL, 4, 5, VRRP),
    (EQUAL, 0, 4, 0x0800),  # IPv4?
    (LOAD_BYTE, 0, 0, 9),  # its protocol
    (EQUAL, 1, 0, VRRP),
    (EQUAL, 0, 1, AUTHENTICATION_HEADER),
    (GIVE, 0, 0, WHOLE),  # accept
    (GIVE, 0, 0, 0),  # drop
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
        # A backup waits for three advertisements and a skew of up to one, or only for the skew.
        intervals = 4 if self.priority else 1
        return intervals * self.interval + MARGIN


def read_advertisement(packet: bytes) -> Advertisement | None:
    """Return the advertisement in an IP packet, or None if there is none."""
    with suppress(IndexError, ValueError):  # it is truncated
        protocol, source, payload = _split_ip_packet(packet)
        kind, _, priority, count, interval_high, interval_low = payload[:6]
        if protocol != VRRP or kind not in (_VERSION_2, _VERSION_3):
            return None
        interval: float = interval_low
        if kind == _VERSION_3:  # 12 bits, in hundredths of a second
            interval = ((interval_high & 0x0F) << 8 | interval_low) / 100
        source_ip = ip_address(source)
        size = len(source_ip.packed)
        offsets = range(HEADER, HEADER + count * size, size)
        ips = frozenset(str(ip_address(payload[at : at + size])) for at in offsets)
        return Advertisement(str(source_ip), priority, interval, ips)
    return None


def _split_ip_packet(packet: bytes) -> tuple[int, bytes, bytes]:
    """Return the protocol, source address and payload, skipping an authentication header.

    :raises IndexError: the packet is truncated.
    """
    # The offsets are those of the IPv4 and IPv6 headers (RFC 791 and RFC 8200).
    ip_version = packet[0] >> 4
    if ip_version == 4:
        protocol = packet[9]
        source = packet[12:16]
        header_size = 4 * (packet[0] & 0x0F)  # given in words of 4 bytes
    else:
        protocol = packet[6]
        source = packet[8:24]
        header_size = 40
    payload = packet[header_size:]
    if protocol == AUTHENTICATION_HEADER:
        protocol = payload[0]
        header_size = 4 * (payload[1] + 2)  # given in words of 4 bytes, minus 2 (RFC 4302)
        payload = payload[header_size:]
    return protocol, source, payload


class Advertisers:
    """Tracks which other hosts advertise any of `vips`, and when a backup would replace them."""

    def __init__(self, vips: Collection[str], clock: Callable[[], float]) -> None:
        # The same link-local address may be in use on every link, so it identifies a virtual router
        # only if there are no other VIPs.
        self._vips = {ip for ip in vips if not ip_address(ip).is_link_local} or set(vips)
        self._clock = clock
        self._masters: dict[str, set[str]] = {}  # the advertised VIPs, by source address
        self._due: dict[frozenset[str], float] = {}  # the time of a takeover, by advertised VIPs

    @property
    def due(self) -> float:
        """The time by which a backup would have replaced each master, this host included."""
        return max(self._due.values(), default=0.0)

    def hear(self, one: Advertisement, *, own: bool) -> None:
        """Note an advertisement, which this host has sent if it is its `own`."""
        if ips := one.ips & self._vips:
            self._due[ips] = self._clock() + one.takeover
            resigns = one.priority == 0
            if not resigns and not own:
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
        for link in links:  # receive all multicast, because keepalived's group is configurable
            with suppress(OSError):  # the link has vanished
                membership = MEMBERSHIP.pack(link.number, ALL_MULTICAST, 0, b"")
                sock.setsockopt(SOL_PACKET, ADD_MEMBERSHIP, membership)

    def read(self) -> None:
        """Read the queued packets."""
        with suppress(OSError):  # nothing is queued
            for _ in range(_MOST_READS):
                packet, (_, _, direction, *_) = self.sock.recvfrom(_LARGEST_PACKET)
                if (advertisement := read_advertisement(packet)) is not None:
                    self._advertisers.hear(advertisement, own=direction == OUTGOING)
