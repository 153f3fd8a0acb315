"""Decides which data points stay without a lifetime, although their system has the default lease.

A `kernel_lease` that the configuration sets covers every VIP. The default one spares:

- An IPv4 VIP on an interface that has no IPv4 address of the host. When its last address expires,
  Linux deletes the host's routes through it.
- A VIP for whose hooks the provider acts, if R13 could not restore it on its link; see
  `flip.addresses.vips.evidence`. The hooks would have kept it through a stall without quorum.

The members of a group share one lifetime, so one such member exempts the whole group.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from flip.addresses.vips.evidence import LinkEvidence
from flip.addresses.vips.managed import Assignment
from flip.base.points import Point
from flip.config import System


class LeaseExemptions:
    """The data points that the default kernel lease does not cover.

    :param has_own_ipv4: returns whether the host has an IPv4 address of its own on an interface.
    :param evidence_on: examines an interface.
    :ivar revision: incremented when a held data point may have become exempt, or ceased to be.
    """

    def __init__(
        self, has_own_ipv4: Callable[[str], bool], evidence_on: Callable[[str], LinkEvidence]
    ) -> None:
        self.revision = 0
        self._has_own_ipv4 = has_own_ipv4
        self._evidence_on = evidence_on
        self._systems: set[str] = set()  # those with the default lease
        self._replacing: dict[str, System] = {}  # those whose hooks would hold without quorum
        # By interface, as of the last `update`.
        self._numbered: dict[str, bool] = {}
        self._evidence: dict[str, LinkEvidence] = {}

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        self._systems = {
            name
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.has_default_lease
        }
        replacing = {
            name: system
            for name, system in systems.items()
            if system.replaces_hooks and system.on_isolation == "hold"
        }
        if replacing != self._replacing:
            self._replacing = replacing
            self.revision += 1

    def update(self) -> None:
        """Examine the interfaces again; call before each batch of lifetimes."""
        numbered = {interface: self._has_own_ipv4(interface) for interface in self._numbered}
        evidence = {interface: self._evidence_on(interface) for interface in self._evidence}
        if (numbered, evidence) != (self._numbered, self._evidence):
            self._numbered = numbered
            self._evidence = evidence
            self.revision += 1

    def covers(self, point: Point, assignment: Assignment) -> bool:
        """Return whether a data point's addresses must have no lifetime."""
        name, _ = point
        if name not in self._systems or assignment.macvlan is not None:
            return False  # a macvlan has none of the host's routes, and `ip_up` makes none
        if name in self._replacing and not self._is_restorable(self._replacing[name], assignment):
            return True
        has_ipv4 = any(address.version == 4 for address in assignment.addresses)
        return has_ipv4 and not self._is_numbered(assignment.interface)

    def _is_restorable(self, system: System, assignment: Assignment) -> bool:
        interface = assignment.interface
        if interface not in self._evidence:
            self._evidence[interface] = self._evidence_on(interface)
        return self._evidence[interface].permits_restoring(system, assignment)

    def _is_numbered(self, interface: str) -> bool:
        if interface not in self._numbered:
            self._numbered[interface] = self._has_own_ipv4(interface)
        return self._numbered[interface]
