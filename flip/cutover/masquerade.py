"""Keeps masqueraded connections while the VIP that they use is deleted from its interface.

Linux then forgets every connection that it has masqueraded to that address, even if the address is
also on a different interface. It does not forget a translation that was entered through netlink, so
each entry is replaced by an equal one beforehand.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Collection
from itertools import cycle

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests
from flip.kernel.rtnetlink import ACK, CREATE, DUMP, Message, Request, attribute, attributes, pack
from flip.kernel.sockets import HostSockets

ATTENTION = 200  # entries between two calls of `attend`
NETFILTER = 12  # NETLINK_NETFILTER
NEW, GET, DELETE = 0x100, 0x101, 0x102  # IPCTNL_MSG_CT_*
EXCLUSIVE, NESTED = 0x200, 0x8000  # NLM_F_EXCL, NLA_F_NESTED
HEADER = 4  # bytes of nfgenmsg, which begins with the address family
# The attributes of an entry (CTA_*), and the bits of its status (IPS_*).
ORIGINAL, REPLY, STATUS, PROTOCOL_INFO, HELPER, SOURCE_NAT, TIMEOUT, MARK = range(1, 9)
ID, MASTER, ZONE, LABELS = 12, 14, 18, 22
TRANSLATED_SOURCE, TRANSLATED_DESTINATION, OFFLOADED = 1 << 4, 1 << 5, 1 << 14
# The attributes of a tuple; those of the destination are higher by one.
ADDRESSES, PORTS, TUPLE_ZONE, SOURCE_PORT = 1, 2, 3, 2
SOURCE_IP = {socket.AF_INET.value: 1, socket.AF_INET6.value: 3}
ECHO_ID = {socket.AF_INET.value: 4, socket.AF_INET6.value: 7}
# The attributes of a translation: its lowest address, and its range of ports.
NAT_IP = {socket.AF_INET.value: 1, socket.AF_INET6.value: 4}
NAT_PORTS, LOWEST_PORT = 3, 1
TCP, TCP_FLAGS, LIBERAL = 1, (4, 5), 0x08  # a new entry cannot know the windows


class _NetfilterSockets(HostSockets):
    def netlink(self, groups: int) -> socket.socket:
        return socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETFILTER)


def keep_masqueraded(ips: Collection[str], attend: Callable[[], None]) -> None:
    """Make the connections that are masqueraded to these addresses outlast their deletion.

    :param attend: called frequently, because a large table takes seconds.
    :raises AddressError: netlink fails, or the kernel refuses an entry.
    """
    packed, due = {pack(ip) for ip in ips}, cycle([True] + [False] * ATTENTION)

    def read(message: Message) -> list[Request] | None:
        if next(due):
            attend()
        return _replacement(packed, message)

    with BlockingRequests(_NetfilterSockets()) as kernel:
        for requests in kernel.listing(Request(GET, DUMP, bytes(HEADER)), read):
            if next(due):
                attend()
            _, added = kernel.carry_out(requests)
            if added.errno not in (0, errno.EEXIST):  # a packet may have been faster
                raise AddressError(f"Cannot replace a conntrack entry: {added}.", added.errno)


def _replacement(ips: Collection[bytes], message: Message) -> list[Request] | None:
    """Return the requests that replace an entry, if netlink can reproduce it."""
    family, entry = message.payload[0], attributes(message.payload[HEADER:])
    status = int.from_bytes(entry[STATUS], "big")
    if status & (TRANSLATED_SOURCE | TRANSLATED_DESTINATION | OFFLOADED) != TRANSLATED_SOURCE:
        return None
    original, reply = attributes(entry[ORIGINAL]), attributes(entry[REPLY])
    ends, ports = attributes(reply[ADDRESSES]), attributes(reply[PORTS])
    source = SOURCE_IP[family]
    if bytes(ends[source + 1]) not in ips or HELPER in entry or MASTER in entry:
        return None
    # Linux expects the reply as it would be without the translation, and applies that itself.
    nat = attribute(NAT_IP[family], bytes(ends[source + 1]))
    ends[source + 1] = attributes(original[ADDRESSES])[source]
    for here, there in ((SOURCE_PORT + 1, SOURCE_PORT), (ECHO_ID[family], ECHO_ID[family])):
        if here in ports:
            nat += attribute(NAT_PORTS | NESTED, attribute(LOWEST_PORT, bytes(ports[here])))
            ports[here] = attributes(original[PORTS])[there]
    untranslated = _nest(ADDRESSES, ends) + _nest(PORTS, ports) + _copy(reply, TUPLE_ZONE)
    key = bytes(message.payload[:HEADER]) + _nest(ORIGINAL, original, ADDRESSES, PORTS)
    key += _copy(entry, ZONE)
    rest = attribute(REPLY | NESTED, untranslated) + attribute(SOURCE_NAT | NESTED, nat)
    rest += _copy(entry, STATUS, TIMEOUT, MARK, LABELS) + _protocol_state(entry)
    return [
        Request(DELETE, ACK, key + _copy(entry, ID)),
        Request(NEW, ACK | CREATE | EXCLUSIVE, key + rest),
    ]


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
