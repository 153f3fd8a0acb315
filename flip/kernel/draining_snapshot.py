"""Predicts what the kernel would answer to connection draining, without changing anything."""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Mapping
from contextlib import closing
from typing import Protocol

from twisted.internet.task import Clock

from flip.errors import AddressError
from flip.kernel.blocking import BlockingRequests, listed
from flip.kernel.draining import handshakes
from flip.kernel.draining.arp import ArpPlanner
from flip.kernel.draining.linux import LinuxDraining
from flip.kernel.draining.ruleset import ForwardingChanges
from flip.kernel.interface import Address, Assigned, Link
from flip.kernel.netlink import nftables
from flip.kernel.netlink.nftables_ip import IpTableChanges
from flip.kernel.netlink.rtnetlink import all_addresses, read_new_address
from flip.kernel.sockets import HostSockets


class DrainingSnapshot(Protocol):
    """A snapshot of a host, with the methods of `Kernel` and `DrainingKernel` that a release asks.

    All methods may block.
    """

    def addresses(self) -> Mapping[Address, Assigned]:
        """Return the addresses that are present."""

    def links(self) -> Mapping[str, Link]:
        """Return the interfaces by name."""

    def obstacle(self, interface: str, version: int) -> str | None:
        """Return why connections of an IP version cannot drain on an interface, or None."""

    def hide_copies(self, interface: str) -> None:
        """Only plan the ARP settings for an existing interface.

        :raises AddressError: no settings would do.
        """

    def forwarding_obstacle(self, interface: str, version: int) -> str | None:
        """Return why nftables would refuse the rules for an existing interface, if known."""


class LinuxSnapshot:
    """The `DrainingSnapshot` of this host; only `forwarding_obstacle` has a use for privileges.

    :param vips: the IPs that are not the host's own.
    :raises AddressError: netlink fails.
    """

    def __init__(self, vips: Collection[str]) -> None:
        self._sockets = HostSockets()
        self._table = listed()
        self._table.order.expect(vips)
        with BlockingRequests(self._sockets) as kernel:
            self._ipv4 = kernel.listing(all_addresses(socket.AF_INET), read_new_address)

    def addresses(self) -> Mapping[Address, Assigned]:
        return self._table.addresses

    def links(self) -> Mapping[str, Link]:
        return self._table.links

    def obstacle(self, interface: str, version: int) -> str | None:
        with closing(LinuxDraining(Clock(), self._sockets, self._table, {})) as draining:
            return draining.obstacle(interface, version)

    def hide_copies(self, interface: str) -> None:
        links = self._table.links
        ArpPlanner(links.values(), self._ipv4).settings(links[interface])

    def forwarding_obstacle(self, interface: str, version: int) -> str | None:
        try:
            with closing(self._sockets.netfilter()) as sock:
                changes = ForwardingChanges(nftables.table_name(sock))
                changes.create(self._table.links[interface], version, capacity=1)
                watch = IpTableChanges(nftables.INET, nftables.table_name(sock))
                watch.add_table()
                handshakes.define_table(watch)
                nftables.dry_run(sock, [*changes.requests, *watch.requests])
        except OSError as error:  # the kernel has no netfilter
            return _cannot_forward(nftables.unusable(error))
        except AddressError as error:
            return None if error.errno == errno.EPERM else _cannot_forward(error)
        return None


def _cannot_forward(error: AddressError) -> str:
    return (
        "forwarding them needs Linux 5.12 with the modules nft_fwd_netdev and nft_dup_netdev"
        f" ({error.details.rstrip('.')})"
    )
