"""Decides which data points stay without a lifetime, although their system has the default lease.

A `kernel_lease` that the configuration sets covers every VIP. The default one spares:

- An IPv4 VIP on an interface that has no IPv4 address of the host. When its last address expires,
  Linux deletes the host's routes through it.
- A VIP for whose hooks the provider acts, on a link that cannot be probed. The hooks would have
  kept it through a stall without quorum, and R13 could not restore it.

The members of a group share one lifetime, so one such member exempts the whole group.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from flip.addresses.vips.managed import Assignment
from flip.base.points import Point
from flip.config import System


class _Interface(NamedTuple):
    is_numbered: bool
    is_probed: bool


class LeaseExemptions:
    """The data points that the default kernel lease does not cover.

    :param has_own_ipv4: returns whether the host has an IPv4 address of its own on an interface.
    :param is_probed: returns whether a node without quorum can probe an interface's link.
    :ivar revision: incremented when a held data point may have become exempt, or ceased to be.
    """

    def __init__(
        self, has_own_ipv4: Callable[[str], bool], is_probed: Callable[[str], bool]
    ) -> None:
        self.revision = 0
        self._has_own_ipv4 = has_own_ipv4
        self._is_probed = is_probed
        self._systems: set[str] = set()  # those with the default lease
        self._replacing: set[str] = set()  # those that would lose what their hooks would hold
        self._interfaces: dict[str, _Interface] = {}  # as of the last `update`

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        self._systems = {
            name
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.has_default_lease
        }
        replacing = {
            name
            for name, system in systems.items()
            if system.replaces_hooks and system.on_isolation == "hold"
        }
        if replacing != self._replacing:
            self._replacing = replacing
            self.revision += 1

    def update(self) -> None:
        """Examine the interfaces again; call before each batch of lifetimes."""
        interfaces = {name: self._examine(name) for name in self._interfaces}
        if interfaces != self._interfaces:
            self._interfaces = interfaces
            self.revision += 1

    def covers(self, point: Point, assignment: Assignment) -> bool:
        """Return whether a data point's addresses must have no lifetime."""
        system, _ = point
        if system not in self._systems or assignment.macvlan is not None:
            return False  # a macvlan has none of the host's routes, and `ip_up` makes none
        name = assignment.interface
        if name not in self._interfaces:
            self._interfaces[name] = self._examine(name)
        interface = self._interfaces[name]
        if system in self._replacing and not interface.is_probed:
            return True
        if interface.is_numbered:
            return False
        return any(address.version == 4 for address in assignment.addresses)

    def _examine(self, name: str) -> _Interface:
        return _Interface(self._has_own_ipv4(name), self._is_probed(name))
