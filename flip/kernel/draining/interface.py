"""The interface through which connection draining uses the kernel.

The old owner of a VIP keeps a copy of it on the loopback interface, which it adds and removes like
any other address. The new owner forwards the TCP segments of connections that are not its own to
the old owner's MAC address.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple, Protocol

from twisted.internet.defer import Deferred


class Forward(NamedTuple):
    """Where the segments of one VIP's earlier connections go.

    :ivar interface: on which they arrive and leave; for a virtual MAC, the macvlan's parent.
    :ivar virtual_mac: the VIP's, if it has one. Segments may arrive for it or for the interface's.
    :ivar target: the MAC address of the old owner.
    :ivar old_owners: the MAC addresses of all old owners, including `target`. Their frames for this
        VIP are never forwarded, so that none can circle.
    :ivar until: when the kernel stops forwarding by itself, in reactor seconds.
    """

    ip: str
    interface: str
    virtual_mac: bytes | None
    target: bytes
    old_owners: frozenset[bytes]
    until: float


class DrainingKernel(Protocol):
    """Hides copies from neighbours, counts their connections, and forwards segments."""

    def obstacle(self, interface: str, version: int) -> str | None:
        """Return why connections of an IP version cannot drain on an interface, or None."""

    def hide_copies(self, interface: str) -> None:
        """Keep IPv4 copies out of ARP on an interface, even if this process dies; may be repeated.

        :raises AddressError: the kernel refuses.
        """

    def restore_arp(self) -> None:
        """Undo every `hide_copies`; call it only when no copy is left.

        :raises AddressError: the kernel refuses.
        """

    def count_connections(self, ips: Collection[str]) -> Deferred[Mapping[str, int]]:
        """Count the open TCP connections by IP, including those that this host translates (DNAT).

        An IP without any may be missing. Fail with `AddressError` if the numbers are unknown.
        """

    def watch_handshakes(self, ips: Collection[str]) -> None:
        """Record the connections that begin from these IPs, and no longer those from others.

        :raises AddressError: the kernel refuses, and nothing has changed; never without IPs.
        """

    def unanswered_handshakes(self) -> Mapping[str, str]:
        """Return the watched IPs from which a connection could not open, each with its remote IP.

        It may come from this host or from the new owner. Those within this host do not count.

        :raises AddressError: the kernel does not list them.
        """

    def deliver_replies(self, senders: Collection[tuple[str, bytes]]) -> None:
        """Let this host's clients receive segments from a VIP, although the host has it too.

        :param senders: each a VIP and an old owner's MAC address; they replace the previous ones.
        :raises AddressError: as for `watch_handshakes`.
        """

    def start_forwarding(self, forwards: Collection[Forward]) -> None:
        """Start forwarding for some VIPs, or start afresh; other VIPs are not affected.

        The connections that this host has now, and all that begin later, stay here.

        :raises AddressError: the kernel refuses; nothing is forwarded for these VIPs then.
        """

    def redirect(self, forwards: Collection[Forward]) -> None:
        """Change the `target` of forwarded VIPs; the connections that stay here remain the same.

        :raises AddressError: as for `start_forwarding`.
        """

    def stop_forwarding(self, ips: Collection[str]) -> None:
        """Stop forwarding for these VIPs, or for all if the kernel refuses that."""

    def interrupted(self) -> Mapping[str, str]:
        """Return the VIPs whose forwarding has ended unasked and early, each with the reason.

        The kernel ends it when it cannot remember a further connection. A VIP is listed until
        `stop_forwarding` or `start_forwarding` names it.
        """

    def close(self) -> None:
        """Stop all forwarding, watching and delivering, which also end with this process."""
