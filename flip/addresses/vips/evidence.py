"""Decides whether a node without quorum can learn from probes that it is a VIP's only owner."""

from __future__ import annotations

from ipaddress import ip_address
from typing import NamedTuple, Self

from flip.addresses.vips.managed import Assignment
from flip.config import System
from flip.kernel.interface import Address, Kernel, can_probe
from flip.kernel.subnets import Network


class LinkEvidence(NamedTuple):
    """What the probes on one interface can show.

    :ivar is_probed: whether it has neighbours that can be probed.
    :ivar subnets: those of the host's own addresses on it.
    """

    is_probed: bool
    subnets: frozenset[Network] = frozenset()

    @classmethod
    def of(cls, kernel: Kernel, interface: str) -> Self:
        """Examine an interface."""
        return cls(can_probe(kernel.links().get(interface)), kernel.subnets_on(interface))

    def permits_restoring(self, system: System, assignment: Assignment) -> bool:
        """Return whether silence on this link allows an expired data point to return (R13).

        The owner of a routed VIP, which is in no subnet here, may be on a different link. Adding
        the address draws no traffic from that owner, but the programs that then run may.
        """
        if not (system.on_acquire or system.keepalived_notify):
            return self.is_probed
        return self.is_probed and all(map(self._is_on_link, assignment.addresses))

    def _is_on_link(self, vip: Address) -> bool:
        ip = ip_address(vip.ip)
        if vip.prefix < ip.max_prefixlen or ip.is_link_local:
            return True
        return any(ip in subnet for subnet in self.subnets)
