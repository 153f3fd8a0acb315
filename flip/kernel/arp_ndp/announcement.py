"""Builds the frames that announce addresses to all neighbours.

IPv4: a gratuitous ARP request and reply (RFC 5227, RFC 5944 4.6; devices differ in which one they
learn from). IPv6: an unsolicited neighbour advertisement with the override flag (RFC 4861 7.2.6).
Each gateway of the interface also gets an ARP request or neighbour solicitation from the address,
because some gateways only learn from requests for their own address.
"""

from __future__ import annotations

import math
import socket
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from itertools import islice, repeat

from flip.errors import MalformedMessage
from flip.kernel.arp_ndp import frames
from flip.kernel.interface import Address, AnnouncementKind, Link, parent_of
from flip.kernel.netlink.route_messages import (
    GATEWAY,
    INTERFACE,
    TABLE,
    route_attributes,
    route_dump,
)
from flip.kernel.netlink.rtnetlink import (
    DONE,
    ERROR,
    NUMBER,
    frame,
    pack,
    split,
)
from flip.kernel.sockets import LARGEST, HostSockets, Sock

MOMENT = 5.0  # seconds for which gateways are cached; later announcements pick up changes
ROUTES = 1000  # most lines read from a routing table: a router may have a million routes
ROUTE_GATEWAY = 0x2  # RTF_GATEWAY

Frame = tuple[str, bytes]  # an interface name, and the frame to send on it


class Gateways:
    """A short-lived cache of each interface's gateways and IPv6 forwarding setting.

    With many addresses, the kernel takes a millisecond to list its routes.

    :param now: returns the time in seconds.
    """

    def __init__(self, now: Callable[[], float]) -> None:
        self._now = now
        # By interface and IP version: when it was read, the gateways, and whether it is a router.
        self._known: dict[tuple[str, int], tuple[float, list[bytes], bool]] = {}

    def of(
        self, interface: str, version: int, link: Link | None = None
    ) -> tuple[list[bytes], bool]:
        """Return an interface's gateways, and whether this host is an IPv6 router on it.

        :param link: the interface's attributes, which tell its VRF.
        """
        now = self._now()
        key = (interface, version)
        read_at, gateways, is_router = self._known.get(key, (-math.inf, [], False))  # never read
        if now - read_at >= MOMENT:
            if version == 4 and link is not None and link.table:  # it is in a VRF
                gateways = _in_vrf(link)
                is_router = False
            elif version == 4:
                gateways = gateways4(interface)
                is_router = False
            else:
                gateways = gateways6(interface)
                is_router = forwards(interface)
            self._known[key] = now, gateways, is_router
        return gateways, is_router


def announcement(
    addresses: Iterable[Address],
    links: Mapping[str, Link],
    kinds: Iterable[AnnouncementKind],
    known: Gateways,
) -> Iterator[Frame]:
    """Yield the announcement frames, kind by kind, for addresses on links with neighbours.

    :param known: the cache of gateways.
    :raises AddressError: an address is invalid.
    """
    places: dict[tuple[str, int], list[bytes]] = {}  # packed IPs, by interface and IP version
    for address in addresses:
        places.setdefault((address.interface, address.version), []).append(pack(address.ip))
    for kind in kinds:
        for (interface, version), packed_ips in places.items():
            link = links.get(interface)
            if link is not None and link.up and link.announces:
                gateways, is_router = known.of(interface, version, link)
                parent = parent_of(interface, links)
                if parent != interface:  # a macvlan, whose parent has the routes
                    parent_gateways, _ = known.of(parent, version, links[parent])
                    gateways = [*gateways, *parent_gateways]
                distinct_gateways = list(dict.fromkeys(gateways))
                built = _frames(kind, version, packed_ips, link, distinct_gateways, is_router)
                yield from zip(repeat(interface), built)


def _frames(
    kind: AnnouncementKind,
    version: int,
    packed_ips: Sequence[bytes],
    link: Link,
    gateways: Sequence[bytes],
    is_router: bool,
) -> Iterable[bytes]:
    """Return one kind of announcement for addresses of one IP version on one link."""
    mac = link.mac
    broadcast = link.broadcast
    if kind is AnnouncementKind.QUESTION:  # a request from each address to each gateway
        ask = frames.request_to if version == 4 else frames.solicitation_to
        return (ask(mac, ip, gateway, broadcast) for ip in packed_ips for gateway in gateways)
    if version == 6:
        if kind is AnnouncementKind.REPLY:
            return ()
        return (
            frames.unsolicited_advertisement(mac, ip, is_router, broadcast) for ip in packed_ips
        )
    build = (
        frames.gratuitous_request if kind is AnnouncementKind.REQUEST else frames.gratuitous_reply
    )
    return frames.for_each(build(mac, packed_ips[0], broadcast), mac, packed_ips)


def gateways4(interface: str) -> list[bytes]:
    """Return the distinct IPv4 gateways of an interface's routes."""
    gateways = []
    for line in _lines("/proc/net/route")[1:]:  # without the heading
        device, _destination, gateway, flags, *_ = line.split()
        if device == interface and int(flags, 16) & ROUTE_GATEWAY:
            # /proc prints the address as an integer in host byte order.
            gateways.append(socket.htonl(int(gateway, 16)).to_bytes(4, "big"))
    return list(dict.fromkeys(gateways))


def _in_vrf(link: Link) -> list[bytes]:
    """Return the distinct IPv4 gateways of a VRF's member, which /proc/net/route omits.

    The kernel replies synchronously, so this does not wait.
    """
    wanted = {TABLE: NUMBER.pack(link.table), INTERFACE: NUMBER.pack(link.number)}
    try:
        with closing(HostSockets().netlink(0)) as sock:
            sock.send(frame(route_dump(family=socket.AF_INET, table=link.table), sequence=1))
            gateways = [
                bytes(route[GATEWAY])
                for route in islice(_routes(sock), ROUTES)
                if GATEWAY in route
                and all(bytes(route.get(kind, b"")) == value for kind, value in wanted.items())
            ]
    except OSError, MalformedMessage:
        return []  # the gratuitous packets must still leave
    return list(dict.fromkeys(gateways))


def _routes(sock: Sock) -> Iterator[dict[int, memoryview]]:
    while True:
        for message in split(memoryview(sock.recv(LARGEST))):
            if message.kind in (DONE, ERROR):  # an error means that the table does not exist yet
                return
            yield route_attributes(message)


def gateways6(interface: str) -> list[bytes]:
    """Return the distinct IPv6 gateways of an interface's routes."""
    gateways = []
    for line in _lines("/proc/net/ipv6_route"):
        # Omitted: the destination and the source with their lengths; the metric and two counters.
        _, _, _, _, gateway, _, _, _, flags, device, *_ = line.split()
        if device == interface and int(flags, 16) & ROUTE_GATEWAY:
            gateways.append(bytes.fromhex(gateway))
    return list(dict.fromkeys(gateways))


def forwards(interface: str) -> bool:
    """Return whether IPv6 forwarding is enabled on an interface."""
    return _lines(f"/proc/sys/net/ipv6/conf/{interface}/forwarding") == ["1\n"]


def _lines(path: str) -> list[str]:
    try:
        with open(path, errors="surrogateescape") as file:  # an interface name can have any bytes
            return list(islice(file, ROUTES))
    except FileNotFoundError:
        return []
