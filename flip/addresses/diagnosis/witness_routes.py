"""Finds the witnesses that a node would lose together with its peer.

A witness depends on a peer if its next hop is that peer or a VIP. It answers pings as long as the
peer runs, and falls silent just when the node needs it for a failover.

A route or source address that exists only with a VIP needs no rule in a running node: the standby
lacks it, so its pings fail, or take a route that is judged here. Commands send no pings, so
`witness_warnings` looks for that case too.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import suppress
from ipaddress import ip_address, ip_network

from flip.addresses.vips.view import ConfiguredVip, data_of, listings
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import with_remedy
from flip.config import Config
from flip.config.locations import ValidationIssue
from flip.errors import AddressError
from flip.kernel.interface import Address, RouteLookup, SelectedRoute, is_link_local
lazy from flip.kernel.blocking import listed, selected_route
lazy from flip.kernel.sockets import HostSockets


class WitnessRoutes:
    """Asks for the routes each time, so that no answer is stale."""

    def __init__(self, lookup: RouteLookup) -> None:
        self._lookup = lookup
        self._config: Config | None = None
        self._listings: dict[str, list[ConfiguredVip]] = {}  # by next hop; a cache for `_config`

    def dependent(self, config: Config) -> dict[str, str]:
        """Return a description of each dependent witness, by its address."""
        if config is not self._config:
            self._config = config
            self._listings = {}
        found = {}
        for witness in _witnesses(config):
            ip, _, zone = witness.partition("%")
            if self._is_vip(config, ip, zone):
                found[witness] = f"the witness {witness} is a VIP"
            elif not zone and (hop := self._cluster_hop(config, self._lookup(ip))):
                found[witness] = f"{config.id} reaches the witness {witness} through {hop}"
        return found

    def _cluster_hop(self, config: Config, route: SelectedRoute | None) -> str | None:
        """Describe the gateway of a route if it is a VIP or a peer."""
        if route is None or route.gateway is None or route.gateway == config.me.ip:
            return None
        for id, server in config.servers.items():
            if server.ip == route.gateway:
                return f"its peer {id}"
        if self._is_vip(config, route.gateway, route.interface):
            return f"the VIP {route.gateway}"
        return None

    def _is_vip(self, config: Config, ip: str, interface: str) -> bool:
        """Return whether a neighbour is a VIP; fe80::1 on a different link is a different host."""
        if ip not in self._listings:
            self._listings[ip] = listings(config.systems.values(), ip.__eq__).get(ip, [])
        vips = self._listings[ip]
        if not interface or not is_link_local(ip):
            return bool(vips)
        configs = (system.points[datum].config for system, datum, _member in vips)
        return any(settings.get("interface", interface) == interface for settings in configs)


def host_route(ip: str, interface: str | None = None) -> SelectedRoute | None:
    """Return this host's route to an address; a `RouteLookup` that imports netlink late."""
    return selected_route(HostSockets(), ip, interface)


def witness_warnings(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each witness that this host would not reach alone and without VIPs."""
    if not config.witness_counts:
        return
    vips = listings(config.systems.values())
    dependent = WitnessRoutes(host_route).dependent(config)
    for witness in _witnesses(config):
        if witness in vips:
            continue  # the validation of the file warns about it
        cause = dependent.get(witness)
        if cause is None and (needs_vip_source(witness, vips) or _needs_vip_route(witness, config)):
            cause = f"{config.id} reaches the witness {witness} only while it holds a VIP"
        if cause is not None:
            message = f"{cause}, so that witness is of no use in a failover"
            remedy = AlarmCode.WITNESS_DEPENDENT.remedy
            yield ValidationIssue(("witness", "ping"), with_remedy(message, remedy))


def needs_vip_source(witness: str, vips: Collection[str]) -> bool:
    """Return whether this host pings a witness from a VIP, and has no other address for that."""
    route = None if "%" in witness else host_route(witness)
    if route is None or route.source not in vips:
        return False
    try:
        addresses = listed().addresses
    except AddressError:
        return False  # the node reports this error when it starts
    own = (address for address in addresses if address.ip not in vips)
    return not any(_can_be_source(address, witness, vips) for address in own)


def _can_be_source(address: Address, witness: str, vips: Collection[str]) -> bool:
    """Return whether an address has the witness in its subnet, or a gateway that is no VIP."""
    target = ip_address(witness)
    if address.version != target.version or is_link_local(address.ip):
        return False
    if target in ip_network((address.ip, address.prefix), strict=False):
        return True
    route = host_route(witness, address.interface)
    if route is None or route.gateway is None:
        return False
    # A link-local gateway may only share its address with a VIP of a different link.
    return route.gateway not in vips or is_link_local(route.gateway)


def _needs_vip_route(witness: str, config: Config) -> bool:
    """Return whether this host has no route to a witness, but a VIP would bring one."""
    if "%" in witness or host_route(witness) is not None:
        return False
    target = ip_address(witness)
    for destination in _vip_destinations(config):
        with suppress(ValueError):  # the data of a hook may have anything after a slash
            if target in ip_network(destination, strict=False):
                return True
    return False


def _vip_destinations(config: Config) -> Iterator[str]:
    """Yield the subnets of this node's VIPs, and the destinations of their `routes`."""
    for name in config.me.systems:
        system = config.systems[name]
        yield from (member for _ip, (_system, _datum, member) in data_of(system) if "/" in member)
        entries = system.addressing.routes_and_rules if system.addressing else ()
        yield from (entry.words["to"] for entry in entries if entry.setting == "routes")


def _witnesses(config: Config) -> Collection[str]:
    """Return the addresses of the witness, unless the cluster needs none."""
    return config.witness.addresses if config.witness and config.witness_counts else ()
