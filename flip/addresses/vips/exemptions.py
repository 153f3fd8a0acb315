"""Decides which data points stay without a lifetime, although their system has the default lease.

A `kernel_lease` that the configuration sets covers every VIP. The default one spares:

- An IPv4 VIP on an interface that has no IPv4 address of the host. When its last address expires,
  Linux deletes the host's routes through it.
- An IPv6 VIP with a prefix length, which Linux could then only have as a /128; see
  `flip.kernel.addressing.narrowing`.

The members of a group share one lifetime, so one such member exempts the whole group.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from flip.addresses.vips.managed import Assignment
from flip.base.points import Point
from flip.config import System
from flip.kernel.addressing.narrowing import is_advertisable


class LeaseExemptions:
    """The data points that the default kernel lease does not cover.

    :param has_own_ipv4: returns whether the host has an IPv4 address of its own on an interface.
    :ivar revision: incremented when an interface gains or loses its last own address.
    """

    def __init__(self, has_own_ipv4: Callable[[str], bool]) -> None:
        self.revision = 0
        self._has_own_ipv4 = has_own_ipv4
        self._systems: set[str] = set()  # those with the default lease
        self._numbered: dict[str, bool] = {}  # by interface, as of the last `update`

    def switch(self, systems: Mapping[str, System]) -> None:
        """Apply a new configuration."""
        self._systems = {
            name
            for name, system in systems.items()
            if system.addressing is not None and system.addressing.has_default_lease
        }

    def update(self) -> None:
        """Examine the interfaces again; call before each batch of lifetimes."""
        numbered = {interface: self._has_own_ipv4(interface) for interface in self._numbered}
        if numbered != self._numbered:
            self._numbered = numbered
            self.revision += 1

    def covers(self, point: Point, assignment: Assignment) -> bool:
        """Return whether a data point's addresses must have no lifetime."""
        if point[0] not in self._systems:
            return False
        for address in assignment.addresses:
            if address.version == 6:
                if is_advertisable(address):
                    return True
            elif assignment.macvlan is None and not self._is_numbered(address.interface):
                return True  # a macvlan has none of the host's routes
        return False

    def _is_numbered(self, interface: str) -> bool:
        if interface not in self._numbered:
            self._numbered[interface] = self._has_own_ipv4(interface)
        return self._numbered[interface]
