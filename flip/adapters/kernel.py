"""The released ways to build announcement frames, and constants of the Linux interface."""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Iterable, Iterator, Mapping
from ipaddress import IPv4Interface, IPv6Interface

from flip.kernel.arp_ndp.announcement import Gateways, announcement
from flip.kernel.interface import Address, AnnouncementKind, Link

ETHERNET = 1  # ARPHRD_ETHER
MAC_SIZE = 6
ROUNDS = 3  # times that `announce` sends each frame
PAUSE = 0.005  # seconds between two rounds
NOT_THERE = {errno.EADDRNOTAVAIL, errno.ENODEV}


def full_announcement(
    addresses: Iterable[Address], links: Mapping[str, Link]
) -> Iterator[tuple[str, bytes]]:
    """Yield every kind of announcement, for one address after another."""
    gateways = Gateways(time.monotonic)
    for address in addresses:
        yield from announcement([address], links, AnnouncementKind, gateways)


def frames_for(interface: str, mac: bytes, address: IPv4Interface | IPv6Interface) -> list[bytes]:
    """Return the frames that announce an address on Ethernet, in the order of sending."""
    placed = Address(interface, str(address.ip), address.network.prefixlen)
    link = Link(0, interface, mac, up=True, announces=True)
    return [frame for _, frame in full_announcement([placed], {interface: link})]


def announce(interface: str, address: IPv4Interface | IPv6Interface) -> None:
    """Announce an address if the interface is Ethernet.

    :raises OSError: CAP_NET_RAW is missing, or the interface is gone or down.
    """
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as packets:
        packets.bind((interface, 0))
        kind, mac = packets.getsockname()[3:5]
        if kind != ETHERNET:
            return
        frames = frames_for(interface, mac, address)
        for number in range(ROUNDS):
            if number:
                time.sleep(PAUSE)
            for frame in frames:
                packets.send(frame)
