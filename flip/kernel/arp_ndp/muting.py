"""Keeps the kernel from using addresses in ARP and neighbour discovery, through nftables.

The tables belong to a netlink socket (Linux 5.12), so they disappear with this process, and a
firewall reload leaves them alone. They exist only while an address is muted. Frames from packet
sockets, such as flip's probes, do not pass them.

A graceful restart passes the socket to the next run. That may be a version which never closes it,
so the addresses in those tables expire.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress

from flip.errors import AddressError, MalformedMessage
from flip.kernel.arp_ndp import frames
from flip.kernel.interface import Address, Link, is_link_local, is_macvlan
from flip.kernel.netlink.rtnetlink import (
    APPEND,
    CREATE,
    ERROR,
    NESTED,
    NUMBER,
    Request,
    attribute,
    frame,
    pack,
    read_result,
    split,
)
from flip.kernel.sockets import LARGEST, NETLINK_NETFILTER, Sock

# <linux/netfilter/nfnetlink.h> and <linux/netfilter/nf_tables.h>
HEADER = struct.Struct("!BxH")  # family, and the subsystem of a batch
BEGIN = 16
END = 17
NFTABLES = 10
NEW_TABLE = 0
DELETE_TABLE = 2
NEW_CHAIN = 3
NEW_RULE = 6
NEW_SET = 9
NEW_ELEMENTS = 12
OWNER = 2  # NFT_TABLE_F_OWNER
EXPIRING = 0x10  # NFT_SET_TIMEOUT
INET, ARP = 1, 3  # table families
HOOKS = {ARP: 1, INET: 4}  # output; postrouting
NETWORK, TRANSPORT = 1, 2  # the headers that a rule can read
OUTPUT_INTERFACE, TRANSPORT_PROTOCOL = 5, 16  # NFT_META_*
VERDICT, FIRST, SECOND = 0, 8, 9  # registers; a long value continues in the following ones
IPV4, INDEX, INDEX_AND_IPV6 = 7, 20, 20 << 6 | 8  # key types, which only `nft list` reads
INDEX_AND_IPV4 = INDEX << 6 | IPV4
AT_ONCE = 1000  # elements per message, because an attribute holds at most 64 kB
CHAIN = "muted"


class Muting:
    """Implements `flip.kernel.interface.Kernel.mute`.

    :param opened: opens a NETLINK_NETFILTER socket, on first use.
    :param links: the interfaces by name.
    """

    def __init__(self, opened: Callable[[], Sock], links: Mapping[str, Link]) -> None:
        self._opened = opened
        self._links = links
        self._sock: Sock | None = None

    def replace(
        self, entirely: Collection[Address], requests: Collection[Address], seconds: float = 0.0
    ) -> None:
        """Replace the tables in one transaction.

        :param seconds: the time after which the addresses expire; 0 for never.
        :raises AddressError: the kernel refuses. Nothing is muted then, rather than too much.
        """
        try:
            sock = self._sock = self._sock or self._opened()
            name = f"flip-{sock.getsockname()[0]}"  # unique in this network namespace
            marker = HEADER.pack(0, NFTABLES)
            changes = _transaction(name, entirely, requests, self._links, seconds)
            batch = [Request(BEGIN, 0, marker), *changes, Request(END, 0, marker)]
            sock.send(b"".join(frame(one, number) for number, one in enumerate(batch)))
            errors = list(_errors(sock))
        except (OSError, MalformedMessage) as error:
            errors = [str(error)]
        if errors:
            self.close()
            raise AddressError(f"Cannot use nftables: {errors[0]}.")

    def prolong(
        self, entirely: Collection[Address], requests: Collection[Address], seconds: float
    ) -> int:
        """Make the tables expire, and return a descriptor that owns them from now on.

        :raises AddressError: as for `replace`.
        """
        self.replace(entirely, requests, seconds)
        assert self._sock is not None
        try:
            return os.dup(self._sock.fileno())
        except OSError as error:
            raise AddressError(f"Cannot keep the nftables socket: {error.strerror}.") from error
        finally:
            self.close()

    def close(self) -> None:
        """Close the socket, which deletes the tables."""
        if self._sock is not None:
            self._sock.close()
            self._sock = None


def close_prolonged(descriptor: int) -> None:
    """Close a descriptor from `Muting.prolong`, unless it was lost and its number is reused."""
    with suppress(OSError):
        sock = socket.socket(fileno=descriptor)
        if (sock.family, sock.proto) == (socket.AF_NETLINK, NETLINK_NETFILTER):
            sock.close()
        else:
            sock.detach()


def _errors(sock: Sock) -> Iterator[str]:
    """Yield the errors of a transaction, which the kernel has queued before send() returns."""
    while True:
        try:
            received = sock.recv(LARGEST)
        except BlockingIOError:
            return
        yield from (
            str(read_result(one)) for one in split(memoryview(received)) if one.kind == ERROR
        )


def _transaction(
    name: str,
    entirely: Collection[Address],
    requests: Collection[Address],
    links: Mapping[str, Link],
    seconds: float,
) -> list[Request]:
    def index(interface: str) -> bytes:
        return NUMBER.pack(links[interface].number)

    # Linux answers ARP for an address on every interface, but neighbour discovery only on its own.
    # A link-local address is a different one on each link.
    def four(addresses: Collection[Address]) -> list[bytes]:
        return [pack(one.ip) for one in addresses if one.version == 4 and not is_link_local(one.ip)]

    def local(addresses: Collection[Address]) -> list[bytes]:
        here = (one for one in addresses if one.version == 4 and one.interface in links)
        return [index(one.interface) + pack(one.ip) for one in here if is_link_local(one.ip)]

    def six(addresses: Collection[Address]) -> list[bytes]:
        here = (one for one in addresses if one.version == 6 and one.interface in links)
        return [index(one.interface) + pack(one.ip) for one in here]

    arp = _Table(ARP, name, seconds)
    inet = _Table(INET, name, seconds)
    sender = _load(NETWORK, 14, 4)
    interface = _meta(OUTPUT_INTERFACE)
    is_request = _load(NETWORK, 6, 2) + _equals(frames.REQUEST.to_bytes(2, "big"))
    arp.drop("answers", IPV4, sender, four(entirely))
    arp.drop("requests", IPV4, is_request + sender, four(requests))
    on_link = interface + _load(NETWORK, 14, 4, SECOND)
    arp.drop("link-answers", INDEX_AND_IPV4, on_link, local(entirely))
    arp.drop("link-requests", INDEX_AND_IPV4, is_request + on_link, local(requests))
    target = _icmpv6(frames.NEIGHBOUR_ADVERTISEMENT) + interface + _load(TRANSPORT, 8, 16, SECOND)
    source = _icmpv6(frames.NEIGHBOUR_SOLICITATION) + interface + _load(NETWORK, 8, 16, SECOND)
    inet.drop("answers", INDEX_AND_IPV6, target, six(entirely))
    inet.drop("requests", INDEX_AND_IPV6, source, six([*entirely, *requests]))
    macvlans = filter(is_macvlan, {one.interface for one in entirely} & links.keys())
    inet.drop("macvlans", INDEX, interface, list(map(index, macvlans)))
    return arp.requests + inet.requests


class _Table:
    """The requests that delete a table, and create it again if it gets any rules."""

    def __init__(self, family: int, name: str, seconds: float) -> None:
        self._family = family
        milliseconds = round(seconds * 1000).to_bytes(8, "big")
        self._expiry = _number(3, EXPIRING) + attribute(11, milliseconds) if seconds else b""
        self._name = _text(1, name)
        self._sets = 0
        self.requests: list[Request] = []
        self._add(NEW_TABLE, _number(2, OWNER))  # deleting a missing table would fail
        self._add(DELETE_TABLE, b"", flags=0)

    def drop(self, name: str, key_type: int, load: bytes, keys: Sequence[bytes]) -> None:
        """Drop the packets for which the expressions in `load` yield one of the keys."""
        if not keys:
            return
        if not self._sets:
            hook = _nested(4, _number(1, HOOKS[self._family]) + _number(2, 0))
            self._add(NEW_TABLE, _number(2, OWNER))
            self._add(NEW_CHAIN, _text(3, CHAIN) + hook + _text(7, "filter"))
        self._sets += 1
        shape = _number(4, key_type) + _number(5, len(keys[0])) + self._expiry
        self._add(NEW_SET, _text(2, name) + shape + _number(10, self._sets))
        elements = [_nested(1, _nested(1, attribute(1, key))) for key in sorted(set(keys))]
        for at in range(0, len(elements), AT_ONCE):
            some = b"".join(elements[at : at + AT_ONCE])
            self._add(NEW_ELEMENTS, _text(2, name) + _nested(3, some))
        lookup = _expression("lookup", _text(1, name) + _number(2, FIRST))
        drop = _expression("immediate", _number(1, VERDICT) + _nested(2, _nested(2, _number(1, 0))))
        self._add(NEW_RULE, _text(2, CHAIN) + _nested(4, load + lookup + drop), CREATE | APPEND)

    def _add(self, kind: int, attributes: bytes, flags: int = CREATE) -> None:
        payload = HEADER.pack(self._family, 0) + self._name + attributes
        self.requests.append(Request(NFTABLES << 8 | kind, flags, payload))


def _icmpv6(kind: int) -> bytes:
    protocol = _meta(TRANSPORT_PROTOCOL) + _equals(bytes([socket.IPPROTO_ICMPV6]))
    return protocol + _load(TRANSPORT, 0, 1) + _equals(bytes([kind]))


def _load(header: int, offset: int, size: int, register: int = FIRST) -> bytes:
    place = _number(2, header) + _number(3, offset) + _number(4, size)
    return _expression("payload", _number(1, register) + place)


def _meta(key: int) -> bytes:
    return _expression("meta", _number(1, FIRST) + _number(2, key))


def _equals(value: bytes) -> bytes:
    return _expression("cmp", _number(1, FIRST) + _number(2, 0) + _nested(3, attribute(1, value)))


def _expression(name: str, attributes: bytes) -> bytes:
    return _nested(1, _text(1, name) + _nested(2, attributes))


def _nested(kind: int, attributes: bytes) -> bytes:
    return attribute(kind | NESTED, attributes)


def _number(kind: int, value: int) -> bytes:
    return attribute(kind, value.to_bytes(4, "big"))


def _text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")
