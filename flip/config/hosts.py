"""Fast parsing and classification of IP addresses and host names."""

from __future__ import annotations

import re
import socket
from ipaddress import ip_address, ip_interface
from typing import NamedTuple

_MAPPED = bytes(10) + b"\xff\xff"  # prefix of IPv4-mapped IPv6 addresses
_BROADCAST = b"\xff" * 4
_LABEL = re.compile(rb"(?!-)[A-Za-z0-9-]+(?<!-)")

INVALID_HOST = "the host is neither an IP address nor a name of letters, digits, hyphens and dots"


class HostAddress(NamedTuple):
    """An IP address, independent of its notation.

    :ivar packed: the address as 4 or 16 bytes; 4 for an IPv4-mapped IPv6 address.
    :ivar prefix: the prefix length, or None if none was given.
    """

    packed: bytes
    prefix: int | None

    @property
    def is_link_local(self) -> bool:
        """True for an IPv6 link-local address, which is unique only within one link."""
        # fe80::/10
        return len(self.packed) == 16 and self.packed[0] == 0xFE and self.packed[1] & 0xC0 == 0x80


def host(text: str) -> HostAddress | None:
    """Parse an IP address with an optional prefix length; return None if it is invalid."""
    address, slash, length = text.partition("/")
    # `ipaddress` is ten times slower, and a file can contain a million addresses.
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        packed = socket.inet_pton(family, address)
        prefix = _prefix(text, length, 8 * len(packed)) if slash else None
    except OSError, ValueError:
        return None
    return HostAddress(packed[len(_MAPPED) :] if packed.startswith(_MAPPED) else packed, prefix)


def _prefix(text: str, length: str, longest: int) -> int:
    """Return the prefix length of the address `text`, given as `length` after its slash.

    :raises ValueError: it is invalid.
    """
    if length.isascii() and length.isdigit() and int(length) <= longest:
        return int(length)
    return ip_interface(text).network.prefixlen  # netmask notation


def is_address(text: str) -> bool:
    """Return whether a text is an IP address without a prefix length; it may have an IPv6 zone."""
    try:
        ip_address(text)
    except ValueError:
        return False
    return True


def is_host_name(text: str) -> bool:
    """Return whether a text has the form of a host name, which may be an international one."""
    try:
        labels = text.encode("idna").removesuffix(b".").split(b".")
    except UnicodeError:  # such as an empty or long label
        return False
    return all(map(_LABEL.fullmatch, labels))


def never_of_one(packed: bytes) -> str | None:
    """Return the reason why an address cannot be assigned to a host, or None if it can."""
    # ff00::/8 or 224.0.0.0/4
    is_multicast = packed[0] == 0xFF if len(packed) == 16 else 224 <= packed[0] < 240
    if is_multicast:
        return "is a multicast address, which cannot be assigned to a host"
    if packed == _BROADCAST:
        return "is the broadcast address, which cannot be assigned to a host"
    if not any(packed):
        return "is the wildcard address, which cannot be assigned to a host"
    return None


def is_loopback(packed: bytes) -> bool:
    """Return whether an address is a loopback address."""
    return packed[0] == 127 if len(packed) == 4 else packed == bytes(15) + b"\1"


def of_network(packed: bytes, prefix: int) -> str | None:
    """Return a warning if an address is its subnet's network or broadcast address, else None."""
    bits = 8 * len(packed)
    host_mask = (1 << (bits - prefix)) - 1
    if host_mask <= 1:
        return None  # a point-to-point link or a single address
    host_part = int.from_bytes(packed) & host_mask
    if host_part == 0:
        return f"is the network address of a /{prefix} subnet, not a host address"
    if host_part == host_mask and bits == 32:
        return f"is the broadcast address of a /{prefix} subnet, not a host address"
    return None
