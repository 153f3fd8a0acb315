"""The mapping between a machine's IP addresses and the data points that they belong to.

The simulated kernel knows only addresses, while the invariants and reports speak of data points. A
`Machine` translates with its `Placement`. If a reconfiguration gives an assigned address to a
different data point, the address counts for the old one until it is removed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from typing import Any

from flip.addresses.vips.detection import vips_of
from flip.addresses.vips.managed import macvlan_of
from flip.base.points import Point
from flip.base.unit_names import instance
from flip.config import Config
from flip.config.build import seen_by
from flip.config.values import System
from flip.kernel.interface import Address
from flip.simulation.lans import CLUSTER
from flip.simulation.stack import Stack

DETECTED = "eth0"  # where every machine finds the VIPs whose config names no interface
# Each host's own addresses. With a prefix length of 0, their subnets contain any VIP.
SUBNETS = (Address(DETECTED, "198.18.0.1", 0), Address(DETECTED, "100::1", 0))


def provided(system: System) -> bool:
    """Return whether flip manages a system's addresses itself rather than through hooks."""
    return system.provider is not None


def has_service(system: System) -> bool:
    """Return whether a system has units, or hooks beside the provider."""
    return bool(system.units) or (provided(system) and system.runs_programs)


def units_of(system: System, datum: str) -> tuple[str, ...]:
    """Return the names of a data point's units; the service of hooks has the data point's name."""
    if system.units:
        return tuple(instance(unit, datum) for unit in system.units)
    return (datum,) if has_service(system) else ()


def addresses_in(config: Config, node: str | None = None) -> Iterator[tuple[Point, Address]]:
    """Yield each managed address with its data point, for all systems or those of `node`.

    An address with a virtual MAC has the name of the parent interface here.
    """
    names = config.systems if node is None else config.servers[node].systems
    systems = config.systems if node is None else seen_by(config, node).systems
    for name in names:
        system = systems[name]
        if provided(system):
            for datum, point in system.points.items():
                for member in point.members:
                    yield (name, datum), _address(member, point.config)


def _address(member: str, config: Mapping[str, Any]) -> Address:
    """Return a member's address; a prefix length in its text overrides that in `config`."""
    interface = ip_interface(member)
    prefix = interface.network.prefixlen
    if "/" not in member:
        prefix = config.get("prefix", prefix)
    return Address(config.get("interface", DETECTED), str(interface.ip), prefix)


def interfaces(config: Config, node: str | None = None) -> list[str]:
    """Return the sorted interfaces of addresses and link checks, of all systems or of `node`."""
    names = config.systems if node is None else config.servers[node].systems
    checks = (check for name in names for check in config.systems[name].checks)
    checked = {check.target for check in checks if check.kind == "link"}
    return sorted(checked | {address.interface for _, address in addresses_in(config, node)})


def watched_links(config: Config) -> dict[str, list[str]]:
    """Return the systems for which a host with several networks must test each interface."""
    watched: dict[str, list[str]] = {}
    for (name, _), address in addresses_in(config, config.id):
        system = config.systems[name]
        is_exempt = (
            not (system.addressing and system.addressing.peer_probes)
            or system.type == "replicate"
            or len(config.servers_of(name)) == 1
            or address.interface in system.config.get("unwatched_links", ())
        )
        if not is_exempt and name not in watched.get(address.interface, ()):
            watched.setdefault(address.interface, []).append(name)
    return {} if watched.keys() == {CLUSTER} else watched


def uplink(config: Config) -> str | None:
    """Return the interface most likely to carry gossip too, or None without managed addresses.

    This is the interface whose addresses share the longest prefix with the servers' addresses.
    """
    longest_prefix: dict[str, int] = {}
    server_ips = {ip_address(server.ip) for server in config.servers.values()}
    for _, address in addresses_in(config):
        ip = ip_address(address.ip)
        bits = max(map(partial(_common_bits, ip), server_ips))
        longest_prefix[address.interface] = max(bits, longest_prefix.get(address.interface, bits))
    return max(sorted(longest_prefix), key=longest_prefix.__getitem__, default=None)


def counterpart(config: Config, node: str, name: str | None) -> str | None:
    """Return the interface on which `node` has the addresses that `config` has on `name`."""
    if seen_by(config, node).systems is config.systems:  # the node overrides nothing
        return name
    points = {point for point, address in addresses_in(config) if address.interface == name}
    return next(
        (address.interface for point, address in addresses_in(config, node) if point in points),
        name,
    )


def _common_bits(first: IPv4Address | IPv6Address, second: IPv4Address | IPv6Address) -> int:
    """Return the length in bits of the common prefix of two addresses."""
    if first.version != second.version:
        return 0
    return first.max_prefixlen - (int(first) ^ int(second)).bit_length()


class Placement:
    """An index between data points and the addresses in a machine's network stack.

    It does not decide which node owns a data point, unlike the reconciler's placement.
    """

    def __init__(self, config: Config, stack: Stack) -> None:
        self._stack = stack
        # Accumulated over all configurations, because an address can outlive its configuration.
        self._points: dict[Address, Point] = {}  # the data point for which an address counts now
        self._places: dict[Point, set[Address]] = {}  # current and former addresses
        # Only the current configuration; `adopt` rebuilds these.
        self._configured: dict[Address, Point] = {}
        self._addresses: dict[Point, list[Address]] = {}
        self._interfaces: dict[str, set[str]] = {}  # by system; the parent in place of a macvlan
        self.adopt(config)

    def adopt(self, config: Config) -> None:
        """Index the addresses of a configuration; an assigned one keeps its data point for now."""
        self._configured = {}
        self._addresses = {}
        self._interfaces = {}
        for point, configured in addresses_in(config):
            system, datum = point
            virtual_mac = config.systems[system].points[datum].config.get("virtual_mac")
            macvlan = macvlan_of(configured.interface, virtual_mac)
            address = configured._replace(interface=macvlan.name) if macvlan else configured
            first_point = self._configured.setdefault(address, point)
            if first_point == point:  # an address that is listed twice counts for the first
                if address not in self._stack:
                    self._points[address] = point
                self._places.setdefault(point, set()).add(address)
                self._addresses.setdefault(point, []).append(address)
                self._interfaces.setdefault(system, set()).add(configured.interface)
        if vips_of(config.systems.values()):  # flip finds their interface by its subnets
            self._stack.configure(*SUBNETS)

    def expect(self, point: Point) -> None:
        """Give a data point the addresses that it is adding, although a change may have moved them.

        A slow service delays the addition until after the change.
        """
        for address in self.addresses_of(point) or list(self._places.get(point, ())):
            if address not in self._stack:
                self._points[address] = point

    def point_of(self, address: Address) -> Point | None:
        """Return the data point that an address belongs to, if any."""
        return self._points.get(address)

    def vacate(self, address: Address) -> Point | None:
        """Give a removed address to the data point that lists it now; return its former one."""
        former = self._points.get(address)
        if address in self._configured:
            self._points[address] = self._configured[address]
        return former

    def addresses_of(self, point: Point) -> list[Address]:
        """Return a data point's addresses; the list is empty if hooks manage the data point."""
        return self._addresses.get(point, [])

    def whole(self, point: Point) -> bool:
        """Return whether all of a data point's addresses are assigned and reachable."""
        return all(map(self._stack.reachable, self.addresses_of(point)))

    def gone(self, point: Point) -> bool:
        """Return whether none of a data point's current or former addresses is assigned."""
        places = self._places.get(point, ())
        return not any(
            address in self._stack and self._points.get(address) == point for address in places
        )

    def connected(self, system: str) -> bool:
        """Return whether all interfaces used by a system's addresses are up."""
        links = self._stack.links
        needed = self._interfaces.get(system, ())
        return all(name in links and links[name].up for name in needed)
