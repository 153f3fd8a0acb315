"""Pure encoding and decoding of netlink messages, including those for addresses and links.

The formats are those of <linux/netlink.h>, <linux/if_addr.h> and <linux/if_link.h>, in host byte
order. Truncated input or an invalid length field raises `MalformedMessage` and nothing else.

An interface's `number` is its index. For anchors, see `flip.kernel.addressing.table.AnchorIndex`.
"""

from __future__ import annotations

import errno
import ipaddress
import os
import socket
import struct
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from flip.errors import AddressError, MalformedMessage
from flip.kernel.interface import LONGEST_LABEL, PROTOCOL, Address, is_macvlan, label_fits

# Message types (RTM_*).
NEW_LINK = 16
DELETE_LINK = 17
GET_LINK = 18
SET_LINK = 19
NEW_ADDRESS = 20
DELETE_ADDRESS = 21
GET_ADDRESS = 22
NEW_SETTINGS = 80  # RTM_NEWNETCONF
DELETE_SETTINGS = 81  # RTM_DELNETCONF

SETTINGS_OF = 1  # NETCONFA_IFINDEX, an attribute of those two
_SETTINGS_HEADER_SIZE = 4  # struct netconfmsg, with padding

# Multicast groups.
LINKS = 0x1
IPV4_ADDRESSES = 0x10
IPV6_ADDRESSES = 0x100

ADDRESS_HEADER = struct.Struct("=BBBBI")  # ifaddrmsg: family, prefix length, flags, scope, index
LINK_HEADER = struct.Struct("=BxHiII")  # ifinfomsg: family, hardware type, index, flags, mask
CACHE = struct.Struct("=IIII")  # ifa_cacheinfo: preferred and valid lifetimes, created, changed
NUMBER = struct.Struct("=I")

# Attributes of an address (IFA_*).
PREFIX_ADDRESS = 1  # IFA_ADDRESS: the peer, or else the address itself
LOCAL_ADDRESS = 2
LABEL = 3
CACHE_INFO = 6
FLAGS = 8
ORIGIN = 11  # IFA_PROTO
METRIC = 9  # IFA_RT_PRIORITY
NARROWED = 0xF11B0000  # plus the real prefix length: the metric of a narrowed address
LAST_RESORT = 65535  # the metric of a macvlan's prefix routes
# Flags of an address (IFA_F_*).
NO_DUPLICATE_DETECTION = 0x02
DETECTION_FAILED = 0x08
TENTATIVE = 0x40
OPTIMISTIC = 0x04
SECONDARY = 0x01
DEPRECATED = 0x20
PERMANENT = 0x80
NO_PREFIX_ROUTE = 0x200
FOR_EVER = 0xFFFFFFFF  # the infinite lifetime
LONGEST_LIFETIME = FOR_EVER - 1  # seconds
UNIVERSE = 0  # RT_SCOPE_UNIVERSE, which `ip` calls "global"
HOST = 254  # RT_SCOPE_HOST
TEMPORARY_LIFETIME = 2  # seconds; see `temporary_address`

# Attributes of an interface (IFLA_*), including nested ones.
HARDWARE_ADDRESS = 1
HARDWARE_BROADCAST = 2
NAME = 3
LOWER = 5  # IFLA_LINK
PER_FAMILY = 26  # IFLA_AF_SPEC
MTU = 4
MASTER = 10
LOWER_NAMESPACE = 37  # IFLA_LINK_NETNSID: present if `LOWER` is in a different namespace
ALTERNATIVE_NAME = 53
LINK_INFO = 18  # IFLA_LINKINFO, which nests the next four
KIND = 1  # IFLA_INFO_KIND
KIND_DATA = 2  # IFLA_INFO_DATA
MASTER_KIND = 4  # IFLA_INFO_SLAVE_KIND
MASTER_DATA = 5  # IFLA_INFO_SLAVE_DATA
MODE = 1  # IFLA_MACVLAN_MODE
SOURCE_MODE = 16  # MACVLAN_MODE_SOURCE, one of its values
VRF_TABLE = 1  # IFLA_VRF_TABLE, and also IFLA_VRF_PORT_TABLE
DETAIL = 29  # IFLA_EXT_MASK
NO_STATISTICS = 0x8  # RTEXT_FILTER_SKIP_STATS, one of its bits
CONFIGURATION = 1  # IFLA_INET_CONF
PROMOTE_SECONDARIES = 20  # IPV4_DEVCONF_PROMOTE_SECONDARIES
# Flags of an interface (IFF_*).
UP = 0x1
LOOPBACK = 0x8
RUNNING = 0x40
NO_ARP = 0x80

FAMILIES: dict[int, int] = {socket.AF_INET: 4, socket.AF_INET6: 16}  # address lengths in bytes
HEADER = struct.Struct("=IHHII")  # nlmsghdr: length, kind, flags, sequence, port
ATTRIBUTE = struct.Struct("=HH")  # nlattr: length, kind
ERROR_NUMBER = struct.Struct("=i")  # a negative errno, or 0 for success
ERROR = 2  # NLMSG_ERROR, which is also the type of an acknowledgement
DONE = 3  # NLMSG_DONE, the end of a dump
REPEATED = 0xFFFFFFFF  # the sequence number of pre-packed, unacknowledged requests
LARGEST_ERROR = 4095  # MAX_ERRNO: larger values are not error numbers
# Flags of a request (NLM_F_*).
REQUEST = 0x1
ACK = 0x4
ROOT = 0x100
MATCH = 0x200
DUMP = ROOT | MATCH
REPLACE = 0x100
EXCLUSIVE = 0x200
CREATE = 0x400
APPEND = 0x800
# Flags of a reply.
DUMP_INTERRUPTED = 0x10  # the data changed during the dump
CAPPED = 0x100  # NLM_F_CAPPED: an ERROR omits the request's payload
TEXTS = 0x200  # NLM_F_ACK_TLVS: attributes follow the error number
MESSAGE_TEXT = 1  # NLMSGERR_ATTR_MSG: the error text of an extended ACK
KIND_BITS = 0x3FFF  # an attribute's type; the other bits mark it as nested or big-endian
NESTED = 0x8000  # NLA_F_NESTED, which netfilter requires


class AddressMessage(NamedTuple):
    """An address as reported by a netlink notification or dump.

    :ivar number: the interface index.
    :ivar valid: the remaining valid lifetime in seconds; None: infinite.
    :ivar label: the whole label, including the interface name; empty for IPv6.
    :ivar scope: `UNIVERSE`, `HOST` or a value in between.
    :ivar marked: whether it carries flip's `PROTOCOL`.
    :ivar anchor: the address with which it expires, if any.
    :ivar metric: of the route to its subnet; 0 for the default.
    :ivar narrowed: whether Linux has it as a /128; see `flip.kernel.addressing.narrowing`.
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
    metric: int = 0
    narrowed: bool = False


class LinkMessage(NamedTuple):
    """An interface as reported by a netlink notification or dump; omitted attributes are None.

    :ivar promotes: promote_secondaries: whether secondary IPv4 addresses outlive their primary.
    :ivar broadcast: the link-layer broadcast address.
    :ivar port: see `flip.kernel.interface.Link`, also for the fields after it.
    """

    number: int
    name: str | None
    mac: bytes | None
    flags: int
    hardware: int
    promotes: bool | None
    broadcast: bytes | None = None
    port: str | None = None
    lower: int | None = None
    mtu: int = 0
    vrf: int = 0
    table: int = 0
    selective: bool = False
    parent: int = 0
    master: int = 0


def new_address(
    address: Address,
    number: int,
    valid: int | None,
    label: str | None,
    scope: int = UNIVERSE,
    marked: bool = True,
    anchor: str | None = None,
    source: bool = False,
    narrowed: bool = False,
) -> Request:
    """Return a request that adds an address, or sets the lifetime of an existing one.

    :param scope: IPv4 only; an existing address keeps its scope.
    :param marked: whether to set flip's `PROTOCOL`.
    :param source: whether an IPv6 /128 may be selected as a source; otherwise it is deprecated.
    :param narrowed: whether Linux gets an IPv6 address as a /128, whatever its prefix length.
    :raises AddressError: the address, lifetime or label is invalid.
    """
    lifetime = FOR_EVER if valid is None else valid
    if valid is not None and not 1 <= valid <= LONGEST_LIFETIME:
        raise AddressError(
            f"{address}: invalid lifetime of {valid} s; it must be 1 to {LONGEST_LIFETIME}.",
            errno.EINVAL,
        )
    preferred = lifetime
    flags = NO_PREFIX_ROUTE if anchor else 0
    if address.version == 6:
        flags = NO_DUPLICATE_DETECTION | NO_PREFIX_ROUTE  # see `addressing.subnet_routes`
        if address.prefix == 128 and not source:
            preferred = 0
    sent = address._replace(prefix=128) if narrowed else address
    payload = _addition_payload(
        sent, number, flags, (preferred, lifetime), scope=scope, marked=marked, anchor=anchor
    )
    if label is not None and address.version == 4:
        if not label_fits(address.interface, label):
            full_label = f"{address.interface}:{label}"
            raise AddressError(
                f"{address}: the label {full_label!r} must be 1 to {LONGEST_LABEL} bytes long.",
                errno.EINVAL,
            )
        payload += attribute(LABEL, os.fsencode(f"{address.interface}:{label}") + b"\0")
    if narrowed:  # the metric has no other effect, because Linux adds no route
        payload += attribute(METRIC, NUMBER.pack(NARROWED + address.prefix))
    elif is_macvlan(address.interface):  # the host's own traffic must prefer the parent
        payload += attribute(METRIC, NUMBER.pack(LAST_RESORT))
    return Request(NEW_ADDRESS, ACK | CREATE | REPLACE, payload)


def twin(address: Address, number: int, marked: bool) -> tuple[Request, Request]:
    """Return requests to add and delete a /31 copy of an IPv4 /32.

    The copy keeps the IP answering while the /32 is deleted and added again.
    """
    return temporary_address(address._replace(prefix=31), number, marked)


def temporary_address(address: Address, number: int, marked: bool) -> tuple[Request, Request]:
    """Return requests to add and delete an address that is needed only within one batch.

    It has no prefix route, is never a source address, and expires if it is left behind.
    """
    preferred = 0 if address.version == 6 else TEMPORARY_LIFETIME
    lifetimes = (preferred, TEMPORARY_LIFETIME)
    payload = _addition_payload(address, number, NO_PREFIX_ROUTE, lifetimes, HOST, marked)
    return Request(NEW_ADDRESS, ACK | CREATE, payload), delete_address(address, number)


def delete_address(address: Address, number: int, anchor: str | None = None) -> Request:
    """Return a request that deletes an address, but not the same IP with a different prefix.

    :raises AddressError: the address is invalid.
    """
    return Request(DELETE_ADDRESS, ACK, _header(address, number) + _local_and_peer(address, anchor))


def promote_secondaries(number: int) -> Request:
    """Return a request that makes an interface keep secondaries when their primary is deleted."""
    setting = attribute(CONFIGURATION, attribute(PROMOTE_SECONDARIES, NUMBER.pack(1)))
    return set_link(number, attribute(PER_FAMILY, attribute(socket.AF_INET, setting)))


def set_link(number: int, changes: bytes) -> Request:
    """Return a request that changes an interface, given the encoded attributes."""
    return Request(SET_LINK, ACK, link_header(number) + changes)


def set_up(number: int, *, up: bool) -> Request:
    """Return a request that sets an interface up or down."""
    flags = UP if up else 0
    changed_flags = UP
    header = LINK_HEADER.pack(socket.AF_UNSPEC, 0, number, flags, changed_flags)
    return Request(SET_LINK, ACK, header)


def link_header(number: int) -> bytes:
    """Return the start of a request about the interface with this index; 0 stands for none."""
    return LINK_HEADER.pack(socket.AF_UNSPEC, 0, number, 0, 0)


def all_links() -> Request:
    """Return a request to dump all interfaces, without statistics, which are most of the data."""
    detail = attribute(DETAIL, NUMBER.pack(NO_STATISTICS))
    return Request(GET_LINK, DUMP, link_header(0) + detail)


def one_link(name: str) -> Request:
    """Return a request for one interface, by name or alternative name."""
    packed = os.fsencode(name)
    kind = NAME if len(packed) <= LONGEST_LABEL else ALTERNATIVE_NAME
    return Request(GET_LINK, ACK, all_links().payload + attribute(kind, packed + b"\0"))


def all_addresses(family: int = socket.AF_UNSPEC) -> Request:
    """Return a request to dump all addresses, filtered by family if the kernel supports it."""
    return Request(GET_ADDRESS, DUMP, ADDRESS_HEADER.pack(family, 0, 0, 0, 0))


def read_address(payload: memoryview) -> AddressMessage | None:
    """Parse a NEW_ADDRESS or DELETE_ADDRESS payload; return None for non-IP families.

    :raises MalformedMessage: the payload cannot be parsed.
    """
    family, prefix, flags, scope, number = unpack(ADDRESS_HEADER, payload)
    size = FAMILIES.get(family)
    if size is None:
        return None
    fields = attributes(payload[ADDRESS_HEADER.size :])
    # On a point-to-point interface, PREFIX_ADDRESS is the peer's address.
    packed = fields.get(LOCAL_ADDRESS) or fields.get(PREFIX_ADDRESS)
    if packed is None or len(packed) != size or prefix > 8 * size:
        raise MalformedMessage(f"invalid address of family {family} with prefix length {prefix}")
    if FLAGS in fields:  # the header has only the lowest 8 bits
        (flags,) = unpack(NUMBER, fields[FLAGS])
    valid: int | None = None
    if CACHE_INFO in fields:
        _preferred, seconds, _created, _changed = unpack(CACHE, fields[CACHE_INFO])
        valid = None if seconds == FOR_EVER else seconds
    label = text(fields[LABEL]) if LABEL in fields else ""
    marked = ORIGIN in fields and bytes(fields[ORIGIN]) == bytes((PROTOCOL,))
    ip = format_ip(family, packed)
    peer = bytes(fields.get(PREFIX_ADDRESS, packed))
    # An anchor appears as the peer of an IPv4 /32, and is in 127.0.0.0/8.
    is_single_ipv4 = prefix == 32 and len(peer) == size == 4
    anchored = is_single_ipv4 and peer[0] == 127 and peer != packed
    anchor = format_ip(family, peer) if anchored else None
    metric = unpack(NUMBER, fields[METRIC])[0] if METRIC in fields else 0
    narrowed = prefix == 128 and NARROWED < metric < NARROWED + 128
    if narrowed:
        prefix = metric - NARROWED
    return AddressMessage(
        number, ip, prefix, flags, valid, label, marked, scope, anchor, metric, narrowed
    )


def read_new_address(message: Message) -> AddressMessage | None:
    """Parse an address dump entry; return None if it is not an IP address."""
    return read_address(message.payload) if message.kind == NEW_ADDRESS else None


def read_link(payload: memoryview) -> LinkMessage | None:
    """Parse a NEW_LINK or DELETE_LINK payload; return None for other families, such as AF_BRIDGE.

    :raises MalformedMessage: the payload cannot be parsed.
    """
    family, hardware, number, flags, _ = unpack(LINK_HEADER, payload)
    if family != socket.AF_UNSPEC:
        return None  # an AF_BRIDGE deletion removes a port from its bridge, not from the host
    fields = attributes(payload[LINK_HEADER.size :])
    name = text(fields[NAME]) if NAME in fields else None
    mac = bytes(fields[HARDWARE_ADDRESS]) if HARDWARE_ADDRESS in fields else None
    broadcast = bytes(fields[HARDWARE_BROADCAST]) if HARDWARE_BROADCAST in fields else None
    promotes = _promotes(fields.get(PER_FAMILY))
    link_info = attributes(fields[LINK_INFO]) if LINK_INFO in fields else {}
    master_kind = link_info.get(MASTER_KIND)
    kind = text(link_info[KIND]) if KIND in link_info else None
    is_macvlan_kind = kind == "macvlan"
    has_parent = kind in ("vlan", "macvlan", "ipvlan") and LOWER_NAMESPACE not in fields
    lower = unpack(NUMBER, fields[LOWER])[0] if is_macvlan_kind and LOWER in fields else None
    # Unlike a bridge or bond, a VRF does not take over the frames of its members.
    port = text(master_kind) if master_kind and text(master_kind) != "vrf" else None
    macvlan_data = (
        attributes(link_info[KIND_DATA]) if is_macvlan_kind and KIND_DATA in link_info else {}
    )
    return LinkMessage(
        number, name, mac, flags, hardware, promotes, broadcast, port, lower,
        mtu=read_number(fields, MTU),
        vrf=0 if port else read_number(fields, MASTER),
        table=_table(link_info),
        selective=read_number(macvlan_data, MODE) == SOURCE_MODE,
        parent=read_number(fields, LOWER) if has_parent else 0,
        master=read_number(fields, MASTER) if port else 0,
    )  # fmt: skip


def read_new_link(message: Message) -> LinkMessage | None:
    """Parse a link dump entry; return None if it is not an interface."""
    return read_link(message.payload) if message.kind == NEW_LINK else None


def read_settings(payload: memoryview) -> int:
    """Return the interface index in a NEW_SETTINGS payload; "all" and "default" are negative.

    :raises MalformedMessage: the payload cannot be parsed.
    """
    number = read_number(attributes(payload[_SETTINGS_HEADER_SIZE:]), SETTINGS_OF)
    is_negative = number >= 1 << 31  # the attribute is a signed 32-bit number
    return number - (1 << 32) if is_negative else number


def pack(ip: str) -> bytes:
    """Return the packed form of an IP address.

    :raises AddressError: the address is invalid.
    """
    try:
        return socket.inet_pton(socket.AF_INET6 if ":" in ip else socket.AF_INET, ip)
    except OSError:
        raise AddressError(f"{ip!r} is not a valid IP address.", errno.EINVAL) from None


def family_of(version: int) -> int:
    """Return the address family of an IP version."""
    return socket.AF_INET6 if version == 6 else socket.AF_INET


def format_ip(family: int, packed: bytes | memoryview) -> str:
    """Format a packed address exactly as `ipaddress` does, in a third of the time."""
    ip = socket.inet_ntop(family, packed)
    if family == socket.AF_INET6 and "." in ip:
        return str(ipaddress.IPv6Address(bytes(packed)))
    return ip


def _addition_payload(
    address: Address,
    number: int,
    flags: int,
    lifetimes: tuple[int, int],
    scope: int,
    marked: bool,
    anchor: str | None = None,
) -> bytes:
    """Return the payload that adds an address, without label; `lifetimes` is (preferred, valid)."""
    return (
        _header(address, number, scope)
        + _local_and_peer(address, anchor)
        + attribute(FLAGS, NUMBER.pack(flags))
        + attribute(CACHE_INFO, CACHE.pack(*lifetimes, 0, 0))
        + (attribute(ORIGIN, bytes((PROTOCOL,))) if marked else b"")  # ignored before Linux 5.18
    )


def _local_and_peer(address: Address, anchor: str | None) -> bytes:
    local = pack(address.ip)
    peer = pack(anchor or address.ip)
    return attribute(LOCAL_ADDRESS, local) + attribute(PREFIX_ADDRESS, peer)


def _header(address: Address, number: int, scope: int = UNIVERSE) -> bytes:
    """Return the struct ifaddrmsg of a request about an address.

    :raises AddressError: the prefix length is invalid.
    """
    version6 = address.version == 6
    if not 0 <= address.prefix <= (128 if version6 else 32):
        raise AddressError(f"{address}: invalid prefix length.", errno.EINVAL)
    if version6:
        scope = UNIVERSE
    elif address.ip.startswith("127.") and address.prefix < 32:
        scope = HOST  # Linux requires the scope of the other addresses in the loopback subnet
    family = socket.AF_INET6 if version6 else socket.AF_INET
    return ADDRESS_HEADER.pack(family, address.prefix, 0, scope, number)


def _table(link_info: Mapping[int, memoryview]) -> int:
    """Return the routing table of a VRF or of one of its members, or else 0."""
    for kind, data in ((KIND, KIND_DATA), (MASTER_KIND, MASTER_DATA)):
        if kind in link_info and data in link_info and text(link_info[kind]) == "vrf":
            return read_number(attributes(link_info[data]), VRF_TABLE)
    return 0


def _promotes(per_family: memoryview | None) -> bool | None:
    """Return promote_secondaries from an interface's IPv4 settings, or None if absent."""
    if per_family is None:
        return None
    inet = attributes(per_family).get(socket.AF_INET)
    values = attributes(inet).get(CONFIGURATION) if inet is not None else None
    offset = (PROMOTE_SECONDARIES - 1) * NUMBER.size  # a reply has an array, numbered from 1
    if values is None or len(values) < offset + NUMBER.size:
        return None
    return bool(NUMBER.unpack_from(values, offset)[0])


class Request(NamedTuple):
    """One message to the kernel, without its sequence number."""

    kind: int
    flags: int
    payload: bytes


class Message(NamedTuple):
    """One message from the kernel; the payload is a view into the receive buffer."""

    kind: int
    flags: int
    sequence: int
    payload: memoryview


class RequestResult(NamedTuple):
    """The result of a request: 0 for success or an `errno` value, with an optional error text."""

    errno: int
    text: str = ""

    def __str__(self) -> str:
        return self.text or os.strerror(self.errno)


def frame(request: Request, sequence: int) -> bytes:
    """Encode a request; several encoded requests can be concatenated into one send."""
    payload = request.payload
    header = HEADER.pack(
        HEADER.size + len(payload), request.kind, request.flags | REQUEST, sequence, 0
    )
    return header + payload + bytes(-len(payload) % 4)


def repeated(request: Request) -> bytes:
    """Encode a request for repeated sending, without ACK: the kernel replies only on error."""
    return frame(request._replace(flags=request.flags & ~ACK), REPEATED)


def attribute(kind: int, value: bytes) -> bytes:
    """Encode one attribute, padded to a multiple of 4 bytes."""
    return ATTRIBUTE.pack(4 + len(value), kind) + value + bytes(-len(value) % 4)


def split(received: memoryview) -> Iterator[Message]:
    """Yield the messages in a datagram.

    :raises MalformedMessage: a message is truncated; the preceding ones were yielded.
    """
    start = 0
    end = len(received)
    while start < end:
        if end - start < HEADER.size:
            raise MalformedMessage(f"truncated header of {end - start} bytes")
        length, kind, flags, sequence, _ = HEADER.unpack_from(received, start)
        if not HEADER.size <= length <= end - start:
            raise MalformedMessage(f"invalid message length {length}, {end - start} bytes left")
        yield Message(kind, flags, sequence, received[start + HEADER.size : start + length])
        start += (length + 3) & ~3  # padded to a multiple of 4 bytes


def attributes(payload: memoryview) -> dict[int, memoryview]:
    """Return the attributes in a payload or nested attribute by type; the last duplicate wins.

    :raises MalformedMessage: an attribute is truncated.
    """
    by_kind = {}
    start = 0
    end = len(payload)
    while start < end:
        if end - start < ATTRIBUTE.size:
            raise MalformedMessage(f"truncated attribute of {end - start} bytes")
        length, kind = ATTRIBUTE.unpack_from(payload, start)
        if not ATTRIBUTE.size <= length <= end - start:
            raise MalformedMessage(f"invalid attribute length {length}, {end - start} bytes left")
        by_kind[kind & KIND_BITS] = payload[start + ATTRIBUTE.size : start + length]
        start += (length + 3) & ~3  # padded to a multiple of 4 bytes
    return by_kind


def unpack(layout: struct.Struct, payload: memoryview) -> tuple[int, ...]:
    """Unpack the integers at the start of a payload.

    :raises MalformedMessage: the payload is too short.
    """
    if len(payload) < layout.size:
        raise MalformedMessage(f"expected {layout.size} bytes, got {len(payload)}")
    return layout.unpack_from(payload)


def read_number(found: Mapping[int, memoryview], kind: int, default: int = 0) -> int:
    """Return the 32-bit value of one of the `attributes`.

    :raises MalformedMessage: the attribute is too short.
    """
    return unpack(NUMBER, found[kind])[0] if kind in found else default


def text(value: memoryview) -> str:
    """Decode arbitrary bytes as a string, up to the first NUL or the end of the attribute."""
    return os.fsdecode(bytes(value).partition(b"\0")[0])


def read_result(message: Message) -> RequestResult:
    """Parse the result in an `ERROR` or `DONE` message.

    :raises MalformedMessage: the error number is missing or out of range.
    """
    (number,) = unpack(ERROR_NUMBER, message.payload)
    if not -LARGEST_ERROR <= number <= 0:
        raise MalformedMessage(f"invalid error number {number}")
    if not number or not message.flags & TEXTS:
        return RequestResult(-number)
    reasons = attributes(message.payload[_end_of_error(message) :])
    return RequestResult(-number, text(reasons.get(MESSAGE_TEXT, memoryview(b""))))


def _end_of_error(message: Message) -> int:
    """Return the offset of the attributes in an `ERROR` or `DONE` payload."""
    if message.kind == DONE:
        return ERROR_NUMBER.size
    # An ERROR quotes the request after the error number: its header and, unless CAPPED, the rest.
    length = unpack(HEADER, message.payload[ERROR_NUMBER.size :])[0]
    if message.flags & CAPPED:
        length = HEADER.size
    return ERROR_NUMBER.size + ((length + 3) & ~3)
