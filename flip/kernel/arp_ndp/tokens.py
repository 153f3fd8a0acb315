"""Builds and reads ARP and neighbour discovery frames that carry a token for a peer.

The token follows the ARP packet, like padding, or is in an experimental option (RFC 4727). Other
hosts ignore both. With tokens, a node challenges its peer to prove that it still serves a VIP; see
`flip.addresses.peers.yielding`.
"""

from __future__ import annotations

import struct
from collections.abc import Container, Mapping

from flip.kernel.arp_ndp import frames
from flip.kernel.interface import Address, Assigned, Link
from flip.kernel.netlink.rtnetlink import pack

MAGIC = b"flip"
TOKEN_SIZE = 18  # bytes; with the 6 of `_OPTION`, it fills an option of 24
ARP_END = 42  # the offset of `MAGIC` in an ARP frame
_OPTION = bytes((253, 3)) + MAGIC  # its type, and its length in units of 8 bytes
# ICMPv6 type, flags and target; then the link-layer address option: type, length (1 unit), MAC.
_DISCOVERY = struct.Struct("!B3xI16s BB6s")


def arp_frame(mac: bytes, ip: bytes, token: bytes, *, claim: bool) -> bytes:
    """Return a gratuitous ARP request if `claim` is true, and otherwise an ARP probe."""
    sender = ip if claim else bytes(4)
    return frames.arp(frames.REQUEST, mac, sender, bytes(6), ip) + MAGIC + token


def solicitation(mac: bytes, source: bytes, ip: bytes, token: bytes) -> bytes:
    """Return a neighbour solicitation.

    It has a source, because a kernel would otherwise reply to all nodes, and so draw the clients to
    a host whose daemon is dead.
    """
    body = _DISCOVERY.pack(frames.NEIGHBOUR_SOLICITATION, 0, ip, frames.SOURCE_LINK_LAYER, 1, mac)
    return frames.discovery(mac, source, frames.SOLICITED_NODE + ip[-3:], body + _OPTION + token)


def advertisement(mac: bytes, source: bytes, ip: bytes, token: bytes, *, router: bool) -> bytes:
    """Return an advertisement like `frames.unsolicited_advertisement`."""
    flags = frames.OVERRIDE | (frames.ROUTER if router else 0)
    kind = frames.NEIGHBOUR_ADVERTISEMENT
    body = _DISCOVERY.pack(kind, flags, ip, frames.TARGET_LINK_LAYER, 1, mac)
    return frames.discovery(mac, source, frames.ALL_NODES, body + _OPTION + token)


def link_local_source(
    link: Link, addresses: Mapping[Address, Assigned], vips: Container[str] = ()
) -> bytes:
    """Return the host's own link-local IPv6 address, or else the one derived from its MAC."""
    for address, assigned in addresses.items():
        if address.interface != link.name or not address.ip.startswith("fe80:"):
            continue
        is_own = assigned.until is None and not (assigned.marked or address.ip in vips)
        if is_own and assigned.serving:
            return pack(address.ip)
    return derived_link_local(link.mac)


def derived_link_local(mac: bytes) -> bytes:
    """Return the link-local IPv6 address that belongs to a MAC address."""
    # Modified EUI-64: the universal/local bit is inverted, and ff:fe is inserted in the middle.
    identifier = bytes((mac[0] ^ 2,)) + mac[1:3] + b"\xff\xfe" + mac[3:]
    return pack("fe80::")[:8] + identifier  # RFC 4291, appendix A


def in_arp(frame: bytes) -> bytes | None:
    """Return the token of an ARP frame, or None."""
    return _after(MAGIC, frame[ARP_END:])


def in_discovery(message: bytes) -> bytes | None:
    """Return the token of a neighbour solicitation or advertisement, or None."""
    return _after(_OPTION, message[_DISCOVERY.size :])


def _after(prefix: bytes, data: bytes) -> bytes | None:
    """Return the token that follows a prefix, or None if the data does not start with it."""
    return data[len(prefix) :][:TOKEN_SIZE] if data.startswith(prefix) else None
