"""The frames that tell neighbours where an address lives: bytes in, bytes out.

ARP is RFC 826 and RFC 5227, neighbour discovery RFC 4861, both over InfiniBand RFC 4391.
Protocol addresses are 4 bytes for ARP, 16 for neighbour discovery; hardware addresses 6 for
Ethernet, 20 for InfiniBand, whose own header only the kernel can make: see `CookedFrame`.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator

ETHERTYPE_ARP = 0x0806
ETHERTYPE_IPV6 = 0x86DD
BROADCAST = b"\xff" * 6  # Ethernet's; an interface of InfiniBand has one of its own
ETHERNET, INFINIBAND = 1, 32  # kinds of hardware, for ARP and for the kernel alike
SIZES = {ETHERNET: 6, INFINIBAND: 20}  # and the bytes of an address
REQUEST, REPLY = 1, 2  # ARP operations
ALL_NODES = bytes.fromhex("ff020000000000000000000000000001")
SOLICITED_NODE = bytes.fromhex("ff0200000000000000000001ff")  # and the target's last 3 bytes
ICMPV6 = 58
NEIGHBOUR_SOLICITATION, NEIGHBOUR_ADVERTISEMENT = 135, 136
CS6 = 0xC0  # the traffic class of network control (RFC 4594): not to queue behind bulk data
SOURCE_LINK_LAYER, TARGET_LINK_LAYER = 1, 2  # options
ROUTER, OVERRIDE = 1 << 31, 1 << 29  # flags of an advertisement


class CookedFrame(bytes):
    """A frame that still needs its link's header: the destination, the ethertype, the payload."""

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
    """An ARP packet as a broadcast frame."""
    hardware = INFINIBAND if len(mac) == SIZES[INFINIBAND] else ETHERNET
    kinds = struct.pack("!HHBBH", hardware, 0x0800, len(mac), 4, operation)
    payload = kinds + mac + sender + target_mac + target
    return _framed(broadcast, mac, ETHERTYPE_ARP, payload)


def gratuitous_request(mac: bytes, address: bytes, broadcast: bytes = BROADCAST) -> bytes:
    """ "Who has my address?": what most systems, and all switches, learn from."""
    return arp(REQUEST, mac, address, bytes(len(mac)), address, broadcast)


def gratuitous_reply(mac: bytes, address: bytes, broadcast: bytes = BROADCAST) -> bytes:
    """ "My address is here", to everybody: some devices learn from replies only."""
    return arp(REPLY, mac, address, mac, address, broadcast)


def for_each(gratuitous: bytes, mac: bytes, addresses: Iterable[bytes]) -> Iterator[bytes]:
    """The same gratuitous packet for other addresses: they stand around its last MAC."""
    around = gratuitous[: -8 - len(mac)], gratuitous[-4 - len(mac) : -4], b""
    return map(type(gratuitous), (address.join(around) for address in addresses))


def request_to(mac: bytes, address: bytes, neighbour: bytes, broadcast: bytes = BROADCAST) -> bytes:
    """ "Who has the neighbour?" from my address: its target must remember who asked.

    For gateways that ignore gratuitous packets.
    """
    return arp(REQUEST, mac, address, bytes(len(mac)), neighbour, broadcast)


def unsolicited_advertisement(
    mac: bytes, address: bytes, router: bool, broadcast: bytes = BROADCAST
) -> bytes:
    """ "My address is here" to all nodes, with the override flag: forget the old place.

    :param router: whether this host forwards; neighbours stop using a router that
        says it is none.
    """
    flags = OVERRIDE | (ROUTER if router else 0)
    body = struct.pack("!BBHI", NEIGHBOUR_ADVERTISEMENT, 0, 0, flags) + address
    return discovery(mac, address, ALL_NODES, body + _option(TARGET_LINK_LAYER, mac), broadcast)


def solicitation_to(
    mac: bytes, address: bytes, neighbour: bytes, broadcast: bytes = BROADCAST
) -> bytes:
    """ "Who has the neighbour?" from my address; see `request_to`."""
    body = struct.pack("!BBHI", NEIGHBOUR_SOLICITATION, 0, 0, 0) + neighbour
    destination = SOLICITED_NODE + neighbour[-3:]
    return discovery(mac, address, destination, body + _option(SOURCE_LINK_LAYER, mac), broadcast)


def checksum(data: bytes) -> int:
    """The Internet checksum (RFC 1071) of an even number of bytes."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF


def _option(kind: int, mac: bytes) -> bytes:
    padding = -(2 + len(mac)) % 8  # InfiniBand's stands before the address (RFC 4391, 9.3)
    return bytes((kind, (2 + padding + len(mac)) // 8)) + bytes(padding) + mac


def discovery(
    mac: bytes, source: bytes, destination: bytes, message: bytes, broadcast: bytes = BROADCAST
) -> bytes:
    """A message of neighbour discovery as a multicast frame; its checksum is filled in."""
    pseudo_header = source + destination + struct.pack("!II", len(message), ICMPV6)
    total = checksum(pseudo_header + message)
    message = message[:2] + total.to_bytes(2, "big") + message[4:]
    # Neighbours drop discovery that may have crossed a router: the hop limit must be 255.
    header = (
        struct.pack("!IHBB", 6 << 28 | CS6 << 20, len(message), ICMPV6, 255) + source + destination
    )
    return _framed(_group(destination, broadcast), mac, ETHERTYPE_IPV6, header + message)


def _group(destination: bytes, broadcast: bytes) -> bytes:
    """The hardware address of a multicast group."""
    if len(broadcast) == len(BROADCAST):
        return b"\x33\x33" + destination[-4:]
    # RFC 4391, 4: the scope and the partition are those of the interface's broadcast group.
    scope, partition = 0x10 | broadcast[5] & 0x0F, broadcast[8:10]
    signature = bytes((0, 0xFF, 0xFF, 0xFF, 0xFF, scope, 0x60, 0x1B))
    return signature + partition + destination[6:]
