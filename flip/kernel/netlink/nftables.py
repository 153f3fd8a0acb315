"""Encodes and commits nftables transactions.

Every table belongs to the socket that creates it (Linux 5.12): it disappears when that is closed,
and no other program can change or flush it. A rule is a sequence of expressions, which pass values
through registers of 4 bytes.
"""

from __future__ import annotations

import socket
import struct
from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple

from flip.errors import AddressError, MalformedMessage
from flip.kernel.netlink.rtnetlink import (
    APPEND,
    CREATE,
    DUMP,
    ERROR,
    NESTED,
    NUMBER,
    Message,
    Request,
    RequestResult,
    attribute,
    attributes,
    frame,
    read_result,
    split,
)
from flip.kernel.sockets import LARGEST, Sock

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
GET_ELEMENTS = 13
DELETE_ELEMENTS = 14
OWNER = 2  # NFT_TABLE_F_OWNER
EXPIRING = 0x10  # NFT_SET_TIMEOUT
DYNAMIC = 0x20  # NFT_SET_EVAL: rules add elements
INET = 1  # NFPROTO_INET, the family of a table for IPv4 and IPv6
ARP = 3  # NFPROTO_ARP
NETDEV = 5  # NFPROTO_NETDEV
# The headers that a rule can read (NFT_PAYLOAD_*).
LINK = 0
NETWORK = 1
TRANSPORT = 2
NETWORK_PROTOCOL = 1  # NFT_META_PROTOCOL
OUTPUT_INTERFACE = 5  # NFT_META_OIF
INPUT_HARDWARE = 8  # NFT_META_IIFTYPE
TRANSPORT_PROTOCOL = 16  # NFT_META_L4PROTO
PACKET_TYPE = 19  # NFT_META_PKTTYPE
# Verdicts (NF_DROP, NF_ACCEPT, NFT_GOTO).
DROP = 0
ACCEPT = 1
GOTO = 0xFFFFFFFC
# Registers (NFT_REG_VERDICT, NFT_REG32_00, NFT_REG32_01); a long value continues in the next ones.
VERDICT = 0
FIRST = 8
SECOND = 9
# Key types of sets, which only `nft list` reads.
IPV4 = 7
IPV6 = 8
MAC = 9
PORT = 13
INDEX = 20
AT_ONCE = 1000  # elements per message, because an attribute holds at most 64 kB
SHORTEST_TIMEOUT = 0.02  # seconds; less than a timer tick would be rounded to 0, which means never
_BATCH = HEADER.pack(socket.AF_UNSPEC, NFTABLES)  # the payload of `BEGIN` and `END`

# Attribute types, with their names in <linux/netfilter/nf_tables.h>.
_NFTA_TABLE_NAME = 1  # chains, sets, elements and rules name their table with the same type
_NFTA_TABLE_FLAGS = 2
_NFTA_CHAIN_NAME = 3
_NFTA_CHAIN_HOOK = 4
_NFTA_CHAIN_TYPE = 7
_NFTA_HOOK_HOOKNUM = 1
_NFTA_HOOK_PRIORITY = 2
_NFTA_HOOK_DEV = 3
_NFTA_SET_NAME = 2
_NFTA_SET_FLAGS = 3
_NFTA_SET_KEY_TYPE = 4
_NFTA_SET_KEY_LEN = 5
_NFTA_SET_DATA_TYPE = 6
_NFTA_SET_DATA_LEN = 7
_NFTA_SET_DESC = 9
_NFTA_SET_ID = 10
_NFTA_SET_TIMEOUT = 11
_NFTA_SET_DESC_SIZE = 1
_NFTA_SET_ELEM_LIST_SET = 2
_NFTA_SET_ELEM_LIST_ELEMENTS = 3
_NFTA_SET_ELEM_KEY = 1
_NFTA_SET_ELEM_DATA = 2
_NFTA_SET_ELEM_TIMEOUT = 4
_NFTA_RULE_CHAIN = 2
_NFTA_RULE_EXPRESSIONS = 4
_NFTA_LIST_ELEM = 1
_NFTA_DATA_VALUE = 1
_NFTA_DATA_VERDICT = 2
_NFTA_VERDICT_CODE = 1
_NFTA_VERDICT_CHAIN = 2
_NFTA_EXPR_NAME = 1
_NFTA_EXPR_DATA = 2
_NFTA_LOOKUP_SET = 1
_NFTA_LOOKUP_SREG = 2
_NFTA_LOOKUP_DREG = 3
_NFTA_LOOKUP_FLAGS = 5
_NFTA_DYNSET_SET_NAME = 1
_NFTA_DYNSET_OP = 3
_NFTA_DYNSET_SREG_KEY = 4
_NFTA_IMMEDIATE_DREG = 1
_NFTA_IMMEDIATE_DATA = 2
_NFTA_PAYLOAD_DREG = 1
_NFTA_PAYLOAD_BASE = 2
_NFTA_PAYLOAD_OFFSET = 3
_NFTA_PAYLOAD_LEN = 4
_NFTA_PAYLOAD_SREG = 5
_NFTA_BITWISE_SREG = 1
_NFTA_BITWISE_DREG = 2
_NFTA_BITWISE_LEN = 3
_NFTA_BITWISE_MASK = 4
_NFTA_BITWISE_XOR = 5
_NFTA_FWD_SREG_DEV = 1
_NFTA_DUP_SREG_DEV = 2
_NFTA_META_DREG = 1
_NFTA_META_KEY = 2
_NFTA_CMP_SREG = 1
_NFTA_CMP_OP = 2
_NFTA_CMP_DATA = 3
_NFT_CMP_EQ = 0
_NFT_DYNSET_OP_ADD = 0
_NFT_LOOKUP_F_INV = 1
_NFT_SET_MAP = 0x8


class PacketField(NamedTuple):
    """A field of a packet, with its offset in one of the headers, in bytes."""

    header: int
    offset: int
    size: int


class DataType(NamedTuple):
    """The type of a set's keys or of a map's values, and their size in bytes."""

    code: int
    size: int


class TableChanges:
    """Collects the requests about one table, for `commit`."""

    def __init__(self, family: int, name: str) -> None:
        self.family = family
        self.requests: list[Request] = []
        self._name = name

    def add_table(self) -> None:
        """Create the table, unless it exists."""
        self._add(NEW_TABLE, _number(_NFTA_TABLE_FLAGS, OWNER))

    def delete_table(self) -> None:
        """Delete the table with all that it contains."""
        self._add(DELETE_TABLE, b"", flags=0)

    def add_chain(self, name: str) -> None:
        """Create a chain for `GOTO`."""
        self._add(NEW_CHAIN, _text(_NFTA_CHAIN_NAME, name))

    def add_base_chain(self, name: str, hook: int, interface: str = "") -> None:
        """Create a chain that gets the packets of a hook; `NETDEV` needs an interface."""
        place = _number(_NFTA_HOOK_HOOKNUM, hook) + _number(_NFTA_HOOK_PRIORITY, 0)
        if interface:
            place += _text(_NFTA_HOOK_DEV, interface)
        chain = _text(_NFTA_CHAIN_NAME, name) + _nested(_NFTA_CHAIN_HOOK, place)
        self._add(NEW_CHAIN, chain + _text(_NFTA_CHAIN_TYPE, "filter"))

    def add_rule(self, chain: str, expressions: bytes) -> None:
        """Append a rule to a chain."""
        rule = _text(_NFTA_RULE_CHAIN, chain) + _nested(_NFTA_RULE_EXPRESSIONS, expressions)
        self._add(NEW_RULE, rule, CREATE | APPEND)

    def add_set(
        self,
        name: str,
        keys: DataType,
        flags: int = 0,
        *,
        values: DataType | None = None,
        seconds: float = 0.0,
        capacity: int = 0,
    ) -> None:
        """Create a set, or with `values` a map.

        :param seconds: the default timeout of the elements of an `EXPIRING` set.
        """
        definition = (
            _text(_NFTA_SET_NAME, name)
            + _number(_NFTA_SET_KEY_TYPE, keys.code)
            + _number(_NFTA_SET_KEY_LEN, keys.size)
            + _number(_NFTA_SET_FLAGS, flags | (_NFT_SET_MAP if values else 0))
            + _number(_NFTA_SET_ID, len(self.requests))
        )
        if values:
            definition += _number(_NFTA_SET_DATA_TYPE, values.code)
            definition += _number(_NFTA_SET_DATA_LEN, values.size)
        if seconds:
            definition += _timeout(_NFTA_SET_TIMEOUT, seconds)
        if capacity:
            definition += _nested(_NFTA_SET_DESC, _number(_NFTA_SET_DESC_SIZE, capacity))
        self._add(NEW_SET, definition)

    def add_elements(self, set_name: str, elements: Iterable[bytes]) -> None:
        """Add the results of `element` to a set, unless it has them."""
        self._elements(NEW_ELEMENTS, set_name, iter(elements), CREATE)

    def delete_elements(self, set_name: str, keys: Iterable[bytes]) -> None:
        """Delete elements; the transaction fails if one is missing or has expired."""
        self._elements(DELETE_ELEMENTS, set_name, map(element, keys), flags=0)

    def _elements(self, kind: int, set_name: str, elements: Iterator[bytes], flags: int) -> None:
        name = _text(_NFTA_SET_ELEM_LIST_SET, set_name)
        while chunk := b"".join(islice(elements, AT_ONCE)):
            self._add(kind, name + _nested(_NFTA_SET_ELEM_LIST_ELEMENTS, chunk), flags)

    def _add(self, kind: int, content: bytes, flags: int = CREATE) -> None:
        self.requests.append(_request(kind, flags, self.family, self._name, content))


def table_name(sock: Sock) -> str:
    """Return a name that no other socket in this network namespace gets."""
    return f"flip-{sock.getsockname()[0]}"


def commit(sock: Sock, requests: Iterable[Request]) -> None:
    """Execute requests as one transaction.

    :raises AddressError: the kernel refuses, and has changed nothing.
    """
    _send(sock, [*requests, Request(END, 0, _BATCH)])


def dry_run(sock: Sock, requests: Iterable[Request]) -> None:
    """Let the kernel validate requests; it rolls back a transaction that has no end.

    :raises AddressError: the kernel would refuse.
    """
    _send(sock, requests)


def _send(sock: Sock, requests: Iterable[Request]) -> None:
    batch = [Request(BEGIN, 0, _BATCH), *requests]
    try:
        sock.send(b"".join(frame(request, sequence) for sequence, request in enumerate(batch)))
        errors = list(_errors(sock))
    except (OSError, MalformedMessage) as error:
        raise unusable(error) from error
    if errors:
        raise unusable(errors[0], errors[0].errno)


def unusable(reason: object, code: int = 0) -> AddressError:
    """Return the error to raise when nftables fails; `code` is its `errno`."""
    return AddressError(f"Cannot use nftables: {reason}.", code)


def _errors(sock: Sock) -> Iterator[RequestResult]:
    """Yield the errors of a transaction, which the kernel has queued before send() returns."""
    while True:
        try:
            received = sock.recv(LARGEST)
        except BlockingIOError:
            return
        for message in split(memoryview(received)):
            if message.kind == ERROR:
                yield read_result(message)


def all_elements(family: int, table: str, set_name: str) -> Request:
    """Return a request to dump a set."""
    return _request(GET_ELEMENTS, DUMP, family, table, _text(_NFTA_SET_ELEM_LIST_SET, set_name))


def has_elements(message: Message) -> bool:
    """Return whether a reply to `all_elements` lists any."""
    return bool(attributes(message.payload[HEADER.size :]).get(_NFTA_SET_ELEM_LIST_ELEMENTS))


def _request(kind: int, flags: int, family: int, table: str, content: bytes) -> Request:
    payload = HEADER.pack(family, 0) + _text(_NFTA_TABLE_NAME, table) + content
    return Request(NFTABLES << 8 | kind, flags, payload)


def element(key: bytes, value: bytes = b"", seconds: float | None = None) -> bytes:
    """Encode an element of a set, or with a value that of a map; it expires after `seconds`."""
    content = _value(_NFTA_SET_ELEM_KEY, key)
    if value:
        content += _value(_NFTA_SET_ELEM_DATA, value)
    if seconds is not None:
        content += _timeout(_NFTA_SET_ELEM_TIMEOUT, seconds)
    return _nested(_NFTA_LIST_ELEM, content)


def concatenation(*codes: int) -> int:
    """Return the type of a key with several parts, each of which fills whole registers."""
    return sum(code << 6 * position for position, code in enumerate(reversed(codes)))


def load(field: PacketField, register: int = FIRST) -> bytes:
    """Return an expression that loads a field of the packet into a register."""
    return _payload(field, _number(_NFTA_PAYLOAD_DREG, register))


def load_all(*fields: PacketField) -> bytes:
    """Return the expressions that load a key with several parts."""
    expressions = b""
    register = FIRST
    for field in fields:
        expressions += load(field, register)
        register += (field.size + 3) // 4
    return expressions


def store(field: PacketField, register: int = FIRST) -> bytes:
    """Return an expression that overwrites a field which no checksum covers."""
    return _payload(field, _number(_NFTA_PAYLOAD_SREG, register))


def meta(key: int) -> bytes:
    """Return an expression that loads a property of the packet into the `FIRST` register."""
    return _expression("meta", _number(_NFTA_META_DREG, FIRST) + _number(_NFTA_META_KEY, key))


def equals(value: bytes) -> bytes:
    """Return an expression that ends the rule unless the `FIRST` register has this value."""
    return _expression(
        "cmp",
        _number(_NFTA_CMP_SREG, FIRST)
        + _number(_NFTA_CMP_OP, _NFT_CMP_EQ)
        + _value(_NFTA_CMP_DATA, value),
    )


def mask(bits: bytes) -> bytes:
    """Return an expression that clears all other bits of the `FIRST` register."""
    return _expression(
        "bitwise",
        _number(_NFTA_BITWISE_SREG, FIRST)
        + _number(_NFTA_BITWISE_DREG, FIRST)
        + _number(_NFTA_BITWISE_LEN, len(bits))
        + _value(_NFTA_BITWISE_MASK, bits)
        + _value(_NFTA_BITWISE_XOR, bytes(len(bits))),
    )


def constant(value: bytes) -> bytes:
    """Return an expression that loads a value into the `FIRST` register."""
    return _expression(
        "immediate", _number(_NFTA_IMMEDIATE_DREG, FIRST) + _value(_NFTA_IMMEDIATE_DATA, value)
    )


def lookup(set_name: str) -> bytes:
    """Return an expression that ends the rule unless the registers hold a key of this set."""
    return _lookup(set_name, b"")


def missing_from(set_name: str) -> bytes:
    """Return an expression that ends the rule if the registers hold a key of this set."""
    return _lookup(set_name, _number(_NFTA_LOOKUP_FLAGS, _NFT_LOOKUP_F_INV))


def translate(map_name: str) -> bytes:
    """Return a `lookup` in a map, which also replaces the key by its value."""
    return _lookup(map_name, _number(_NFTA_LOOKUP_DREG, FIRST))


def insert(set_name: str) -> bytes:
    """Return an expression that adds a key to a `DYNAMIC` set, and ends the rule if it is full."""
    return _expression(
        "dynset",
        _text(_NFTA_DYNSET_SET_NAME, set_name)
        + _number(_NFTA_DYNSET_OP, _NFT_DYNSET_OP_ADD)
        + _number(_NFTA_DYNSET_SREG_KEY, FIRST),
    )


def forward(number: int) -> bytes:
    """Return the expressions that send the frame through the interface with this index."""
    return constant(NUMBER.pack(number)) + _expression("fwd", _number(_NFTA_FWD_SREG_DEV, FIRST))


def duplicate(number: int) -> bytes:
    """Return the expressions that `forward` a copy of the frame."""
    return constant(NUMBER.pack(number)) + _expression("dup", _number(_NFTA_DUP_SREG_DEV, FIRST))


def verdict(code: int, chain: str = "") -> bytes:
    """Return an expression that decides on the packet; `GOTO` needs a chain."""
    target = _text(_NFTA_VERDICT_CHAIN, chain) if chain else b""
    data = _nested(_NFTA_DATA_VERDICT, _number(_NFTA_VERDICT_CODE, code) + target)
    return _expression(
        "immediate", _number(_NFTA_IMMEDIATE_DREG, VERDICT) + _nested(_NFTA_IMMEDIATE_DATA, data)
    )


def _lookup(set_name: str, options: bytes) -> bytes:
    source = _text(_NFTA_LOOKUP_SET, set_name) + _number(_NFTA_LOOKUP_SREG, FIRST)
    return _expression("lookup", source + options)


def _payload(field: PacketField, register: bytes) -> bytes:
    return _expression(
        "payload",
        register
        + _number(_NFTA_PAYLOAD_BASE, field.header)
        + _number(_NFTA_PAYLOAD_OFFSET, field.offset)
        + _number(_NFTA_PAYLOAD_LEN, field.size),
    )


def _timeout(kind: int, seconds: float) -> bytes:
    return attribute(kind, round(max(seconds, SHORTEST_TIMEOUT) * 1000).to_bytes(8, "big"))


def _value(kind: int, value: bytes) -> bytes:
    return _nested(kind, attribute(_NFTA_DATA_VALUE, value))


def _expression(name: str, content: bytes) -> bytes:
    expression = _text(_NFTA_EXPR_NAME, name) + _nested(_NFTA_EXPR_DATA, content)
    return _nested(_NFTA_LIST_ELEM, expression)


def _nested(kind: int, content: bytes) -> bytes:
    return attribute(kind | NESTED, content)


def _number(kind: int, value: int) -> bytes:
    return attribute(kind, value.to_bytes(4, "big"))


def _text(kind: int, value: str) -> bytes:
    return attribute(kind, value.encode() + b"\0")
