"""The format of conntrack entries, from <linux/netfilter/nfnetlink_conntrack.h>.

An entry has two tuples of addresses and ports, for the original and the reply direction.
"""

from __future__ import annotations

import socket

from flip.kernel.netlink.rtnetlink import DUMP, Request, attribute, attributes

# The message types (IPCTNL_MSG_CT_*).
NEW = 0x100
GET = 0x101
DELETE = 0x102
HEADER = 4  # bytes of nfgenmsg, which begins with the address family
# The attributes of an entry (CTA_*), of which MASTER marks a related connection.
ORIGINAL = 1
REPLY = 2
STATUS = 3
PROTOCOL_INFO = 4
HELPER = 5
SOURCE_NAT = 6
TIMEOUT = 7
MARK = 8
ID = 12
MASTER = 14
ZONE = 18
LABELS = 22
STATUS_MASK = 26
# The bits of its status (IPS_SRC_NAT, IPS_DST_NAT and IPS_OFFLOAD).
TRANSLATED_SOURCE = 1 << 4
TRANSLATED_DESTINATION = 1 << 5
OFFLOADED = 1 << 14
# The attributes of a tuple (CTA_TUPLE_*).
ADDRESSES = 1
PORTS = 2
TUPLE_ZONE = 3
# Within PORTS (CTA_PROTO_*). Here and below, a dictionary has the type for each address family.
PROTOCOL = 1
SOURCE_PORT = 2
DESTINATION_PORT = 3
ECHO_ID = {socket.AF_INET.value: 4, socket.AF_INET6.value: 7}
# Within ADDRESSES (CTA_IP_*).
SOURCE_IP = {socket.AF_INET.value: 1, socket.AF_INET6.value: 3}
DESTINATION_IP = {socket.AF_INET.value: 2, socket.AF_INET6.value: 4}
# The attributes of a translation: its lowest address, and its range of ports.
NAT_IP = {socket.AF_INET.value: 1, socket.AF_INET6.value: 4}
NAT_PORTS = 3
LOWEST_PORT = 1
# The state of TCP within PROTOCOL_INFO, and the flags of its two directions.
TCP = 1
TCP_STATE = 1
TCP_FLAGS = (4, 5)
LIBERAL = 0x08  # accept any window, which a new entry cannot know
CLOSED_STATES = (7, 8)  # TCP_CONNTRACK_TIME_WAIT and TCP_CONNTRACK_CLOSE


def entries_with(status: int) -> Request:
    """Return a request to dump the entries with these status bits; before Linux 5.15, all."""
    bits = status.to_bytes(4, "big")
    return Request(
        GET, DUMP, bytes(HEADER) + attribute(STATUS, bits) + attribute(STATUS_MASK, bits)
    )


def is_closed(entry: dict[int, memoryview]) -> bool:
    """Return whether an entry only remains from a TCP connection; an offloaded one has no state."""
    protocols = attributes(entry[PROTOCOL_INFO]) if PROTOCOL_INFO in entry else {}
    return TCP in protocols and attributes(protocols[TCP])[TCP_STATE][0] in CLOSED_STATES
