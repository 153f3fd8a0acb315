"""The VIPs that a member has released, and whose earlier connections it still serves.

The field names IP addresses rather than data points, so that nodes with different configurations
read it alike. It stores the distances between sorted addresses, which compress well.
"""

from __future__ import annotations

import zlib
from collections import defaultdict
from collections.abc import Mapping
from functools import lru_cache
from ipaddress import ip_address
from socket import AF_INET, AF_INET6, inet_pton
from typing import Annotated, NamedTuple

import msgspec

MOST_IPS = 2000  # that one member drains at a time
_LARGEST = 64 * MOST_IPS  # bytes after decompression


class DrainingOffer(NamedTuple):
    """A member's offer to finish the connections of one VIP.

    :ivar turn: greater than that of each offer for this VIP that the member knew at its release.
    :ivar mac: the address to which the next owner forwards the segments.
    """

    turn: Annotated[int, msgspec.Meta(ge=1, lt=1 << 32)]
    mac: Annotated[bytes, msgspec.Meta(min_length=6, max_length=6)]


# Each distance has the length of its address. The first of a list is the address itself.
_entries = msgspec.msgpack.Decoder(list[tuple[DrainingOffer, list[bytes]]])


def encode_draining(offers: Mapping[str, DrainingOffer]) -> bytes:
    """Encode a record's `draining`, given the offers by IP."""
    groups: defaultdict[tuple[DrainingOffer, int], list[int]] = defaultdict(list)
    for ip, offer in offers.items():
        packed = inet_pton(AF_INET6 if ":" in ip else AF_INET, ip)
        groups[offer, len(packed)].append(int.from_bytes(packed))
    entries = []
    for (offer, length), numbers in sorted(groups.items()):
        distances = []
        previous = 0
        for number in sorted(numbers):
            distances.append((number - previous).to_bytes(length))
            previous = number
        entries.append((offer, distances))
    return zlib.compress(msgspec.msgpack.encode(entries)) if entries else b""


@lru_cache(maxsize=64)
def decode_draining(encoded: bytes) -> Mapping[str, DrainingOffer]:
    """Return the offers of a record's `draining` by IP; an empty or unreadable field has none."""
    offers = {}
    try:
        for offer, distances in _entries.decode(zlib.decompressobj().decompress(encoded, _LARGEST)):
            number = 0
            for distance in distances:
                number += int.from_bytes(distance)
                offers[str(ip_address(number.to_bytes(len(distance))))] = offer
    except zlib.error, msgspec.DecodeError, ValueError, OverflowError:
        return {}
    return offers
