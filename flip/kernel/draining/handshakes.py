"""Finds the connections from draining VIPs whose handshake gets no answer.

The answer to the old owner's SYN goes to the new owner, and the old owner's answer to the new
owner's SYN never leaves the host. Rules record each attempt, because its socket may be gone before
the next count, and a translated one has none. In the notation of `nft`, for each IP version::

    chain prerouting    iiftype loopback accept
                        ip saddr @vips tcp flags syn / syn,ack add @opening { FLOW }
                        ip daddr @vips delete @opening { REVERSED FLOW }
    chain postrouting   oiftype loopback accept
                        ip saddr @vips tcp flags syn / syn,ack add @opening { FLOW }
"""

from __future__ import annotations

import socket
import sys
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from flip.kernel.draining.dumps import DumpReader
from flip.kernel.draining.owned_table import Member, OwnedTable
from flip.kernel.draining.ruleset import (
    ACK,
    DESTINATION_PORT,
    SOURCE_PORT,
    SYN,
    VERSIONS,
    carries,
    flow_type,
    has_tcp_flags,
)
from flip.kernel.netlink import nftables, nftables_ip
from flip.kernel.netlink.nftables import equals, load, load_all, lookup, meta
from flip.kernel.netlink.nftables_ip import IpTableChanges
from flip.kernel.netlink.rtnetlink import format_ip, pack
from flip.kernel.sockets import Sock

PATIENCE = 0.1  # seconds after which a SYN counts as unanswered

_LIFETIME = 86_400  # seconds; the kernel tells an element's age only through its expiry
_CAPACITY = 65_536  # handshakes of one IP version
_LOOPBACK = (772).to_bytes(2, sys.byteorder)  # ARPHRD_LOOPBACK
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}  # equal to NFPROTO_IPV4 and NFPROTO_IPV6


class _Handshake(NamedTuple):
    """A connection from a VIP that has had no answer for `age` seconds."""

    vip: str
    remote_ip: str
    age: float
    element: Member


class HandshakeWatch:
    """Implements `watch_handshakes` and `unanswered_handshakes` of `DrainingKernel`.

    :param opened: opens a NETLINK_NETFILTER socket.
    """

    def __init__(self, opened: Callable[[], Sock]) -> None:
        self._table = OwnedTable(opened, nftables.INET, "handshakes", define_table)
        self._dumps = DumpReader(opened)
        self._watched: dict[str, Member] = {}  # by IP
        self._former: set[str] = set()  # the IPs that have left the table, unlike their handshakes

    def watch(self, ips: Collection[str]) -> None:
        """Replace the watched IPs."""
        watched = {ip: self._watched.get(ip) or _member(ip) for ip in ips}
        returning = self._former.intersection(ips)
        obsolete = []
        if returning:
            obsolete = [found.element for found in self._read() if found.vip in returning]
        self._table.update(set(watched.values()), obsolete)
        self._former = self._former.union(self._watched).difference(ips) if ips else set()
        self._watched = watched

    def unanswered(self) -> Mapping[str, str]:
        """Return one remote IP that has not answered, by watched IP."""
        if not self._watched:
            return {}
        return {
            handshake.vip: handshake.remote_ip
            for handshake in self._read()
            if handshake.vip in self._watched and handshake.age >= PATIENCE
        }

    def close(self) -> None:
        """Stop watching, and close the sockets."""
        self.watch(())
        self._table.close()
        self._dumps.close()

    def _read(self) -> Iterator[_Handshake]:
        for version, family in _FAMILIES.items():
            set_name = f"opening{version}"
            size = VERSIONS[version].address.size
            request = nftables.all_elements(nftables.INET, self._table.name, set_name)
            for batch in self._dumps.read(request, nftables_ip.read_expiring):
                for key, seconds_left in (entry for entries in batch for entry in entries):
                    vip = format_ip(family, key[:size])
                    remote_ip = format_ip(family, key[size + 4 : 2 * size + 4])
                    yield _Handshake(vip, remote_ip, _LIFETIME - seconds_left, (set_name, key))


def _member(ip: str) -> Member:
    return "vips6" if ":" in ip else "vips4", pack(ip)


def define_table(table: IpTableChanges) -> None:
    """Add the sets, chains and rules to a new table."""
    # At these priorities, a packet has the addresses that it has on the wire.
    table.add_ip_chain("prerouting", nftables_ip.PREROUTING, nftables_ip.BEFORE_NAT)
    table.add_ip_chain("postrouting", nftables_ip.POSTROUTING, nftables_ip.AFTER_NAT)
    accept = nftables.verdict(nftables.ACCEPT)
    table.add_rule("prerouting", meta(nftables.INPUT_HARDWARE) + equals(_LOOPBACK) + accept)
    table.add_rule("postrouting", meta(nftables_ip.OUTPUT_HARDWARE) + equals(_LOOPBACK) + accept)
    for version, family in _FAMILIES.items():
        ip = VERSIONS[version]
        vips = f"vips{version}"
        opening = f"opening{version}"
        table.add_set(vips, ip.address)
        flags = nftables.DYNAMIC | nftables.EXPIRING
        table.add_set(opening, flow_type(ip.address), flags, seconds=_LIFETIME, capacity=_CAPACITY)
        is_ip = meta(nftables_ip.FAMILY) + equals(bytes([family]))
        opens = is_ip + load(ip.source) + lookup(vips) + has_tcp_flags(SYN, among=SYN | ACK)
        flow = load_all(ip.source, SOURCE_PORT, ip.destination, DESTINATION_PORT)
        for chain in ("prerouting", "postrouting"):
            table.add_rule(chain, opens + flow + nftables.insert(opening))
        answers = is_ip + load(ip.destination) + lookup(vips) + carries(socket.IPPROTO_TCP)
        reversed_flow = load_all(ip.destination, DESTINATION_PORT, ip.source, SOURCE_PORT)
        table.add_rule("prerouting", answers + reversed_flow + nftables_ip.remove(opening))
