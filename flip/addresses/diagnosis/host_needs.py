"""Groups what the VIPs of all systems need from the host, so that a poll asks once per interface.

A setting or a missing route that harms the VIPs of one system also shows when all VIPs of that
interface are judged together. Only then does `flip.addresses.diagnosis.links` judge its systems one
by one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from flip.addresses.diagnosis.reply_routes import RouteNeed, contains_any, is_unmet, route_needs
from flip.config import System
from flip.kernel.interface import Address, InterfaceVips, Kernel, Macvlan
from flip.kernel.subnets import Network


class HostNeeds:
    """The needs of the systems of one configuration; immutable.

    :ivar vips: the VIPs of each system.
    :ivar routes: the routes that each system needs.
    :ivar merged_routes: the same for all systems together, one for each interface and IP version.
    """

    def __init__(
        self, systems: Mapping[str, System], vips: Mapping[str, Iterable[InterfaceVips]]
    ) -> None:
        self.vips = vips
        self.routes = route_needs(systems, vips)
        self.merged_routes = list(_merge_routes(self.routes.values()))
        self._merged_vips = list(_merge_vips(vips.values()))
        self._users: dict[str, set[str]] = {}  # the systems, by interface
        for name, groups in vips.items():
            for group in groups:
                self._users.setdefault(group.interface, set()).add(name)

    def has_vip_in(self, interface: str, subnet: Network) -> bool:
        """Return whether a subnet contains any VIP of an interface."""
        groups = (group for group in self._merged_vips if group.interface == interface)
        vips = (vip for group in groups for vip in group.of(subnet.version))
        return contains_any(subnet, vips)

    def doubtful(self, kernel: Kernel) -> set[str]:
        """Return the systems on the interfaces that have a harmful setting or lack a route."""
        interfaces = {need.interface for need in self.merged_routes if is_unmet(kernel, need)}
        for vips in self._merged_vips:
            if kernel.setting_obstacle(vips) or kernel.setting_warning(vips):
                interfaces.add(vips.interface)
        return {name for interface in interfaces for name in self._users[interface]}


def _merge_routes(by_system: Iterable[Iterable[RouteNeed]]) -> Iterator[RouteNeed]:
    merged: dict[tuple[str, int], list[Address]] = {}
    for needs in by_system:
        for need in needs:
            merged.setdefault((need.interface, need.version), []).extend(need.addresses)
    for (interface, version), addresses in merged.items():
        yield RouteNeed(interface, version, addresses)


def _merge_vips(by_system: Iterable[Iterable[InterfaceVips]]) -> Iterator[InterfaceVips]:
    merged: dict[tuple[str, Macvlan | None], list[Address]] = {}
    for groups in by_system:
        for vips in groups:
            merged.setdefault((vips.interface, vips.macvlan), []).extend(vips.of(4) + vips.of(6))
    for (interface, macvlan), addresses in merged.items():
        yield InterfaceVips(interface, macvlan, addresses)
