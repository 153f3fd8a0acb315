"""Keeps a VIP the source address of an interface that has no other, such as a gateway's uplink.

Say that eth1 has only the VIP 203.0.113.5, and eth0 has 10.0.0.1. While no daemon has the VIP on
eth1, Linux would send through eth1 from 10.0.0.1, and get no replies.

- For IPv4, Linux falls back on the host's first global address. The VIP therefore gets a copy on
  `lo`, which is listed first. Only one address can be first, so only one VIP gets a copy. It
  expires unless it is renewed, because `lo` does not vanish with this process.
- For IPv6, Linux picks the best address that is not deprecated. `hold` therefore does not deprecate
  the VIP's copy on the cutover's interface.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable
from contextlib import ExitStack
from ipaddress import ip_address

from flip.errors import CutoverFailed
from flip.kernel.addressing.sources import CUTOVER_LABEL, leads_nowhere
from flip.kernel.addressing.table import Table
from flip.kernel.blocking import BlockingRequests
from flip.kernel.interface import Address, is_macvlan
from flip.kernel.netlink.rtnetlink import delete_address, new_address
from flip.kernel.subnets import VRRP_MACS

LIFETIME = 10  # seconds, of the copy on `lo`
RENEWAL = 1.0  # seconds between its renewals
LOOPBACK = 1  # its interface index


def only_sources(table: Table, addresses: Collection[Address]) -> list[Address]:
    """Return the VIPs on links without another global address of the same version, in order."""

    def place(address: Address) -> tuple[int, int]:
        """Return the index of the real link of an address, and its IP version."""
        link = table.links[address.interface]
        # Such a macvlan, flip's by its name or keepalived's by its MAC, counts as its parent.
        has_virtual_mac = is_macvlan(link.name) or link.mac.startswith(VRRP_MACS)
        number = link.lower if has_virtual_mac and link.lower else link.number
        return number, address.version

    vips = set(addresses)
    links = table.links
    # Leave out the interfaces that only hold addresses, such as `lo` and dummies.
    usable = [
        address
        for address in table.addresses
        if _is_global(address.ip) and not leads_nowhere(links[address.interface])
    ]
    # The links and IP versions that have a usable address besides the VIPs.
    supplied = {place(address) for address in usable if address not in vips}
    return [address for address in usable if address in vips and place(address) not in supplied]


def yielding(table: Table, addresses: Collection[Address]) -> list[str]:
    """Return the VIPs that are sources under keepalived, but not under flip.

    flip leaves an address of the host on `lo` or a dummy as the source on every link without an
    address, instead of a /32 VIP. keepalived does not, and neither does the hold. This is unrelated
    to the yielding of R12. It changes `table`, by telling it which IPs are VIPs.
    """
    sources = table.order.sources
    sources.expect({address.ip for address in addresses})
    return [
        address.ip
        for address in only_sources(table, addresses)
        if address.version == 4  # keepalived deprecates a /128 too
        and address.prefix == 32  # a VIP with a subnet stays the source
        and not table.addresses[address].marked  # flip has not added it itself
        and sources.has_shared(table.links[address.interface], address.version)
    ]


class LoopbackCopy:
    """The copy on `lo` of the first IPv4 address among `sources`, until `cleanup` is closed."""

    def __init__(
        self, kernel: BlockingRequests, table: Table, sources: Iterable[Address], cleanup: ExitStack
    ) -> None:
        self._kernel = kernel
        self._due = 0.0  # the time of the next renewal; 0 until the copy is added
        copies = (Address("lo", source.ip, 32) for source in sources if source.version == 4)
        copy = next(copies, None)
        if copy and copy in table.addresses and table.addresses[copy].label != CUTOVER_LABEL:
            copy = None  # the host's own, as on an LVS real server
        self._copy = copy
        if self._copy is not None:
            cleanup.callback(kernel.execute, [delete_address(self._copy, LOOPBACK)])

    def renew(self) -> None:
        """Add the copy, or extend its lifetime if that is due.

        :raises CutoverFailed: the kernel refuses it at first.
        """
        if self._copy is not None and time.monotonic() >= self._due:
            request = new_address(self._copy, LOOPBACK, LIFETIME, CUTOVER_LABEL, marked=False)
            (result,) = self._kernel.execute([request])
            is_first = not self._due
            if result.errno and is_first:
                raise CutoverFailed(f"Cannot add {self._copy}: {result}.")
            self._due = time.monotonic() + RENEWAL


def _is_global(ip: str) -> bool:
    return not (ip_address(ip).is_loopback or ip_address(ip).is_link_local)
