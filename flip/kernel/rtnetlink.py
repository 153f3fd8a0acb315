"""Netlink's messages, and those about addresses and interfaces. Pure: bytes in, bytes out.

The formats are those of <linux/netlink.h>, <linux/if_addr.h> and <linux/if_link.h>, in the byte
order of this machine. Whatever is too short, or says that it is longer than it is, raises
`MalformedMessage`, nothing else.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
import struct
from collections.abc import Iterator
from typing import NamedTuple

from flip.errors import AddressError, MalformedMessage
from flip.kernel.interface import LONGEST_LABEL, PROTOCOL, Address, label_fits

NEW_LINK, DELETE_LINK, GET_LINK, SET_LINK = 16, 17, 18, 19
NEW_ADDRESS, DELETE_ADDRESS, GET_ADDRESS = 20, 21, 22

# The groups to listen to.
LINKS, IPV4_ADDRESSES, IPV6_ADDRESSES = 0x1, 0x10, 0x100

ADDRESS_HEADER = struct.Struct("=BBBBI")  # family, prefix length, flags, scope, interface
LINK_HEADER = struct.Struct("=BxHiII")  # family, kind of hardware, interface, flags, change
CACHE = struct.Struct("=IIII")  # preferred and valid lifetimes, created, changed
NUMBER = struct.Struct("=I")

# Attributes of an address.
PREFIX_ADDRESS, LOCAL_ADDRESS, LABEL, CACHE_INFO, FLAGS, ORIGIN = 1, 2, 3, 6, 8, 11
# Flags of an address.
NO_DUPLICATE_DETECTION, DETECTION_FAILED, TENTATIVE, OPTIMISTIC = 0x02, 0x08, 0x40, 0x04
SECONDARY, NO_PREFIX_ROUTE = 0x01, 0x200
FOR_EVER = 0xFFFFFFFF  # a lifetime
LONGEST_LIFETIME = FOR_EVER - 1  # seconds
UNIVERSE, HOST = 0, 254  # scopes
TWIN_LIFE = 2  # seconds

# Attributes of an interface, and what is nested in them.
HARDWARE_ADDRESS, HARDWARE_BROADCAST, NAME, PER_FAMILY = 1, 2, 3, 26
ALTERNATIVE_NAME = 53
LINK_INFO, MASTER_KIND = 18, 4  # IFLA_LINKINFO, IFLA_INFO_SLAVE_KIND
DETAIL, NO_STATISTICS = 29, 0x8  # IFLA_EXT_MASK, RTEXT_FILTER_SKIP_STATS
CONFIGURATION = 1  # IFLA_INET_CONF
PROMOTE_SECONDARIES = 20  # IPV4_DEVCONF_PROMOTE_SECONDARIES
# Flags and kinds of interfaces.
UP, LOOPBACK, RUNNING, NO_ARP = 0x1, 0x8, 0x40, 0x80

FAMILIES: dict[int, int] = {socket.AF_INET: 4, socket.AF_INET6: 16}  # and the bytes of an address
HEADER = struct.Struct("=IHHII")  # length, kind, flags, sequence, port
ATTRIBUTE = struct.Struct("=HH")  # length, kind
ERROR_NUMBER = struct.Struct("=i")  # negative, 0: done
ERROR, DONE = 2, 3  # kinds that all of netlink shares
REPEATED = 0xFFFFFFFF  # the sequence number of what is carried out again and again
LARGEST_ERROR = 4095  # MAX_ERRNO: beyond that the kernel itself means something else
# Flags of a request.
REQUEST, ACK, ROOT, MATCH = 0x1, 0x4, 0x100, 0x200
DUMP = ROOT | MATCH
REPLACE, CREATE = 0x100, 0x400
# Flags of an answer.
DUMP_INTERRUPTED = 0x10  # what was listed changed meanwhile
CAPPED, TEXTS = 0x100, 0x200  # of ERROR: without the request's payload; attributes follow
MESSAGE_TEXT = 1  # the attribute of ERROR that says in words what was wrong
KIND_BITS = 0x3FFF  # of an attribute; the others say that it is nested or big-endian


class AddressMessage(NamedTuple):
    """What the kernel says of one address.

    :ivar number: the index of its interface.
    :ivar valid: for how many seconds more it is there; None: for ever.
    :ivar label: the whole label, interface included; empty for IPv6.
    :ivar scope: `UNIVERSE`, `HOST` or what is between them.
    :ivar anchor: see `flip.kernel.anchors`.
    """

    number: int
    ip: str
    prefix: int
    flags: int
    valid: int | None
    label: str
    marked: bool
    scope: int = UNIVERSE
    anchor: str | None = None


class LinkMessage(NamedTuple):
    """What the kernel says of one interface.

    :ivar name: None where it says nothing about it.
    :ivar promotes: whether IPv4 addresses outlive the first one of their subnet; None: not said.
    :ivar broadcast: the hardware address of all neighbours; None: not said.
    :ivar port: see `flip.kernel.interface.Link`.
    """

    number: int
    name: str | None
    mac: bytes | None
    flags: int
    hardware: int
    promotes: bool | None
    broadcast: bytes | None = None
    port: str | None = None


def new_address(
    address: Address,
    number: int,
    valid: int | None,
    label: str | None,
    scope: int = UNIVERSE,
    marked: bool = True,
    anchor: str | None = None,
) -> Request:
    """Adds an address to an interface, or gives it a lifetime when it is there.

    :param scope: of IPv4; one that is there keeps the scope that it has.
    :param marked: whether with flip's `PROTOCOL`.
    :raises AddressError: the kernel has no such address, lifetime or label.
    """
    lifetime = FOR_EVER if valid is None else valid
    if valid is not None and not 1 <= valid <= LONGEST_LIFETIME:
        raise AddressError(
            f"{address}: a lifetime of {valid} s; it must be 1 to {LONGEST_LIFETIME}.", errno.EINVAL
        )
    preferred, flags = lifetime, NO_PREFIX_ROUTE if anchor else 0
    if address.version == 6:
        flags = NO_DUPLICATE_DETECTION
        if address.prefix == 128:
            # Never the source of this host's own packets, and a route to itself is of no use.
            preferred, flags = 0, flags | NO_PREFIX_ROUTE
    payload = _described(address, number, flags, (preferred, lifetime), scope, marked, anchor)
    if label is not None and address.version == 4:
        if not label_fits(address.interface, label):
            whole = f"{address.interface}:{label}"
            raise AddressError(
                f"{address}: the label {whole!r} must have 1 to {LONGEST_LABEL} bytes.",
                errno.EINVAL,
            )
        payload += attribute(LABEL, os.fsencode(f"{address.interface}:{label}") + b"\0")
    return Request(NEW_ADDRESS, ACK | CREATE | REPLACE, payload)


def twin(address: Address, number: int, marked: bool) -> tuple[Request, Request]:
    """Adds and removes an IPv4 address once more, to answer while it is made anew.

    The twin has another prefix length and no route, and would end by itself.
    """
    other, lifetimes = address._replace(prefix=31), (TWIN_LIFE, TWIN_LIFE)
    payload = _described(other, number, NO_PREFIX_ROUTE, lifetimes, HOST, marked)
    return Request(NEW_ADDRESS, ACK | CREATE, payload), delete_address(other, number)


def delete_address(address: Address, number: int, anchor: str | None = None) -> Request:
    """Removes an address from an interface, not the same one with another prefix length.

    :raises AddressError: the kernel has no such address.
    """
    return Request(DELETE_ADDRESS, ACK, _header(address, number) + _ends(address, anchor))


def promote_secondaries(number: int) -> Request:
    """Lets an interface's other IPv4 addresses stay when the first of their subnet goes."""
    setting = attribute(CONFIGURATION, attribute(PROMOTE_SECONDARIES, NUMBER.pack(1)))
    payload = LINK_HEADER.pack(socket.AF_UNSPEC, 0, number, 0, 0) + attribute(
        PER_FAMILY, attribute(socket.AF_INET, setting)
    )
    return Request(SET_LINK, ACK, payload)


def all_links() -> Request:
    """Lists all interfaces; without their statistics, which are most of it."""
    detail = attribute(DETAIL, NUMBER.pack(NO_STATISTICS))
    return Request(GET_LINK, DUMP, LINK_HEADER.pack(socket.AF_UNSPEC, 0, 0, 0, 0) + detail)


def one_link(name: str) -> Request:
    """Lists one interface, by its name or one of its alternative names."""
    packed = os.fsencode(name)
    kind = NAME if len(packed) <= LONGEST_LABEL else ALTERNATIVE_NAME
    return Request(GET_LINK, ACK, all_links().payload + attribute(kind, packed + b"\0"))


def all_addresses(family: int = socket.AF_UNSPEC) -> Request:
    """Lists all addresses, of a family where the kernel has that."""
    return Request(GET_ADDRESS, DUMP, ADDRESS_HEADER.pack(family, 0, 0, 0, 0))


def read_address(payload: memoryview) -> AddressMessage | None:
    """What a NEW_ADDRESS or DELETE_ADDRESS says; None for a family without IP addresses.

    :raises MalformedMessage: it cannot be read.
    """
    family, prefix, flags, scope, number = unpack(ADDRESS_HEADER, payload)
    size = FAMILIES.get(family)
    if size is None:
        return None
    found = attributes(payload[ADDRESS_HEADER.size :])
    # On a point-to-point interface the other attribute is the neighbour's address.
    packed = found.get(LOCAL_ADDRESS) or found.get(PREFIX_ADDRESS)
    if packed is None or len(packed) != size or prefix > 8 * size:
        raise MalformedMessage(f"an address of family {family} with prefix length {prefix}")
    if FLAGS in found:
        (flags,) = unpack(NUMBER, found[FLAGS])
    valid: int | None = None
    if CACHE_INFO in found:
        seconds = unpack(CACHE, found[CACHE_INFO])[1]
        valid = None if seconds == FOR_EVER else seconds
    label = text(found[LABEL]) if LABEL in found else ""
    marked = ORIGIN in found and bytes(found[ORIGIN]) == bytes((PROTOCOL,))
    ip = spelling(family, packed)
    peer = bytes(found.get(PREFIX_ADDRESS, packed))
    tied = prefix == 32 and len(peer) == size == 4 and peer[0] == 127 and peer != packed
    anchor = spelling(family, peer) if tied else None
    return AddressMessage(number, ip, prefix, flags, valid, label, marked, scope, anchor)


def read_link(payload: memoryview) -> LinkMessage | None:
    """What a NEW_LINK or DELETE_LINK says; None for news of a bridge's port, say.

    :raises MalformedMessage: it cannot be read.
    """
    family, hardware, number, flags, _ = unpack(LINK_HEADER, payload)
    if family != socket.AF_UNSPEC:
        return None  # "deleted" of the family AF_BRIDGE: from the bridge, not from the host
    found = attributes(payload[LINK_HEADER.size :])
    name = text(found[NAME]) if NAME in found else None
    mac = bytes(found[HARDWARE_ADDRESS]) if HARDWARE_ADDRESS in found else None
    broadcast = bytes(found[HARDWARE_BROADCAST]) if HARDWARE_BROADCAST in found else None
    promotes = _promotes(found.get(PER_FAMILY))
    master = attributes(found[LINK_INFO]).get(MASTER_KIND) if LINK_INFO in found else None
    port = text(master) if master and text(master) != "vrf" else None  # a VRF leaves it its frames
    return LinkMessage(number, name, mac, flags, hardware, promotes, broadcast, port)


def read_new_address(message: Message) -> AddressMessage | None:
    """What an entry of a listing says of an address; None: nothing."""
    return read_address(message.payload) if message.kind == NEW_ADDRESS else None


def read_new_link(message: Message) -> LinkMessage | None:
    """What an entry of a listing says of an interface; None: nothing."""
    return read_link(message.payload) if message.kind == NEW_LINK else None


def pack(ip: str) -> bytes:
    """The bytes of an address.

    :raises AddressError: it is none.
    """
    try:
        return socket.inet_pton(socket.AF_INET6 if ":" in ip else socket.AF_INET, ip)
    except OSError:
        raise AddressError(f"{ip!r} is no address.", errno.EINVAL) from None


def spelling(family: int, packed: bytes | memoryview) -> str:
    """An address as `ipaddress` spells it, at a third of the time that takes."""
    ip = socket.inet_ntop(family, packed)
    if family == socket.AF_INET6 and "." in ip:
        return str(ipaddress.IPv6Address(bytes(packed)))
    return ip


def _described(
    address: Address,
    number: int,
    flags: int,
    lifetimes: tuple[int, int],
    scope: int,
    marked: bool,
    anchor: str | None = None,
) -> bytes:
    """An address to add, without a label; the lifetimes are the preferred one and the whole."""
    return (
        _header(address, number, scope)
        + _ends(address, anchor)
        + attribute(FLAGS, NUMBER.pack(flags))
        + attribute(CACHE_INFO, CACHE.pack(*lifetimes, 0, 0))
        + (attribute(ORIGIN, bytes((PROTOCOL,))) if marked else b"")  # before 5.18 it is skipped
    )


def _ends(address: Address, anchor: str | None) -> bytes:
    own, peer = pack(address.ip), pack(anchor or address.ip)
    return attribute(LOCAL_ADDRESS, own) + attribute(PREFIX_ADDRESS, peer)


def _header(address: Address, number: int, scope: int = UNIVERSE) -> bytes:
    version6 = address.version == 6
    if not 0 <= address.prefix <= (128 if version6 else 32):
        raise AddressError(f"{address}: no such prefix length.", errno.EINVAL)
    if version6:
        scope = UNIVERSE
    elif address.ip.startswith("127.") and address.prefix < 32:
        scope = HOST
    family = socket.AF_INET6 if version6 else socket.AF_INET
    return ADDRESS_HEADER.pack(family, address.prefix, 0, scope, number)


def _promotes(per_family: memoryview | None) -> bool | None:
    """The interface's promote_secondaries, out of its array of settings."""
    if per_family is None:
        return None
    inet = attributes(per_family).get(socket.AF_INET)
    values = attributes(inet).get(CONFIGURATION) if inet is not None else None
    at = (PROMOTE_SECONDARIES - 1) * NUMBER.size
    if values is None or len(values) < at + NUMBER.size:
        return None
    return bool(NUMBER.unpack_from(values, at)[0])


class Request(NamedTuple):
    """One message to the kernel, without its sequence number."""

    kind: int
    flags: int
    payload: bytes


class Message(NamedTuple):
    """One message from the kernel; the payload is a view into what was received."""

    kind: int
    flags: int
    sequence: int
    payload: memoryview


class RequestResult(NamedTuple):
    """How a request ended: 0 is success, else a number of `errno`, perhaps with the reason."""

    errno: int
    text: str = ""

    def __str__(self) -> str:
        return self.text or os.strerror(self.errno)


def frame(request: Request, sequence: int) -> bytes:
    """A message to send; the kernel takes several that stand one after another."""
    payload = request.payload
    header = HEADER.pack(
        HEADER.size + len(payload), request.kind, request.flags | REQUEST, sequence, 0
    )
    return header + payload + bytes(-len(payload) % 4)


def repeated(request: Request) -> bytes:
    """A message to send time and again: answered only when it fails."""
    return frame(request._replace(flags=request.flags & ~ACK), REPEATED)


def attribute(kind: int, value: bytes) -> bytes:
    """One attribute, padded to a multiple of 4."""
    return ATTRIBUTE.pack(4 + len(value), kind) + value + bytes(-len(value) % 4)


def split(received: memoryview) -> Iterator[Message]:
    """The messages of a datagram.

    :raises MalformedMessage: it ends within one; those before it were yielded.
    """
    start, end = 0, len(received)
    while start < end:
        if end - start < HEADER.size:
            raise MalformedMessage(f"{end - start} bytes are no header")
        length, kind, flags, sequence, _ = HEADER.unpack_from(received, start)
        if not HEADER.size <= length <= end - start:
            raise MalformedMessage(f"a message of {length} bytes where {end - start} are left")
        yield Message(kind, flags, sequence, received[start + HEADER.size : start + length])
        start += (length + 3) & ~3


def attributes(payload: memoryview) -> dict[int, memoryview]:
    """The attributes of a message or of a nested one; of two of a kind the last one.

    :raises MalformedMessage: it ends within one.
    """
    found = {}
    start, end = 0, len(payload)
    while start < end:
        if end - start < ATTRIBUTE.size:
            raise MalformedMessage(f"{end - start} bytes are no attribute")
        length, kind = ATTRIBUTE.unpack_from(payload, start)
        if not ATTRIBUTE.size <= length <= end - start:
            raise MalformedMessage(f"an attribute of {length} bytes where {end - start} are left")
        found[kind & KIND_BITS] = payload[start + ATTRIBUTE.size : start + length]
        start += (length + 3) & ~3
    return found


def unpack(layout: struct.Struct, payload: memoryview) -> tuple[int, ...]:
    """The integers that a message starts with.

    :raises MalformedMessage: it is shorter.
    """
    if len(payload) < layout.size:
        raise MalformedMessage(f"{len(payload)} bytes where {layout.size} are expected")
    return layout.unpack_from(payload)


def text(value: memoryview) -> str:
    """A string that ends with a zero byte, or with its attribute; of any bytes."""
    return os.fsdecode(bytes(value).partition(b"\0")[0])


def verdict(message: Message) -> RequestResult:
    """What an `ERROR` or `DONE` says.

    :raises MalformedMessage: it says nothing, or a number that is no error's.
    """
    (number,) = unpack(ERROR_NUMBER, message.payload)
    if not -LARGEST_ERROR <= number <= 0:
        raise MalformedMessage(f"the error {number} is no error")
    if not number or not message.flags & TEXTS:
        return RequestResult(-number)
    reasons = attributes(message.payload[_end_of_error(message) :])
    return RequestResult(-number, text(reasons.get(MESSAGE_TEXT, memoryview(b""))))


def _end_of_error(message: Message) -> int:
    """Where the attributes of an `ERROR` or `DONE` start."""
    if message.kind == DONE:
        return ERROR_NUMBER.size
    length = unpack(HEADER, message.payload[ERROR_NUMBER.size :])[0]
    if message.flags & CAPPED:
        length = HEADER.size
    return ERROR_NUMBER.size + ((length + 3) & ~3)
