"""Pure functions that build ARP and neighbour discovery frames.

See RFC 826 and RFC 5227 for ARP, RFC 4861 for neighbour discovery, and RFC 4391 for both over
InfiniBand. Protocol addresses have 4 bytes for ARP and 16 for neighbour discovery. Hardware
addresses have 6 bytes for Ethernet and 20 for InfiniBand, whose link-layer header only the kernel
can build: see `CookedFrame`.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator

from flip.base.checksum import checksum

_ETHERTYPE_IPV4 = 0x0800
ETHERTYPE_ARP = 0x0806
ETHERTYPE_RARP = 0x8035
ETHERTYPE_IPV6 = 0x86DD
BROADCAST = b"\xff" * 6  # Ethernet; each InfiniBand interface has its own
# Hardware types, the same in ARP and in netlink.
ETHERNET = 1
INFINIBAND = 32
SIZES = {ETHERNET: 6, INFINIBAND: 20}  # hardware address lengths in bytes
# ARP operations.
REQUEST = 1
REPLY = 2
REVERSE_REQUEST = 3

ALL_NODES = bytes.fromhex("ff020000000000000000000000000001")
# The prefix of a solicited-node multicast address, which ends with the target's last 3 bytes.
SOLICITED_NODE = bytes.fromhex("ff0200000000000000000001ff")
ICMPV6 = 58
NEIGHBOUR_SOLICITATION = 135
NEIGHBOUR_ADVERTISEMENT = 136
CS6 = 0xC0  # network control traffic class (RFC 4594), to avoid queueing behind bulk traffic
# Types of neighbour discovery options.
SOURCE_LINK_LAYER = 1
TARGET_LINK_LAYER = 2
# Flags of an advertisement.
ROUTER = 1 << 31
SOLICITED = 1 << 30
OVERRIDE = 1 << 29

_ARP_HEADER = struct.Struct("!HHBBH")  # hardware type, protocol, their address lengths, operation
_DISCOVERY_HEADER = struct.Struct("!BBHI")  # ICMPv6 type, code, checksum, flags
_IPV6_HEADER = struct.Struct("!IHBB")  # version and class, payload length, next header, hop limit


class CookedFrame(bytes):
    """A frame without its link-layer header: destination, ethertype and payload, concatenated."""

    @property
    def parts(self) -> tuple[bytes, int, bytes]:
        """Destination, ethertype and payload."""
        size = SIZES[INFINIBAND]
        return self[:size], int.from_bytes(self[size : size + 2], "big"), self[size + 2 :]


def _framed(destination: bytes, mac: bytes, ethertype: int, payload: bytes) -> bytes:
    kind = ethertype.to_bytes(2, "big")
    if len(mac) == SIZES[INFINIBAND]:
        return CookedFrame(destination + kind + payload)
    return destination + mac + kind + payload


def arp(
    operation: int,
    mac: bytes,
    sender: bytes,
    target_mac: bytes,
    target: bytes,
    broadcast: bytes = BROADCAST,
) -> bytes:
    """Return an ARP packet as a broadcast frame."""
    hardware = INFINIBAND if len(mac) == SIZES[INFINIBAND] else ETHERNET
    header = _ARP_HEADER.pack(hardware, _ETHERTYPE_IPV4, len(mac), 4, operation)
    payload = header + mac + sender + target_mac + target
    ethertype = ETHERTYPE_RARP if operation == REVERSE_REQUEST else ETHERTYPE_ARP
    return _framed(broadcast, mac, ethertype, payload)


def gratuitous_request(mac: bytes, address: bytes, broadcast: bytes = BROADCAST) -> bytes:
    """Return a gratuitous ARP request, from which most hosts and all switches learn."""
    return arp(REQUEST, mac, address, bytes(len(mac)), address, broadcast)


def gratuitous_reply(mac: bytes, address: bytes, broadcast: bytes = BROADCAST) -> bytes:
    """Return a broadcast gratuitous ARP reply, for devices that only learn from replies."""
    return arp(REPLY, mac, address, mac, address, broadcast)


def reverse_request(mac: bytes) -> bytes:
    """Return a RARP request (RFC 903), from which switches learn and which hosts ignore."""
    return arp(REVERSE_REQUEST, mac, bytes(4), mac, bytes(4))


def for_each(gratuitous: bytes, mac: bytes, addresses: Iterable[bytes]) -> Iterator[bytes]:
    """Copy a gratuitous ARP frame for each address, replacing its sender and target IP."""
    # The frame ends with the sender's IP (4 bytes), the target's MAC and the target's IP (4 bytes).
    before_sender_ip = gratuitous[: -8 - len(mac)]
    target_mac = gratuitous[-4 - len(mac) : -4]
    around_ips = (before_sender_ip, target_mac, b"")
    frame_type = type(gratuitous)  # a `CookedFrame` must stay one
    return map(frame_type, (address.join(around_ips) for address in addresses))


def request_to(mac: bytes, address: bytes, neighbour: bytes, broadcast: bytes = BROADCAST) -> bytes:
    """Return an ARP request for a neighbour, which must then cache the sender's address.

    This reaches gateways that ignore gratuitous ARP.
    """
    return arp(REQUEST, mac, address, bytes(len(mac)), neighbour, broadcast)


def unsolicited_advertisement(
    mac: bytes, address: bytes, router: bool, broadcast: bytes = BROADCAST
) -> bytes:
    """Return an unsolicited neighbour advertisement to all nodes, with the override flag.

    :param router: whether this host forwards packets. Neighbours stop using a router that
        advertises without the router flag.
    """
    flags = OVERRIDE | (ROUTER if router else 0)
    body = _DISCOVERY_HEADER.pack(NEIGHBOUR_ADVERTISEMENT, 0, 0, flags) + address
    return discovery(mac, address, ALL_NODES, body + _option(TARGET_LINK_LAYER, mac), broadcast)


def solicitation_to(
    mac: bytes, address: bytes, neighbour: bytes, broadcast: bytes = BROADCAST
) -> bytes:
    """Return a neighbour solicitation from `address`, the IPv6 equivalent of `request_to`."""
    body = _DISCOVERY_HEADER.pack(NEIGHBOUR_SOLICITATION, 0, 0, 0) + neighbour
    destination = SOLICITED_NODE + neighbour[-3:]
    return discovery(mac, address, destination, body + _option(SOURCE_LINK_LAYER, mac), broadcast)


def unicast_solicitation(mac: bytes, address: bytes, neighbour: bytes, target_mac: bytes) -> bytes:
    """Return a solicitation that confirms a known neighbour (RFC 4861, 7.3.3); Ethernet only."""
    body = _DISCOVERY_HEADER.pack(NEIGHBOUR_SOLICITATION, 0, 0, 0) + neighbour
    packet = _packet(address, neighbour, body + _option(SOURCE_LINK_LAYER, mac))
    return _framed(target_mac, mac, ETHERTYPE_IPV6, packet)


def _option(kind: int, mac: bytes) -> bytes:
    """Return a link-layer address option: its type, its length in units of 8 bytes, the MAC."""
    padding = -(2 + len(mac)) % 8  # for InfiniBand it precedes the address (RFC 4391, 9.3)
    return bytes((kind, (2 + padding + len(mac)) // 8)) + bytes(padding) + mac


def discovery(
    mac: bytes, source: bytes, destination: bytes, message: bytes, broadcast: bytes = BROADCAST
) -> bytes:
    """Return a neighbour discovery message as a multicast frame."""
    packet = _packet(source, destination, message)
    return _framed(_group(destination, broadcast), mac, ETHERTYPE_IPV6, packet)


def _packet(source: bytes, destination: bytes, message: bytes) -> bytes:
    """Return a neighbour discovery message as an IPv6 packet, with its checksum filled in."""
    pseudo_header = source + destination + struct.pack("!II", len(message), ICMPV6)
    total = checksum(pseudo_header + message)
    message = message[:2] + total.to_bytes(2, "big") + message[4:]  # the checksum field
    # The hop limit must be 255: neighbours drop messages that may have crossed a router.
    header = _IPV6_HEADER.pack(6 << 28 | CS6 << 20, len(message), ICMPV6, 255)
    return header + source + destination + message


def _group(destination: bytes, broadcast: bytes) -> bytes:
    """Return the hardware address of an IPv6 multicast group."""
    if len(broadcast) == len(BROADCAST):
        return b"\x33\x33" + destination[-4:]  # Ethernet: RFC 2464, 7
    # RFC 4391, 4: the scope and the partition are those of the interface's broadcast group.
    scope = 0x10 | broadcast[5] & 0x0F
    partition = broadcast[8:10]
    signature = bytes((0, 0xFF, 0xFF, 0xFF, 0xFF, scope, 0x60, 0x1B))
    return signature + partition + destination[6:]
