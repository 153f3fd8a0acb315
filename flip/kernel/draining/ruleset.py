"""Pure encoding of a table that forwards segments, for one interface and IP version.

In the notation of `nft`, where FLOW is both addresses and ports::

    chain ingress   ether type ip goto ours        # also with a priority tag, but no VLAN's
    chain ours      ip daddr != @vips accept
                    meta pkttype host goto sort
                    ether daddr @virtual_macs goto sort
    chain sort      ip daddr @full accept
                    tcp flags syn goto remember
                    ip daddr . ether saddr @old_owners accept
                    FLOW != @mine ether daddr set ip daddr map @targets ... fwd
                    icmp type destination-unreachable ether daddr set ... dup
    chain remember  add @mine { FLOW } accept
                    add @full { ip daddr }

Only the elements of `targets` expire. A VIP without one has its new connections remembered, and
nothing forwarded.
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Collection, Iterable
from typing import NamedTuple

from flip.kernel.draining.flows import Flow
from flip.kernel.draining.interface import Forward
from flip.kernel.interface import Link
from flip.kernel.netlink import nftables
from flip.kernel.netlink.nftables import (
    ACCEPT,
    GOTO,
    DataType,
    PacketField,
    element,
    equals,
    insert,
    load,
    load_all,
    lookup,
    mask,
    meta,
    missing_from,
    store,
    verdict,
)
from flip.kernel.netlink.rtnetlink import pack

FULL = "full"  # the set of VIPs with a connection that could not be remembered
SYN = 0x02  # TCP flags
ACK = 0x10

_INGRESS = 0  # NF_NETDEV_INGRESS
_FOR_THIS_HOST = b"\0"  # PACKET_HOST
_ETHERNET = (1).to_bytes(2, sys.byteorder)  # ARPHRD_ETHER
IS_ETHERNET = meta(nftables.INPUT_HARDWARE) + equals(_ETHERNET)
_TAGGED = b"\x81\x00"
_VLAN_ID = b"\x0f\xff"
PADDING = bytes(2)  # fills the last register of a port or MAC address within a key
_SAVED = nftables.FIRST + 4  # the registers behind an IPv6 address

_DESTINATION_MAC = PacketField(nftables.LINK, 0, 6)
SOURCE_MAC = PacketField(nftables.LINK, 6, 6)
_ETHERTYPE = PacketField(nftables.LINK, 12, 2)
_TAG = PacketField(nftables.LINK, 14, 2)
SOURCE_PORT = PacketField(nftables.TRANSPORT, 0, 2)
DESTINATION_PORT = PacketField(nftables.TRANSPORT, 2, 2)
_TCP_FLAGS = PacketField(nftables.TRANSPORT, 13, 1)
_ICMP_TYPE = PacketField(nftables.TRANSPORT, 0, 1)


class _Version(NamedTuple):
    """The differences between IPv4 and IPv6.

    :ivar too_big: the type of the ICMP message that reports a smaller path MTU.
    """

    ethertype: bytes
    address: DataType
    source: PacketField
    destination: PacketField
    icmp: int
    too_big: bytes


VERSIONS = {
    4: _Version(
        b"\x08\x00",
        DataType(nftables.IPV4, 4),
        PacketField(nftables.NETWORK, 12, 4),
        PacketField(nftables.NETWORK, 16, 4),
        socket.IPPROTO_ICMP,
        b"\x03",
    ),
    6: _Version(
        b"\x86\xdd",
        DataType(nftables.IPV6, 16),
        PacketField(nftables.NETWORK, 8, 16),
        PacketField(nftables.NETWORK, 24, 16),
        socket.IPPROTO_ICMPV6,
        b"\x02",
    ),
}


class ForwardingChanges(nftables.TableChanges):
    """Collects the requests about one such table."""

    def __init__(self, name: str) -> None:
        super().__init__(nftables.NETDEV, name)

    def create(self, link: Link, version: int, capacity: int) -> None:
        """Create the table without VIPs, and with room for `capacity` connections."""
        ip = VERSIONS[version]
        self.add_table()
        self._add_sets(ip.address, capacity)
        self.add_base_chain("ingress", _INGRESS, link.name)
        for chain in ("ours", "sort", "remember"):
            self.add_chain(chain)
        # Without these tests in each rule, `nft list` could not name its fields.
        is_ip = meta(nftables.NETWORK_PROTOCOL) + equals(ip.ethertype)
        for chain, expressions in _selecting_rules(ip) + _sorting_rules(ip, link):
            context = IS_ETHERNET if chain == "ingress" else IS_ETHERNET + is_ip
            self.add_rule(chain, context + expressions)

    def watch(self, forwards: Collection[Forward]) -> None:
        """Begin to remember the new connections of VIPs."""
        self.add_elements("vips", (element(pack(forward.ip)) for forward in forwards))
        macs = {forward.virtual_mac for forward in forwards if forward.virtual_mac}
        self.add_elements("virtual_macs", map(element, macs))

    def remember(self, flows: Iterable[Flow]) -> None:
        """Keep existing connections on this host."""
        keys = (
            flow.remote_ip + flow.remote_port + PADDING + pack(flow.ip) + flow.port + PADDING
            for flow in flows
        )
        self.add_elements("mine", map(element, keys))

    def add_targets(self, forwards: Collection[Forward], now: float) -> None:
        """Forward all other connections of watched VIPs."""
        guards = (
            pack(forward.ip) + mac + PADDING for forward in forwards for mac in forward.old_owners
        )
        self.add_elements("old_owners", map(element, guards))
        targets = (
            element(pack(forward.ip), forward.target, forward.until - now) for forward in forwards
        )
        self.add_elements("targets", targets)

    def delete_targets(self, forwards: Collection[Forward]) -> None:
        """Delete targets; adding them first makes that succeed even if they have expired."""
        self.add_elements(
            "targets", (element(pack(forward.ip), forward.target) for forward in forwards)
        )
        self.delete_elements("targets", (pack(forward.ip) for forward in forwards))

    def ignore_vips(self, ips: Iterable[str]) -> None:
        """Neither remember nor forward anything more for these VIPs."""
        self.delete_elements("vips", map(pack, ips))

    def ignore_virtual_macs(self, macs: Iterable[bytes]) -> None:
        """Stop taking the frames to these addresses for this host's."""
        self.delete_elements("virtual_macs", macs)

    def _add_sets(self, ip: DataType, capacity: int) -> None:
        mac = DataType(nftables.MAC, 6)
        self.add_set("vips", ip)
        self.add_set("virtual_macs", mac)
        self.add_set(
            "old_owners", DataType(nftables.concatenation(ip.code, nftables.MAC), ip.size + 8)
        )
        self.add_set("targets", ip, nftables.EXPIRING, values=mac)
        self.add_set("mine", flow_type(ip), nftables.DYNAMIC, capacity=capacity)
        self.add_set(FULL, ip, nftables.DYNAMIC)


def _selecting_rules(ip: _Version) -> list[tuple[str, bytes]]:
    """Return the rules that select the frames for this host's VIPs, each with its chain."""
    ours = verdict(GOTO, "ours")
    sort = verdict(GOTO, "sort")
    has_no_tag = _is(_ETHERTYPE, ip.ethertype)
    is_other_ip = load(ip.destination) + missing_from("vips")
    in_no_vlan = load(_TAG) + mask(_VLAN_ID) + equals(bytes(2))
    has_priority_tag = _is(_ETHERTYPE, _TAGGED) + in_no_vlan
    return [
        ("ingress", has_no_tag + ours),
        ("ingress", has_priority_tag + ours),
        ("ours", is_other_ip + verdict(ACCEPT)),
        ("ours", meta(nftables.PACKET_TYPE) + equals(_FOR_THIS_HOST) + sort),
        ("ours", load(_DESTINATION_MAC) + lookup("virtual_macs") + sort),
    ]


def _sorting_rules(ip: _Version, link: Link) -> list[tuple[str, bytes]]:
    """Return the rules that keep or forward the selected frames, each with its chain."""
    accept = verdict(ACCEPT)
    vip = load(ip.destination)
    is_tcp = carries(socket.IPPROTO_TCP)
    is_syn = has_tcp_flags(SYN, among=SYN)
    flow = is_tcp + load_all(ip.source, SOURCE_PORT, ip.destination, DESTINATION_PORT)
    readdress = vip + nftables.translate("targets") + store(_DESTINATION_MAC)
    readdress += nftables.constant(link.mac) + store(SOURCE_MAC)
    # Either host may need an ICMP error. A macvlan gets it only with its original destination.
    copy = load(_DESTINATION_MAC, _SAVED) + readdress + nftables.duplicate(link.number)
    copy += store(_DESTINATION_MAC, _SAVED)
    return [
        ("sort", vip + lookup(FULL) + accept),
        ("sort", is_syn + verdict(GOTO, "remember")),
        # Forwarding lowers no TTL, so nothing else would end a loop.
        ("sort", load_all(ip.destination, SOURCE_MAC) + lookup("old_owners") + accept),
        ("sort", flow + missing_from("mine") + readdress + nftables.forward(link.number)),
        ("sort", carries(ip.icmp) + _is(_ICMP_TYPE, ip.too_big) + copy),
        ("remember", flow + insert("mine") + accept),
        ("remember", vip + insert(FULL)),
    ]


def _is(field: PacketField, value: bytes) -> bytes:
    return load(field) + equals(value)


def flow_type(ip: DataType) -> DataType:
    """Return the type of a key with the address and port of both ends."""
    code = nftables.concatenation(ip.code, nftables.PORT, ip.code, nftables.PORT)
    return DataType(code, 2 * (ip.size + 4))


def has_tcp_flags(flags: int, among: int) -> bytes:
    """Return the expressions that select TCP segments with exactly these of some flags."""
    selected = load(_TCP_FLAGS) + mask(bytes([among]))
    return carries(socket.IPPROTO_TCP) + selected + equals(bytes([flags]))


def carries(protocol: int) -> bytes:
    """Return the expressions that select the packets of a transport protocol."""
    return meta(nftables.TRANSPORT_PROTOCOL) + equals(bytes([protocol]))
