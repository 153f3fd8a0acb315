"""The frames that tell all neighbours where addresses are.

IPv4: a gratuitous ARP request and reply (RFC 5227, RFC 5944 4.6; devices differ in which they
learn from). IPv6: an unsolicited neighbour advertisement with the override flag (RFC 4861
7.2.6). Beside that each gateway of the interface is asked something by the address, because
some heed only who asks them.
"""

from __future__ import annotations

import math
import socket
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import islice, repeat

from flip.kernel import frames
from flip.kernel.interface import Address, AnnouncementKind, Link
from flip.kernel.rtnetlink import pack

MOMENT = 5.0  # seconds; who is announced is announced again after that
ROUTES = 1000  # of a routing table that are looked at: a router may have a million
ROUTE_GATEWAY = 0x2  # RTF_GATEWAY

Frame = tuple[str, bytes]  # an interface, and what to send there


class Gateways:
    """What is on an interface beside its addresses, as it was a moment ago.

    Where there are many addresses, the kernel takes a millisecond to list its routes.

    :param now: the time in seconds.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        self._known: dict[tuple[str, int], tuple[float, list[bytes], bool]] = {}

    def of(self, interface: str, version: int) -> tuple[list[bytes], bool]:
        """The gateways of an interface, and whether this host is an IPv6 router there."""
        now, key = self._now(), (interface, version)
        read, gateways, routing = self._known.get(key, (-math.inf, [], False))
        if now - read >= MOMENT:
            if version == 4:
                gateways, routing = gateways4(interface), False
            else:
                gateways, routing = gateways6(interface), forwards(interface)
            self._known[key] = now, gateways, routing
        return gateways, routing


def announcement(
    addresses: Iterable[Address],
    links: Mapping[str, Link],
    notices: Iterable[AnnouncementKind],
    known: Gateways,
) -> Iterator[Frame]:
    """Everything to send, for the addresses that have neighbours, one kind after another.

    :raises AddressError: there is no such address.
    """
    places: dict[tuple[str, int], list[bytes]] = {}
    for address in addresses:
        places.setdefault((address.interface, address.version), []).append(pack(address.ip))
    for notice in notices:
        for (interface, version), packed in places.items():
            link = links.get(interface)
            if link is not None and link.up and link.announces:
                told = _frames(notice, version, packed, link, *known.of(interface, version))
                yield from zip(repeat(interface), told)


def _frames(
    notice: AnnouncementKind,
    version: int,
    packed: Sequence[bytes],
    link: Link,
    gateways: Sequence[bytes],
    routing: bool,
) -> Iterable[bytes]:
    mac, everybody = link.mac, link.broadcast
    if notice is AnnouncementKind.QUESTION:
        ask = frames.request_to if version == 4 else frames.solicitation_to
        return (ask(mac, own, gateway, everybody) for own in packed for gateway in gateways)
    if version == 6:
        if notice is AnnouncementKind.REPLY:
            return ()
        return (frames.unsolicited_advertisement(mac, own, routing, everybody) for own in packed)
    tell = (
        frames.gratuitous_request if notice is AnnouncementKind.REQUEST else frames.gratuitous_reply
    )
    return frames.for_each(tell(mac, packed[0], everybody), mac, packed)


def gateways4(interface: str) -> list[bytes]:
    """The IPv4 gateways of an interface's routes, each once."""
    found = []
    for line in _lines("/proc/net/route")[1:]:
        fields = line.split()
        if fields[0] == interface and int(fields[3], 16) & ROUTE_GATEWAY:
            # Printed as a number of this machine's byte order.
            found.append(socket.htonl(int(fields[2], 16)).to_bytes(4, "big"))
    return list(dict.fromkeys(found))


def gateways6(interface: str) -> list[bytes]:
    """The IPv6 gateways of an interface's routes, each once."""
    found = []
    for line in _lines("/proc/net/ipv6_route"):
        fields = line.split()
        if fields[9] == interface and int(fields[8], 16) & ROUTE_GATEWAY:
            found.append(bytes.fromhex(fields[4]))
    return list(dict.fromkeys(found))


def forwards(interface: str) -> bool:
    """Whether this host is an IPv6 router on an interface."""
    return _lines(f"/proc/sys/net/ipv6/conf/{interface}/forwarding") == ["1\n"]


def _lines(path: str) -> list[str]:
    try:
        with open(path, encoding="ascii") as file:
            return list(islice(file, ROUTES))
    except FileNotFoundError:
        return []
