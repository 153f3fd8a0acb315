"""The active configuration, with the indexes that the address provider's parts share."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property
from ipaddress import ip_address
from socket import AF_INET, inet_pton

from flip.allocation.topology import TOPOLOGIES
from flip.config import Config, System
from flip.kernel.interface import is_link_local

ConfiguredVip = tuple[System, str, str]  # a system, one of its data points, and a member of that


class AddressView:
    """One configuration; immutable. The indexes that packets need are built at once.

    :param systems: this node's systems whose VIPs flip manages, by name.
    :ivar single_owner: the names of those that are not replicated, and whose clients follow ARP.
    :ivar vips: the IPs of the systems that are not replicated.
    :ivar routed: those of them that a cloud routes. Its network answers for any address.
    :ivar link_local: the `listings` of the link-local IPs among `vips`.
    """

    def __init__(self, config: Config, systems: Mapping[str, System]) -> None:
        self.config = config
        self.systems = systems
        on_lan = {name: system for name, system in systems.items() if not system.cloud}
        self.single_owner = {name for name, system in on_lan.items() if has_single_owner(system)}
        self.vips = {ip for system in systems.values() for ip, _ in data_of(system)}
        self.routed = {
            ip for system in systems.values() if system.cloud for ip, _ in data_of(system)
        }
        any_link_local = any(map(is_link_local, self.vips))
        self.link_local = listings(systems.values(), is_link_local) if any_link_local else {}

    @cached_property
    def listings(self) -> Mapping[str, list[ConfiguredVip]]:
        """Where each of `vips` is configured."""
        return listings(self.systems.values())

    @cached_property
    def cluster_vips(self) -> set[str]:
        """The single-owner IPs of all systems, including those that this node does not manage."""
        others = (
            system for name, system in self.config.systems.items() if name not in self.systems
        )
        ips = {ip for system in others for ip, _ in data_of(system)}
        return self.vips | ips if ips else self.vips

    @cached_property
    def verifiers(self) -> Mapping[str, list[str]]:
        """The peers that can verify the VIPs of each probed system, if it has any."""
        me = self.config.id
        peers_by_system = {}
        for name, system in self.systems.items():
            peers = [id for id in self.config.servers_of(name) if id != me]
            if peers and is_probed(system):
                # Each owner starts with its successor, which spreads the work.
                peers_by_system[name] = sorted(peers, key=lambda id: (id < me, id))
        return peers_by_system


class ViewHolder:
    """Shares the active `AddressView` between a service and its parts, which read it at each use.

    :ivar current: the view of the active configuration.
    :ivar detected: like `current`, but as if the configuration named the detected interfaces.
    """

    def __init__(self, config: Config, systems: Mapping[str, System]) -> None:
        self.set(config, systems)

    def set(self, config: Config, systems: Mapping[str, System]) -> None:
        """Replace the configuration."""
        self.current = self.detected = AddressView(config, systems)

    def set_detected(self, systems: Mapping[str, System]) -> None:
        """Replace the systems of `detected`; its indexes stay if nothing has changed."""
        if systems != self.detected.systems:
            self.detected = AddressView(self.current.config, systems)


def has_single_owner(system: System) -> bool:
    """Return whether each data point of a system has only one owner."""
    return TOPOLOGIES[system.type].single_owner


def is_probed(system: System) -> bool:
    """Return whether peers verify a system's VIPs."""
    return bool(system.addressing and system.addressing.peer_probes) and has_single_owner(system)


def has_virtual_mac(vip: ConfiguredVip) -> bool:
    """Return whether flip adds a VIP to a macvlan instead of the configured interface."""
    system, datum, _member = vip
    return bool(system.points[datum].config.get("virtual_mac"))


def uses_virtual_mac(system: System) -> bool:
    """Return whether any VIP of a system may have a virtual MAC."""
    configs = (system.config, *(point.config for point in system.special.values()))
    return any(config.get("virtual_mac") for config in configs)


def data_of(system: System) -> Iterator[tuple[str, ConfiguredVip]]:
    """Yield each IP of a system, with where it is configured; nothing for a replicated system.

    Parsing is minimal, because there may be a million.
    """
    if not has_single_owner(system):
        return
    for datum in system.data:
        special = system.special.get(datum)
        members = (datum,) if special is None else special.members
        for member in members:
            ip = member.partition("/")[0]
            try:
                if ":" in ip:
                    ip = str(ip_address(ip))
                elif system.provider is None:
                    inet_pton(AF_INET, ip)
            except ValueError, OSError:  # only the provider's data must be addresses
                continue
            yield ip, (system, datum, member)


def listings(
    systems: Iterable[System], wanted: Callable[[str], object] = bool
) -> dict[str, list[ConfiguredVip]]:
    """Return where each `wanted` IP is configured; a link-local one may be on several links.

    :param wanted: selects IPs; the default selects all.
    """
    by_ip: dict[str, list[ConfiguredVip]] = {}
    for system in systems:
        for ip, vip in data_of(system):
            if wanted(ip):
                by_ip.setdefault(ip, []).append(vip)
    return by_ip
