"""Finds the interfaces on which this host would receive requests for a VIP, but could not reply.

A VIP without a prefix length brings no route. It relies on those of the host, which are missing
until DHCP or a router advertisement has configured the interface. That affects placement only in a
subnet where hosts are known to have addresses. Elsewhere, a script may add the route with the VIP,
or replies may be meant to leave through a different interface.

A missing route thus either makes this node ineligible (`exclusion_reason`), or only raises an alarm
(`warning`). `flip.addresses.diagnosis.links` applies both.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from ipaddress import ip_address, ip_network
from socket import AF_INET, AF_INET6, inet_pton
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from flip.addresses.vips.detection import GRACE
from flip.config import System
from flip.kernel.interface import Address, InterfaceVips, Kernel, is_link_local
from flip.kernel.subnets import SEARCHED, Network

SCRIPT_GRACE = 10.0  # seconds in which a script may add the route after an acquisition


class RouteNeed(NamedTuple):
    """The VIPs of one system and IP version that rely on the host's routes through an interface."""

    interface: str
    version: int
    addresses: Sequence[Address]

    def is_in(self, subnet: Network) -> bool:
        """Return whether a subnet contains any of the VIPs."""
        return subnet.version == self.version and contains_any(subnet, self.addresses)


def contains_any(subnet: Network, vips: Iterable[Address]) -> bool:
    """Return whether a subnet contains any of some VIPs, which have its IP version."""
    # `ip_address` is ten times slower, and there may be thousands.
    family = AF_INET if subnet.version == 4 else AF_INET6
    first = subnet.network_address.packed
    last = subnet.broadcast_address.packed
    return any(first <= inet_pton(family, vip.ip) <= last for vip in vips)


def route_needs(
    systems: Mapping[str, System], vips: Mapping[str, Iterable[InterfaceVips]]
) -> dict[str, list[RouteNeed]]:
    """Return what each system needs, except on interfaces for which flip itself adds routes."""
    # The interfaces, with the IP version, that get a route from `routes` or a VIP's prefix length.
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
    if link is None or not link.up:
        return False
    if not link.announces or link.port:  # it has no neighbours, or a bridge or bond has its frames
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

    :param subnets: a live view of the subnets in which hosts have addresses of their own.
    :param owns: returns whether this node has acquired a VIP, even if the kernel lacks it now.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        subnets: Collection[Network],
        owns: Callable[[Address], bool],
    ) -> None:
        self._clock = clock
        self._kernel = kernel
        self._subnets = subnets
        self._owns = owns
        self._missing_since: dict[str, float] = {}  # by system
        self._warning_since: dict[str, float] = {}  # by system

    def waiting(self) -> set[str]:
        """Return the systems that lacked a route when they were last judged."""
        return self._missing_since.keys() | self._warning_since.keys()

    def would_exclude(self, needs: Iterable[RouteNeed]) -> bool:
        """Return whether a system with these needs would have an `exclusion_reason`."""
        return any(is_unmet(self._kernel, need) and self._expects_address(need) for need in needs)

    def exclusion_reason(
        self, system: System, needs: Iterable[RouteNeed], *, excluded: bool
    ) -> str | None:
        """Return why this node could not reply for a system's VIPs, or None.

        A missing route counts at once, unless this node owns the VIPs and is not excluded.
        It then must be missing for `GRACE`, or for as long as a link check lets the interface be
        down (`fall_after`). Each call updates the system's one clock, which runs while any of its
        needs is unmet.

        :param excluded: whether the node is excluded already.
        """
        now = self._clock.seconds()
        since = self._missing_since.pop(system.name, None)  # put back if a need is still unmet
        for need in needs:
            link = self._kernel.links().get(need.interface)
            # Losing the carrier as well is no recovery, although `fall_after` may tolerate it.
            persists = excluded and since is not None and link is not None and not link.up
            unmet = persists or is_unmet(self._kernel, need)
            if not unmet or not self._expects_address(need):
                continue
            began = now if since is None else since
            self._missing_since[system.name] = began
            overdue = now - began >= max(GRACE, system.fall_after(need.interface))
            # A network manager that reconfigures the interface removes the VIPs with the route.
            is_owner = self._holds(need) or any(map(self._owns, need.addresses))
            if excluded or overdue or not is_owner:
                return _describe(need)
        return None

    def warning(self, system: System, needs: Iterable[RouteNeed]) -> str | None:
        """Return a warning if this node keeps its VIPs, but has no way to reply."""
        now = self._clock.seconds()
        since = self._warning_since.pop(system.name, now)  # put back if the problem persists
        for need in filter(self._holds, needs):
            if not is_unmet(self._kernel, need):
                continue
            if not self._expects_address(need) and not self._has_detour(need):
                self._warning_since[system.name] = since
                return _describe(need) if now - since >= SCRIPT_GRACE else None
        return None

    def _expects_address(self, need: RouteNeed) -> bool:
        """Return whether hosts normally have an address of their own in the VIPs' subnet."""
        return any(map(need.is_in, self._subnets))

    def _holds(self, need: RouteNeed) -> bool:
        """Return whether any of the VIPs is on this host."""
        return not self._kernel.addresses().keys().isdisjoint(need.addresses)

    def _has_detour(self, need: RouteNeed) -> bool:
        """Return whether any route, such as the default one, leads to a neighbour of the VIPs."""
        vip = ip_address(need.addresses[0].ip)
        for low_bits in range(1, SEARCHED):  # until one is not this host's own; that one decides
            # Flipping low bits gives a nearby address of the same IP version.
            neighbour = str(type(vip)(int(vip) ^ low_bits))
            if not self._kernel.places(neighbour):
                return self._kernel.outgoing(neighbour) is not None
        return True  # all of them are on this host, so nothing shows that a route is missing


def _describe(need: RouteNeed) -> str:
    return (
        f"{need.interface} has no IPv{need.version} route for replies from its VIPs;"
        " give it an address, or the VIPs a prefix length or 'routes'"
    )


def _configured_routes(system: System) -> set[tuple[str, int]]:
    """Return the interface and IP version of each of a system's `routes`."""
    entries = system.addressing.routes_and_rules if system.addressing else ()
    return {
        (entry.words["dev"], 6 if ":" in entry.words["to"] else 4)
        for entry in entries
        if entry.words.get("dev")
    }


def _has_subnet(address: Address) -> bool:
    """Return whether an address has a prefix length that gives it a route to a subnet."""
    return address.prefix < (32 if address.version == 4 else 128)
