"""The Internet checksum (RFC 1071), for ICMP and neighbour discovery."""

import struct


def checksum(data: bytes) -> int:
    """Return the checksum of an even number of bytes, which is 0 if they include a valid one."""
    total: int = sum(struct.unpack(f"!{len(data) // 2}H", data))
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return ~total & 0xFFFF
