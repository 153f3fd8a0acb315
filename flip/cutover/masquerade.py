"""Keeps masqueraded connections while the VIP that they use is deleted from its interface.

Linux then forgets every connection that it has masqueraded to that address, even if the address is
also on a different interface. It does not forget a translation that was entered through netlink, so
each entry is replaced by an equal one beforehand.
"""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Callable, Collection, Hashable
from functools import partial
from typing import NamedTuple

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.netlink.rtnetlink import (
    ACK,
    CREATE,
    DUMP,
    EXCLUSIVE,
    NESTED,
    Message,
    Request,
    RequestResult,
    attribute,
    attributes,
    pack,
)
from flip.kernel.sockets import NETLINK_NETFILTER, HostSockets

ATTENTION = 0.005  # seconds between two calls of `attend`
SPARE_ZONE = b"\xf1\x1b"  # a conntrack zone that no packet is expected to be in
NEW, GET, DELETE = 0x100, 0x101, 0x102  # IPCTNL_MSG_CT_*
HEADER = 4  # bytes of nfgenmsg, which begins with the address family
# The attributes of an entry (CTA_*), and the bits of its status (IPS_*).
ORIGINAL, REPLY, STATUS, PROTOCOL_INFO, HELPER, SOURCE_NAT, TIMEOUT, MARK = range(1, 9)
ID = 12
MASTER = 14
ZONE = 18
LABELS = 22
TRANSLATED_SOURCE = 1 << 4
TRANSLATED_DESTINATION = 1 << 5
OFFLOADED = 1 << 14
# The attributes of a tuple; those of the destination are higher by one.
ADDRESSES = 1
PORTS = 2
TUPLE_ZONE = 3
PROTOCOL = 1
SOURCE_PORT = 2
SOURCE_IP = {socket.AF_INET.value: 1, socket.AF_INET6.value: 3}
ECHO_ID = {socket.AF_INET.value: 4, socket.AF_INET6.value: 7}
# The attributes of a translation: its lowest address, and its range of ports.
NAT_IP = {socket.AF_INET.value: 1, socket.AF_INET6.value: 4}
NAT_PORTS = 3
LOWEST_PORT = 1
TCP, TCP_FLAGS, LIBERAL = 1, (4, 5), 0x08  # a new entry cannot know the windows


class _NetfilterSockets(HostSockets):
    def netlink(self, groups: int) -> socket.socket:
        return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER)


class _Replacement(NamedTuple):
    """The requests that replace an entry.

    :ivar kind: equal for entries that the kernel accepts or refuses alike.
    :ivar rehearsal: the requests that add and delete a copy in `SPARE_ZONE`.
    """

    requests: list[Request]
    kind: Hashable
    rehearsal: list[Request]


def keep_masqueraded(ips: Collection[str], attend: Callable[[], None], seconds: float) -> None:
    """Make the connections that are masqueraded to these addresses outlast their deletion.

    An entry is deleted only after the kernel has accepted a copy of one of its kind, because it may
    be that of an `snat` rule, which needs no help.

    :param attend: called frequently, because a large table takes seconds.
    :param seconds: the time limit.
    :raises AddressError: some entries were not replaced.
    """
    packed = {pack(ip) for ip in ips}
    due = 0.0
    deadline = time.monotonic() + seconds
    rehearsed: dict[Hashable, RequestResult] = {}

    def pace() -> None:
        nonlocal due
        if (now := time.monotonic()) >= deadline:
            raise AddressError(
                f"Cannot replace all conntrack entries within {seconds:g} s.", errno.ETIME
            )
        if now >= due:
            attend()
            due = time.monotonic() + ATTENTION

    def read_key(message: Message) -> bytes | None:
        pace()
        entry = attributes(message.payload[HEADER:])
        return _key(message, entry) if _is_replaceable(packed, message, entry) else None

    with BlockingRequests(_NetfilterSockets()) as kernel:
        for key in kernel.listing(Request(GET, DUMP, bytes(HEADER)), read_key):
            pace()
            for one in _current(kernel, packed, key):
                if one.kind not in rehearsed:
                    rehearsed[one.kind] = kernel.execute(one.rehearsal)[0]
                if not rehearsed[one.kind].errno:
                    _, added = kernel.execute(one.requests)
                    if added.errno != errno.EEXIST:  # a packet may have been faster
                        _check(added)
    for result in rehearsed.values():
        _check(result)


def _check(result: RequestResult) -> None:
    if result.errno:
        raise AddressError(f"Cannot replace a conntrack entry: {result}.", result.errno)


def _current(kernel: BlockingRequests, ips: Collection[bytes], key: bytes) -> list[_Replacement]:
    """Read an entry again, because its connection may have progressed or ended since the dump."""
    try:
        return kernel.listing(Request(GET, ACK, key), partial(_replacement, ips))
    except AddressError as error:
        if error.errno != errno.ENOENT:
            raise
        return []


def _is_replaceable(ips: Collection[bytes], message: Message, entry: dict[int, memoryview]) -> bool:
    """Return whether an entry is translated to one of the IPs, and netlink can reproduce it."""
    status = int.from_bytes(entry[STATUS], "big")
    if status & (TRANSLATED_SOURCE | TRANSLATED_DESTINATION | OFFLOADED) != TRANSLATED_SOURCE:
        return False
    ends = attributes(attributes(entry[REPLY])[ADDRESSES])
    translated = bytes(ends[SOURCE_IP[message.payload[0]] + 1])
    return translated in ips and HELPER not in entry and MASTER not in entry


def _key(message: Message, entry: dict[int, memoryview]) -> bytes:
    original = attribute(ORIGINAL | NESTED, bytes(entry[ORIGINAL]))
    return bytes(message.payload[:HEADER]) + original + _copy(entry, ZONE)


def _replacement(ips: Collection[bytes], message: Message) -> _Replacement | None:
    family = message.payload[0]
    entry = attributes(message.payload[HEADER:])
    if not _is_replaceable(ips, message, entry):
        return None
    original = attributes(entry[ORIGINAL])
    reply = attributes(entry[REPLY])
    ends = attributes(reply[ADDRESSES])
    ports = attributes(reply[PORTS])
    source = SOURCE_IP[family]
    # Linux expects the reply as it would be without the translation, and applies that itself.
    nat = attribute(NAT_IP[family], bytes(ends[source + 1]))
    ends[source + 1] = attributes(original[ADDRESSES])[source]
    for here, there in ((SOURCE_PORT + 1, SOURCE_PORT), (ECHO_ID[family], ECHO_ID[family])):
        if here in ports:
            nat += attribute(NAT_PORTS | NESTED, attribute(LOWEST_PORT, bytes(ports[here])))
            ports[here] = attributes(original[PORTS])[there]
    untranslated = _nest(ADDRESSES, ends) + _nest(PORTS, ports)
    rest = attribute(SOURCE_NAT | NESTED, nat)
    rest += _copy(entry, STATUS, TIMEOUT, MARK, LABELS) + _protocol_state(entry)
    key = _key(message, entry)
    new = partial(Request, NEW, ACK | CREATE | EXCLUSIVE)
    back = attribute(REPLY | NESTED, untranslated + _copy(reply, TUPLE_ZONE))
    original.pop(TUPLE_ZONE, None)
    spare = bytes(message.payload[:HEADER]) + _nest(ORIGINAL, original, ADDRESSES, PORTS)
    spare += attribute(ZONE, SPARE_ZONE)
    return _Replacement(
        [Request(DELETE, ACK, key + _copy(entry, ID)), new(key + back + rest)],
        (family, bytes(ports[PROTOCOL]), bytes(entry[STATUS]), *entry),
        [new(spare + attribute(REPLY | NESTED, untranslated) + rest), Request(DELETE, ACK, spare)],
    )


def _protocol_state(entry: dict[int, memoryview]) -> bytes:
    found = attributes(entry[PROTOCOL_INFO]) if PROTOCOL_INFO in entry else {}
    if TCP not in found:
        return _nest(PROTOCOL_INFO, found, *found) if found else b""
    tcp = attributes(found[TCP])
    for kind in TCP_FLAGS:
        tcp[kind] = memoryview(bytes((tcp[kind][0] | LIBERAL, 0xFF)))  # flags and mask
    return attribute(PROTOCOL_INFO | NESTED, _nest(TCP, tcp))


def _copy(found: dict[int, memoryview], *kinds: int) -> bytes:
    return b"".join(attribute(kind, bytes(found[kind])) for kind in kinds if kind in found)


def _nest(kind: int, found: dict[int, memoryview], *nested: int) -> bytes:
    parts = (attribute(at | NESTED * (at in nested), bytes(value)) for at, value in found.items())
    return attribute(kind | NESTED, b"".join(parts))
