"""Pure encoding of the netlink requests that create, configure and delete a macvlan.

Nothing here needs /proc/sys, which is read-only in flip's systemd sandbox. Netlink cannot change
the IPv6 sysctls, so two traffic control filters take their place.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Mapping

from flip.base.socket_filters import EQUAL, GIVE, LOAD_BYTE, Program, assembled
from flip.kernel.arp_ndp.frames import ETHERTYPE_IPV6, ICMPV6
from flip.kernel.fib.routing import MAIN
from flip.kernel.interface import Macvlan
from flip.kernel.netlink.route_messages import (
    INTERFACE,
    KERNEL,
    METRIC,
    NEW_ROUTE,
    TABLE,
    UNICAST,
    route_payload,
)
from flip.kernel.netlink.rtnetlink import (
    ACK,
    CONFIGURATION,
    CREATE,
    DELETE_LINK,
    EXCLUSIVE,
    HARDWARE_ADDRESS,
    KIND,
    KIND_DATA,
    LAST_RESORT,
    LINK_INFO,
    LOWER,
    MASTER,
    MODE,
    MTU,
    NAME,
    NEW_LINK,
    NUMBER,
    PER_FAMILY,
    Request,
    attribute,
    link_header,
    pack,
    set_link,
)

PRIVATE = 1  # MACVLAN_MODE_PRIVATE
ADDRESS_GENERATION = 8  # IFLA_INET6_ADDR_GEN_MODE
NO_GENERATION = 1  # IN6_ADDR_GEN_MODE_NONE
IPV4_SETTINGS = {  # IPV4_DEVCONF_*
    "forwarding": 1,
    "rp_filter": 8,
    "accept_source_route": 9,
    "arp_filter": 13,
    "medium_id": 14,
    "disable_xfrm": 15,
    "disable_policy": 16,
    "arp_announce": 18,
    "arp_ignore": 19,
    "promote_secondaries": 20,
    "arp_notify": 22,
    "accept_local": 23,
    "src_valid_mark": 24,
    "route_localnet": 26,
    "drop_unicast_in_l2_multicast": 30,
    "bc_forwarding": 32,
}
SIGNED = struct.Struct("=i")

# Traffic control: <linux/rtnetlink.h>, <linux/pkt_sched.h> and <linux/pkt_cls.h>.
NEW_QDISC = 36
NEW_FILTER = 44
CONTROL_HEADER = struct.Struct("=4xiIII")  # tcmsg: interface, handle, parent, priority and protocol
CLSACT_HANDLE = 0xFFFF0000
CLSACT = 0xFFFFFFF1  # TC_H_CLSACT; the next two are the parents of its filters
INGRESS = 0xFFFFFFF2
EGRESS = 0xFFFFFFF3
CONTROL_KIND = 1  # TCA_KIND
CONTROL_OPTIONS = 2  # TCA_OPTIONS
PROGRAM_LENGTH = 4  # TCA_BPF_OPS_LEN
PROGRAM = 5  # TCA_BPF_OPS
PROGRAM_FLAGS = 8  # TCA_BPF_FLAGS
DIRECT_ACTION = 1  # TCA_BPF_FLAG_ACT_DIRECT: the program's result is one of the next two
PASS = 0xFFFFFFFF  # TC_ACT_UNSPEC, which continues with other filters
DROP = 2  # TC_ACT_SHOT

# Offsets in an Ethernet frame (14 bytes of header) with an IPv6 packet (40 bytes of header).
NEXT_HEADER = 14 + 6
PAYLOAD = 14 + 40
MLD = PAYLOAD + 8  # an MLD message follows a hop-by-hop header with the router alert option
HOP_BY_HOP = 0  # a value of NEXT_HEADER
# ICMPv6 types.
ROUTER_ADVERTISEMENT = 134
MLD_DONE = 132
MLD_REPORT = 143
TO_INCLUDE = 3  # CHANGE_TO_INCLUDE_MODE, the type of record with which a report leaves a group

# Two classic BPF programs. An instruction has an opcode, the number of instructions to skip if its
# comparison is true, the number to skip if it is false, and an operand. `GIVE` ends the program.
#
# A router advertisement would give the macvlan an address and routes, and the host's own traffic
# would then leave from the virtual MAC.
NO_ROUTER_ADVERTISEMENTS: Program = (
    (LOAD_BYTE, 0, 0, NEXT_HEADER),
    (EQUAL, 0, 3, ICMPV6),
    (LOAD_BYTE, 0, 0, PAYLOAD),
    (EQUAL, 0, 1, ROUTER_ADVERTISEMENT),
    (GIVE, 0, 0, DROP),
    (GIVE, 0, 0, PASS),
)
# When an IPv6 address of a dead daemon expires, the kernel leaves its multicast group (RFC 3810).
# Switches would learn from that message that the virtual MAC is back on this host.
NO_LEAVE_MESSAGES: Program = (
    (LOAD_BYTE, 0, 0, NEXT_HEADER),
    (EQUAL, 0, 6, HOP_BY_HOP),
    (LOAD_BYTE, 0, 0, MLD),
    (EQUAL, 3, 0, MLD_DONE),
    (EQUAL, 0, 3, MLD_REPORT),
    (LOAD_BYTE, 0, 0, MLD + 8),  # the type of the first record
    (EQUAL, 0, 1, TO_INCLUDE),
    (GIVE, 0, 0, DROP),
    (GIVE, 0, 0, PASS),
)


def create(macvlan: Macvlan, parent: int) -> Request:
    """Return a request that creates a macvlan, which is down, on the interface with this index."""
    mode = attribute(KIND_DATA, attribute(MODE, NUMBER.pack(PRIVATE)))
    payload = (
        link_header(0)
        + _name(macvlan.name)
        + attribute(LOWER, NUMBER.pack(parent))
        + attribute(HARDWARE_ADDRESS, macvlan.mac)
        + attribute(LINK_INFO, attribute(KIND, b"macvlan\0") + mode)
    )
    return Request(NEW_LINK, ACK | CREATE | EXCLUSIVE, payload)


def delete(number: int) -> Request:
    """Return a request that deletes an interface."""
    return Request(DELETE_LINK, ACK, link_header(number))


def rename(number: int, name: str) -> Request:
    """Return a request that renames an interface; before Linux 6.2, it must be down."""
    return set_link(number, _name(name))


def set_mac(number: int, mac: bytes) -> Request:
    """Return a request that changes the hardware address of an interface."""
    return set_link(number, attribute(HARDWARE_ADDRESS, mac))


def set_mtu(number: int, mtu: int) -> Request:
    """Return a request that changes the MTU of an interface."""
    return set_link(number, attribute(MTU, NUMBER.pack(mtu)))


def set_vrf(number: int, vrf: int) -> Request:
    """Return a request that moves an interface into the VRF with this index, or with 0 out."""
    return set_link(number, attribute(MASTER, NUMBER.pack(vrf)))


def route_link_local(number: int, table: int) -> Request:
    """Return a request for the route to fe80::/64, which fails with EEXIST if it is there.

    Linux adds it only with a link-local address. Its metric puts it behind that of a VIP's subnet,
    so that Linux does not mistake the two.
    """
    numbers = {INTERFACE: number, METRIC: LAST_RESORT + 1, TABLE: table or MAIN}
    route = route_payload(pack("fe80::"), 64, numbers, protocol=KERNEL, kind=UNICAST)
    return Request(NEW_ROUTE, ACK | CREATE, route)


def stop_generating(number: int) -> Request:
    """Return a request that keeps Linux from giving an interface a link-local address."""
    mode = attribute(ADDRESS_GENERATION, bytes([NO_GENERATION]))
    return _per_family(number, socket.AF_INET6, mode)


def set_ipv4(number: int, settings: Mapping[str, int]) -> Request:
    """Return a request that changes IPv4 sysctls of an interface, given by name."""
    values = (attribute(IPV4_SETTINGS[name], SIGNED.pack(settings[name])) for name in settings)
    return _per_family(number, socket.AF_INET, attribute(CONFIGURATION, b"".join(values)))


def silence_ipv6(number: int) -> list[Request]:
    """Return the requests that keep an interface without addresses from sending IPv6 packets."""
    qdisc = CONTROL_HEADER.pack(number, CLSACT_HANDLE, CLSACT, 0)
    return [
        stop_generating(number),
        Request(NEW_QDISC, ACK | CREATE, qdisc + attribute(CONTROL_KIND, b"clsact\0")),
        _ipv6_filter(number, INGRESS, NO_ROUTER_ADVERTISEMENTS),
        _ipv6_filter(number, EGRESS, NO_LEAVE_MESSAGES),
    ]


def _ipv6_filter(number: int, direction: int, program: Program) -> Request:
    """Return a request that adds or replaces the filter with handle 1 and priority 1."""
    handle = 1
    priority = 1
    priority_and_protocol = priority << 16 | socket.htons(ETHERTYPE_IPV6)
    header = CONTROL_HEADER.pack(number, handle, direction, priority_and_protocol)
    options = (
        attribute(PROGRAM_LENGTH, struct.pack("=H", len(program)))
        + attribute(PROGRAM, assembled(program))
        + attribute(PROGRAM_FLAGS, NUMBER.pack(DIRECT_ACTION))
    )
    payload = header + attribute(CONTROL_KIND, b"bpf\0") + attribute(CONTROL_OPTIONS, options)
    return Request(NEW_FILTER, ACK | CREATE, payload)


def _per_family(number: int, family: int, settings: bytes) -> Request:
    return set_link(number, attribute(PER_FAMILY, attribute(family, settings)))


def _name(name: str) -> bytes:
    return attribute(NAME, os.fsencode(name) + b"\0")
