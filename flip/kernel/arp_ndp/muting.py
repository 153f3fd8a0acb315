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
from typing import NamedTuple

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
HEADER = struct.Struct("!BxH")  # nfgenmsg: family, and the subsystem of a batch
BEGIN = 16  # NFNL_MSG_BATCH_BEGIN
END = 17  # NFNL_MSG_BATCH_END
NFTABLES = 10  # NFNL_SUBSYS_NFTABLES, the high byte of the following message types (NFT_MSG_*)
NEW_TABLE = 0
DELETE_TABLE = 2
NEW_CHAIN = 3
NEW_RULE = 6
NEW_SET = 9
NEW_ELEMENTS = 12
OWNER = 2  # NFT_TABLE_F_OWNER
EXPIRING = 0x10  # NFT_SET_TIMEOUT
INET = 1  # NFPROTO_INET, the family of a table for IPv4 and IPv6
ARP = 3  # NFPROTO_ARP
HOOKS = {ARP: 1, INET: 4}  # NF_ARP_OUT, NF_INET_POST_ROUTING
# The headers that a rule can read (NFT_PAYLOAD_*).
NETWORK = 1
TRANSPORT = 2
OUTPUT_INTERFACE = 5  # NFT_META_OIF
TRANSPORT_PROTOCOL = 16  # NFT_META_L4PROTO
# Registers (NFT_REG_VERDICT, NFT_REG32_00, NFT_REG32_01); a long value continues in the next ones.
VERDICT = 0
FIRST = 8
SECOND = 9
# Key types of sets, which only `nft list` reads. A concatenation has 6 bits for each part.
IPV4 = 7
_IPV6 = 8
INDEX = 20
INDEX_AND_IPV4 = INDEX << 6 | IPV4
INDEX_AND_IPV6 = INDEX << 6 | _IPV6
AT_ONCE = 1000  # elements per message, because an attribute holds at most 64 kB
CHAIN = "muted"

# Attribute types, with their names in <linux/netfilter/nf_tables.h>.
_NFTA_TABLE_NAME = 1  # chains, sets, elements and rules name their table with the same type
_NFTA_TABLE_FLAGS = 2
_NFTA_CHAIN_NAME = 3
_NFTA_CHAIN_HOOK = 4
_NFTA_CHAIN_TYPE = 7
_NFTA_HOOK_HOOKNUM = 1
_NFTA_HOOK_PRIORITY = 2
_NFTA_SET_NAME = 2
_NFTA_SET_FLAGS = 3
_NFTA_SET_KEY_TYPE = 4
_NFTA_SET_KEY_LEN = 5
_NFTA_SET_ID = 10
_NFTA_SET_TIMEOUT = 11
_NFTA_SET_ELEM_LIST_SET = 2
_NFTA_SET_ELEM_LIST_ELEMENTS = 3
_NFTA_SET_ELEM_KEY = 1
_NFTA_RULE_CHAIN = 2
_NFTA_RULE_EXPRESSIONS = 4
_NFTA_LIST_ELEM = 1
_NFTA_DATA_VALUE = 1
_NFTA_DATA_VERDICT = 2
_NFTA_VERDICT_CODE = 1
_NFTA_EXPR_NAME = 1
_NFTA_EXPR_DATA = 2
_NFTA_LOOKUP_SET = 1
_NFTA_LOOKUP_SREG = 2
_NFTA_IMMEDIATE_DREG = 1
_NFTA_IMMEDIATE_DATA = 2
_NFTA_PAYLOAD_DREG = 1
_NFTA_PAYLOAD_BASE = 2
_NFTA_PAYLOAD_OFFSET = 3
_NFTA_PAYLOAD_LEN = 4
_NFTA_META_DREG = 1
_NFTA_META_KEY = 2
_NFTA_CMP_SREG = 1
_NFTA_CMP_OP = 2
_NFTA_CMP_DATA = 3
_NFT_CMP_EQ = 0
_NF_DROP = 0


class _Field(NamedTuple):
    """A field of a packet, with its offset in the `NETWORK` or `TRANSPORT` header, in bytes."""

    header: int
    offset: int
    size: int


_ARP_OPERATION = _Field(NETWORK, 6, 2)
_ARP_SENDER_IP = _Field(NETWORK, 14, 4)
_IPV6_SOURCE = _Field(NETWORK, 8, 16)
_ICMPV6_TYPE = _Field(TRANSPORT, 0, 1)
_DISCOVERY_TARGET = _Field(TRANSPORT, 8, 16)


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

        :param entirely: the addresses that the kernel must neither answer for nor ask from.
        :param requests: those that it may answer for, but must not ask from.
        :param seconds: the time after which the addresses expire; 0 for never.
        :raises AddressError: the kernel refuses. Nothing is muted then, rather than too much.
        """
        try:
            if self._sock is None:
                self._sock = self._opened()
            sock = self._sock
            port = sock.getsockname()[0]  # unique in this network namespace
            name = f"flip-{port}"
            marker = HEADER.pack(socket.AF_UNSPEC, NFTABLES)
            changes = _transaction(name, entirely, requests, self._links, seconds)
            batch = [Request(BEGIN, 0, marker), *changes, Request(END, 0, marker)]
            sock.send(b"".join(frame(request, sequence) for sequence, request in enumerate(batch)))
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
        for message in split(memoryview(received)):
            if message.kind == ERROR:
                yield str(read_result(message))


def _transaction(
    name: str,
    entirely: Collection[Address],
    requests: Collection[Address],
    links: Mapping[str, Link],
    seconds: float,
) -> list[Request]:
    """Return the requests that replace both tables; see `Muting.replace` for the arguments.

    Each rule loads some fields of an outgoing packet, and drops it if they form a key of its set.
    """

    def index(interface: str) -> bytes:
        return NUMBER.pack(links[interface].number)

    # Linux answers ARP for an address on every interface, but neighbour discovery only on its own.
    # A link-local address is a different one on each link.
    def global_ipv4_keys(addresses: Collection[Address]) -> list[bytes]:
        return [pack(vip.ip) for vip in addresses if vip.version == 4 and not is_link_local(vip.ip)]

    def link_local_ipv4_keys(addresses: Collection[Address]) -> list[bytes]:
        on_known_links = (vip for vip in addresses if vip.version == 4 and vip.interface in links)
        return [
            index(vip.interface) + pack(vip.ip) for vip in on_known_links if is_link_local(vip.ip)
        ]

    def ipv6_keys(addresses: Collection[Address]) -> list[bytes]:
        on_known_links = (vip for vip in addresses if vip.version == 6 and vip.interface in links)
        return [index(vip.interface) + pack(vip.ip) for vip in on_known_links]

    arp = _Table(ARP, name, seconds)
    inet = _Table(INET, name, seconds)
    sender = _load(_ARP_SENDER_IP)
    interface = _meta(OUTPUT_INTERFACE)
    is_request = _load(_ARP_OPERATION) + _equals(frames.REQUEST.to_bytes(2, "big"))
    arp.drop("answers", IPV4, sender, global_ipv4_keys(entirely))
    arp.drop("requests", IPV4, is_request + sender, global_ipv4_keys(requests))
    on_link = interface + _load(_ARP_SENDER_IP, SECOND)
    arp.drop("link-answers", INDEX_AND_IPV4, on_link, link_local_ipv4_keys(entirely))
    arp.drop("link-requests", INDEX_AND_IPV4, is_request + on_link, link_local_ipv4_keys(requests))
    target = _icmpv6(frames.NEIGHBOUR_ADVERTISEMENT) + interface + _load(_DISCOVERY_TARGET, SECOND)
    source = _icmpv6(frames.NEIGHBOUR_SOLICITATION) + interface + _load(_IPV6_SOURCE, SECOND)
    inet.drop("answers", INDEX_AND_IPV6, target, ipv6_keys(entirely))
    inet.drop("requests", INDEX_AND_IPV6, source, ipv6_keys([*entirely, *requests]))
    # A macvlan with a muted address sends nothing, or switches would learn its MAC from it.
    macvlans = filter(is_macvlan, {vip.interface for vip in entirely} & links.keys())
    inet.drop("macvlans", INDEX, interface, list(map(index, macvlans)))
    return arp.requests + inet.requests


class _Table:
    """The requests that delete a table, and create it again if it gets any rules."""

    def __init__(self, family: int, name: str, seconds: float) -> None:
        self._family = family
        self._expiry = b""  # the attributes that make the elements of a set expire
        if seconds:
            milliseconds = round(seconds * 1000).to_bytes(8, "big")
            self._expiry = _number(_NFTA_SET_FLAGS, EXPIRING)
            self._expiry += attribute(_NFTA_SET_TIMEOUT, milliseconds)
        self._name = _text(_NFTA_TABLE_NAME, name)
        self._sets = 0
        self.requests: list[Request] = []
        self._add_table()  # deleting a missing table would fail
        self._add(DELETE_TABLE, b"", flags=0)

    def drop(self, name: str, key_type: int, load: bytes, keys: Sequence[bytes]) -> None:
        """Drop the packets for which the expressions in `load` yield one of the keys."""
        if not keys:
            return
        if not self._sets:
            self._add_table()
            self._add_chain()
        self._add_set(name, key_type, keys)
        expressions = _nested(_NFTA_RULE_EXPRESSIONS, load + _lookup(name) + _drop_packet())
        self._add(NEW_RULE, _text(_NFTA_RULE_CHAIN, CHAIN) + expressions, CREATE | APPEND)

    def _add_table(self) -> None:
        self._add(NEW_TABLE, _number(_NFTA_TABLE_FLAGS, OWNER))

    def _add_chain(self) -> None:
        hook = _number(_NFTA_HOOK_HOOKNUM, HOOKS[self._family]) + _number(_NFTA_HOOK_PRIORITY, 0)
        chain = (
            _text(_NFTA_CHAIN_NAME, CHAIN)
            + _nested(_NFTA_CHAIN_HOOK, hook)
            + _text(_NFTA_CHAIN_TYPE, "filter")
        )
        self._add(NEW_CHAIN, chain)

    def _add_set(self, name: str, key_type: int, keys: Sequence[bytes]) -> None:
        self._sets += 1
        definition = (
            _text(_NFTA_SET_NAME, name)
            + _number(_NFTA_SET_KEY_TYPE, key_type)
            + _number(_NFTA_SET_KEY_LEN, len(keys[0]))
            + self._expiry
            + _number(_NFTA_SET_ID, self._sets)
        )
        self._add(NEW_SET, definition)
        elements = [
            _nested(_NFTA_LIST_ELEM, _nested(_NFTA_SET_ELEM_KEY, attribute(_NFTA_DATA_VALUE, key)))
            for key in sorted(set(keys))
        ]
        set_name = _text(_NFTA_SET_ELEM_LIST_SET, name)
        for start in range(0, len(elements), AT_ONCE):
            chunk = b"".join(elements[start : start + AT_ONCE])
            self._add(NEW_ELEMENTS, set_name + _nested(_NFTA_SET_ELEM_LIST_ELEMENTS, chunk))

    def _add(self, kind: int, attributes: bytes, flags: int = CREATE) -> None:
        payload = HEADER.pack(self._family, 0) + self._name + attributes
        self.requests.append(Request(NFTABLES << 8 | kind, flags, payload))


def _icmpv6(kind: int) -> bytes:
    """Return the expressions that match only ICMPv6 messages of one type."""
    protocol = _meta(TRANSPORT_PROTOCOL) + _equals(bytes([socket.IPPROTO_ICMPV6]))
    return protocol + _load(_ICMPV6_TYPE) + _equals(bytes([kind]))


def _load(field: _Field, register: int = FIRST) -> bytes:
    """Return an expression that loads a field of the packet into a register."""
    return _expression(
        "payload",
        _number(_NFTA_PAYLOAD_DREG, register)
        + _number(_NFTA_PAYLOAD_BASE, field.header)
        + _number(_NFTA_PAYLOAD_OFFSET, field.offset)
        + _number(_NFTA_PAYLOAD_LEN, field.size),
    )


def _meta(key: int) -> bytes:
    """Return an expression that loads a property of the packet into the `FIRST` register."""
    return _expression("meta", _number(_NFTA_META_DREG, FIRST) + _number(_NFTA_META_KEY, key))


def _equals(value: bytes) -> bytes:
    """Return an expression that ends the rule unless the `FIRST` register has this value."""
    return _expression(
        "cmp",
        _number(_NFTA_CMP_SREG, FIRST)
        + _number(_NFTA_CMP_OP, _NFT_CMP_EQ)
        + _nested(_NFTA_CMP_DATA, attribute(_NFTA_DATA_VALUE, value)),
    )


def _lookup(set_name: str) -> bytes:
    """Return an expression that ends the rule unless the registers hold a key of this set."""
    return _expression(
        "lookup", _text(_NFTA_LOOKUP_SET, set_name) + _number(_NFTA_LOOKUP_SREG, FIRST)
    )


def _drop_packet() -> bytes:
    verdict = _nested(_NFTA_DATA_VERDICT, _number(_NFTA_VERDICT_CODE, _NF_DROP))
    return _expression(
        "immediate", _number(_NFTA_IMMEDIATE_DREG, VERDICT) + _nested(_NFTA_IMMEDIATE_DATA, verdict)
    )


def _expression(name: str, attributes: bytes) -> bytes:
    expression = _text(_NFTA_EXPR_NAME, name) + _nested(_NFTA_EXPR_DATA, attributes)
    return _nested(_NFTA_LIST_ELEM, expression)


def _nested(kind: int, attributes: bytes) -> bytes:
    return attribute(kind | NESTED, attributes)


def _number(kind: int, value: int) -> bytes:
    return attribute(kind, value.to_bytes(4, "big"))


def _text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")
