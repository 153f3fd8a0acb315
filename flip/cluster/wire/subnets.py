"""The subnets of VIPs in which a member's host has an address of its own."""

from __future__ import annotations

from collections.abc import Iterable, Set
from ipaddress import IPv4Network, IPv6Network, ip_network

import msgspec

MAX_SUBNETS = 16  # in both fields together, so that a record fits into a datagram

_entries = msgspec.msgpack.Decoder(list[tuple[bytes, int]])


def encode_subnets(subnets: Iterable[IPv4Network | IPv6Network]) -> bytes:
    """Encode a record's `subnets`."""
    entries = sorted((subnet.network_address.packed, subnet.prefixlen) for subnet in subnets)
    return msgspec.msgpack.encode(entries[:MAX_SUBNETS]) if entries else b""


def encode_other_subnets(
    subnets: Set[IPv4Network | IPv6Network], listed: Set[IPv4Network | IPv6Network]
) -> bytes:
    """Encode a record's `other_subnets`, in the room that those `listed` in `subnets` leave."""
    room = max(0, MAX_SUBNETS - len(listed))
    others = sorted(subnets - listed, key=lambda subnet: (subnet.version, subnet))
    return encode_subnets(others[:room])


def decode_subnets(encoded: bytes) -> set[IPv4Network | IPv6Network]:
    """Decode a record's `subnets` or `other_subnets`; an empty or unreadable field lists none."""
    try:
        return set(map(ip_network, _entries.decode(encoded)))
    except msgspec.DecodeError, ValueError:
        return set()
