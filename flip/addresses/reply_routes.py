"""Finds the interfaces on which this host would receive requests for a VIP, but could not reply.

A VIP without a prefix length brings no route. It relies on those of the host, which are missing
until DHCP or a router advertisement has configured the interface.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.detection import GRACE
from flip.config import System
from flip.kernel.interface import Address, InterfaceVips, Kernel, is_link_local


class RouteNeed(NamedTuple):
    """The VIPs of one system and IP version that rely on the host's routes through an interface."""

    interface: str
    version: int
    addresses: Sequence[Address]


def route_needs(
    systems: Mapping[str, System], vips: Mapping[str, Iterable[InterfaceVips]]
) -> dict[str, list[RouteNeed]]:
    """Return what each system needs, except on interfaces for which flip itself adds routes."""
    provided = {place for system in systems.values() for place in _configured_routes(system)}
    needs: dict[str, list[RouteNeed]] = {name: [] for name in systems}
    for name, system in systems.items():
        unwatched = system.config.get("unwatched_links", ())
        for group in vips[name]:
            for version in sorted(group.versions):
                addresses = [vip for vip in group.of(version) if not is_link_local(vip.ip)]
                if any(map(_has_subnet, addresses)):
                    provided.add((group.interface, version))
                elif addresses and group.interface not in unwatched:
                    needs[name].append(RouteNeed(group.interface, version, addresses))
    return {
        name: [need for need in listed if (need.interface, need.version) not in provided]
        for name, listed in needs.items()
    }


def is_unmet(kernel: Kernel, need: RouteNeed) -> bool:
    """Return whether an interface with neighbours is up, but no route leads to them."""
    link = kernel.links().get(need.interface)
    if link is None or not link.up or not link.announces or link.port:
        return False
    if kernel.has_route(need.interface, need.version):
        return False
    # A second interface in the VIPs' subnet carries the replies just as well.
    subnets = {
        ip_network((address.ip, address.prefix), strict=False)
        for address in kernel.addresses()
        if address.interface != need.interface and _has_subnet(address)
    }
    ips = (ip_address(vip.ip) for vip in need.addresses)
    return not all(any(ip in subnet for subnet in subnets) for ip in ips)


class ReplyRoutes:
    """Judges the routes at each poll of the host's settings.

    A node that has the VIPs gets a grace period, so that a DHCP renewal moves nothing.
    """

    def __init__(self, clock: IReactorTime, kernel: Kernel) -> None:
        self._clock = clock
        self._kernel = kernel
        self._missing_since: dict[str, float] = {}  # by system

    def obstacle(self, system: System, needs: Iterable[RouteNeed], *, excluded: bool) -> str | None:
        """Return why this node could not reply for a system's VIPs, or None.

        :param excluded: whether an obstacle excludes the node already.
        """
        now = self._clock.seconds()
        since = self._missing_since.pop(system.name, None)
        for need in needs:
            link = self._kernel.links().get(need.interface)
            # Losing the carrier as well is no recovery, although `fall_after` may tolerate it.
            persists = excluded and since is not None and link is not None and not link.up
            if not (persists or is_unmet(self._kernel, need)):
                continue
            began = now if since is None else since
            self._missing_since[system.name] = began
            overdue = now - began >= max(GRACE, system.fall_after(need.interface))
            if excluded or overdue or self._kernel.addresses().keys().isdisjoint(need.addresses):
                return (
                    f"{need.interface} has no IPv{need.version} route for replies from its VIPs;"
                    " give it an address, or the VIPs a prefix length or 'routes'"
                )
        return None


def _configured_routes(system: System) -> set[tuple[str, int]]:
    """Return the interface and IP version of each of a system's `routes`."""
    entries = system.addressing.routes_and_rules if system.addressing else ()
    return {
        (entry.words["dev"], 6 if ":" in entry.words["to"] else 4)
        for entry in entries
        if entry.words.get("dev")
    }


def _has_subnet(address: Address) -> bool:
    return address.prefix < (32 if address.version == 4 else 128)
