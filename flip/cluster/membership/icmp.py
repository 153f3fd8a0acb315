"""Encoding and defensive parsing of ICMP echo messages (RFC 792, RFC 4443).

    type 1 | code 1 | checksum 2 | identifier 2 | sequence 2 | tag 4 | nonce 8

The identifier separates the replies to different sockets where the kernel does not. The nonce,
random for each request, distinguishes real replies from forged ones.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from flip.base.checksum import checksum

TAG = b"flip"
TAG_OFFSET = 8  # bytes from the beginning of the message
SEQUENCES = 1 << 16

_HEADER = struct.Struct(">BBHHH4sQ")
_ECHO_CODE = 0  # echo messages have no other
_IPV4_HEADER = 20  # bytes, at least


class Kind(NamedTuple):
    """The echo message types of one ICMP version.

    :ivar summed: whether this process computes and verifies the checksum. In ICMPv6 the kernel
        does, because the checksum covers addresses that only the kernel knows.
    """

    request: int
    reply: int
    summed: bool


V4 = Kind(request=8, reply=0, summed=True)
V6 = Kind(request=128, reply=129, summed=False)


class EchoReply(NamedTuple):
    """An echo reply that carries flip's tag."""

    identifier: int
    nonce: int


def request(kind: Kind, identifier: int, sequence: int, nonce: int) -> bytes:
    """Build an echo request."""
    fields = identifier, sequence % SEQUENCES, TAG, nonce
    without_checksum = _HEADER.pack(kind.request, _ECHO_CODE, 0, *fields)
    if not kind.summed:
        return without_checksum
    return _HEADER.pack(kind.request, _ECHO_CODE, checksum(without_checksum), *fields)


def read_reply(kind: Kind, packet: bytes) -> EchoReply | None:
    """Parse an ICMP message; return None unless it is an intact echo reply with flip's tag."""
    if len(packet) != _HEADER.size or (kind.summed and checksum(packet) != 0):
        return None
    type_, code, _, identifier, _, tag, nonce = _HEADER.unpack(packet)
    if (type_, code, tag) != (kind.reply, _ECHO_CODE, TAG):
        return None
    return EchoReply(identifier, nonce)


def without_ip_header(packet: bytes) -> bytes:
    """Strip the IPv4 header from a packet read from a raw socket; return b"" if it is invalid."""
    if len(packet) < _IPV4_HEADER or packet[0] >> 4 != 4:  # the IP version
        return b""
    length = (packet[0] & 0x0F) * 4  # the header's length is given in words
    return packet[length:] if length >= _IPV4_HEADER else b""
