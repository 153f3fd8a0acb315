"""The warnings of ``flip init`` and ``flip check`` about a server address that may not last.

A node cannot start without its address. flip cannot tell whether a lease is reserved, or a cable
direct, so the daemon neither logs these warnings nor raises an alarm.
"""

from __future__ import annotations

from collections.abc import Iterator

from flip.addresses.diagnosis import witness_routes
from flip.cluster.consensus.host import LocalHost
from flip.config import Config
from flip.config.locations import ValidationIssue
from flip.config.lost_address import KEEP_ADDRESS
from flip.errors import AddressError
from flip.kernel import dhcp
from flip.kernel.addressing.table import Table
from flip.kernel.blocking import listed
from flip.kernel.interface import Address
from flip.node.reconfiguration.inspection import detected_systems, interfaces_of


def address_warnings(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each way in which this host can lose the address of its server."""
    if any(system.cloud for system in config.systems.values()):
        return  # a cloud reserves its leases, and has no direct cables
    try:
        table = listed()
    except AddressError:
        return  # the node reports this error when it starts
    where = ("servers", config.id, "ip")
    for address, assigned in table.addresses.items():
        if address.ip != config.me.ip:
            continue
        if assigned.until is not None or _is_lease_without_lifetime(address, table):
            yield ValidationIssue(where, _leased(address))
        if _has_own_link(config, address, table):
            yield ValidationIssue(where, _on_own_link(address))


def _is_lease_without_lifetime(address: Address, table: Table) -> bool:
    link = table.links.get(address.interface)
    return address.version == 4 and link is not None and dhcp.is_leased(link.number, address.ip)


def _leased(address: Address) -> str:
    source = "is a DHCP lease" if address.version == 4 else "comes from DHCP or a router (SLAAC)"
    return (
        f"{address.ip} on {address.interface} {source}. If the host gets a different address, as"
        " after a power cut, this node cannot start. Make a DHCP reservation for it, unless it has"
        " one, or use a static address"
    )


def _on_own_link(address: Address) -> str:
    return (
        f"{address.ip} is on {address.interface}, apart from the VIPs and the witness. If that is a"
        " direct cable, it loses its carrier when the peer is off; the host may then remove the"
        f" address, and this node cannot start. {KEEP_ADDRESS}"
    )


def _has_own_link(config: Config, address: Address, table: Table) -> bool:
    """Return whether a pair talks over a link on which flip knows of no third party."""
    link = table.links.get(address.interface)
    # A tunnel or the loopback interface has no carrier to lose.
    if len(config.servers) != 2 or link is None or not link.announces:
        return False
    if config.bind not in (None, config.me.ip):
        return False  # the start does not need this address
    (peer,) = (server for id, server in config.servers.items() if id != config.id)
    peer_route = witness_routes.host_route(peer.ip)
    if peer_route is None or peer_route.gateway or peer_route.interface != address.interface:
        return False
    shared = _shared_interfaces(config).intersection(table.links)
    return bool(shared) and address.interface not in shared


def _shared_interfaces(config: Config) -> set[str]:
    """Return the interfaces on which this host has VIPs, or reaches a witness."""
    detected = detected_systems(LocalHost(str(config.path)), config)
    interfaces = {name for system, _ in detected.values() for name in interfaces_of(system)}
    if config.witness is None:
        return interfaces
    for witness in config.witness.addresses:
        ip, _, zone = witness.partition("%")
        if zone:
            interfaces.add(zone)
        elif route := witness_routes.host_route(ip):
            interfaces.add(route.interface)
    return interfaces
