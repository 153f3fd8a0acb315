"""The Linux `DrainingKernel`."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from flip.base.advice import sysctl_name
from flip.base.time_slicer import TimeSlicer
from flip.kernel.addressing.scope import sysctl
from flip.kernel.addressing.table import Table
from flip.kernel.draining.arp import ArpChanges, ArpSettings
from flip.kernel.draining.flows import OpenFlows
from flip.kernel.draining.forwarding import ForwardingTables
from flip.kernel.draining.handshakes import HandshakeWatch
from flip.kernel.draining.interface import Forward
from flip.kernel.draining.replies import ReplyDelivery
from flip.kernel.interface import COPY_LABEL, can_probe
from flip.kernel.sockets import Sockets


class LinuxDraining:
    """Implements `flip.kernel.draining.interface.DrainingKernel`, which documents the methods."""

    def __init__(
        self, clock: IReactorTime, sockets: Sockets, table: Table, arp_changes: ArpChanges
    ) -> None:
        self._table = table
        self._arp = ArpSettings(sockets, table.links, arp_changes)
        # With a shared budget, address changes would wait behind a long count.
        self._flows = OpenFlows(sockets, TimeSlicer(clock))
        self._forwarding = ForwardingTables(sockets.netfilter, table, self._flows)
        self._handshakes = HandshakeWatch(sockets.netfilter)
        self._replies = ReplyDelivery(sockets.netfilter)

    def obstacle(self, interface: str, version: int) -> str | None:
        """Return why connections of an IP version cannot drain on an interface, or None."""
        link = self._table.links.get(interface)
        if link is None or not can_probe(link):
            return f"{interface} is missing, or is not an Ethernet interface with ARP"
        if link.vrf or link.port:
            return f"{interface} is in a {link.port or 'VRF'}"
        if not self._table.order.sources.has_own(link, version):
            return f"{interface} has no IPv{version} address of its own to reply through"
        loopback = self._table.links.get("lo")
        if loopback is None or not loopback.enabled:
            return "lo is down"
        if version == 6 and sysctl(6, "lo", "disable_ipv6"):
            return f"IPv6 is disabled by the sysctl {sysctl_name('lo', 'disable_ipv6', version=6)}"
        return None

    def hide_copies(self, interface: str) -> None:
        """Keep IPv4 copies out of ARP on an interface."""
        self._arp.hide(interface)

    def restore_arp(self) -> None:
        """Undo every `hide_copies`, unless a second node on this host relies on it."""
        labels = (
            (address.interface, assigned.label)
            for address, assigned in self._table.addresses.items()
        )
        if ("lo", COPY_LABEL) not in labels:
            self._arp.restore()

    def count_connections(self, ips: Collection[str]) -> Deferred[Mapping[str, int]]:
        """Count the open TCP connections by IP."""
        return Deferred.fromCoroutine(self._flows.count(ips))

    def watch_handshakes(self, ips: Collection[str]) -> None:
        """Record the connections that begin from these IPs."""
        self._handshakes.watch(ips)

    def unanswered_handshakes(self) -> Mapping[str, str]:
        """Return the watched IPs from which a connection could not open."""
        return self._handshakes.unanswered()

    def deliver_replies(self, senders: Collection[tuple[str, bytes]]) -> None:
        """Let this host's clients receive the segments of old owners."""
        self._replies.deliver(senders)

    def start_forwarding(self, forwards: Collection[Forward]) -> None:
        """Start forwarding for some VIPs, or start afresh."""
        self._forwarding.start(forwards)

    def redirect(self, forwards: Collection[Forward]) -> None:
        """Change the target of forwarded VIPs."""
        self._forwarding.redirect(forwards)

    def stop_forwarding(self, ips: Collection[str]) -> None:
        """Stop forwarding for these VIPs."""
        self._forwarding.stop(ips)

    def interrupted(self) -> Mapping[str, str]:
        """Return the VIPs whose forwarding has ended unasked and early."""
        return self._forwarding.interrupted()

    def close(self) -> None:
        """Delete all tables, and close the sockets."""
        self._forwarding.close()
        self._handshakes.close()
        self._replies.close()
        self._flows.close()
