"""The warnings of ``flip init`` and ``flip check`` about a server outside the subnet of a VIP.

These commands see only this host and the servers' addresses. Running nodes know more; see
`flip.addresses.diagnosis.subnet_mismatch`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from functools import partial
from ipaddress import ip_address, ip_network

from flip.addresses.diagnosis.links import vips_by_interface
from flip.addresses.diagnosis.subnet_mismatch import HostNetwork, mismatch
from flip.addresses.vips.detection import detect, with_interfaces
from flip.addresses.vips.view import data_of
from flip.base.abbreviation import few
from flip.base.alarms import AlarmCode
from flip.base.raised_alarm import with_remedy
from flip.config import Config
from flip.config.locations import ValidationIssue
from flip.errors import AddressError
from flip.kernel.blocking import listed, outgoing
from flip.kernel.interface import Address
from flip.kernel.sockets import HostSockets
from flip.kernel.subnets import subnets_of


def subnet_warnings(config: Config) -> Iterator[ValidationIssue]:
    """Yield a warning for each system with a VIP whose subnet only some of its servers are in."""
    names = [name for name in config.me.systems if config.systems[name].provider]
    if not names:
        return
    try:
        table = listed()
    except AddressError:
        return  # the node reports this error when it starts
    all_vips = {ip for system in config.systems.values() for ip, _ in data_of(system)}
    host = HostNetwork.of(table.addresses, table.links, all_vips)
    subnets = subnets_of(table.addresses, table.links, all_vips, partial(outgoing, HostSockets()))
    for name in names:
        configured = config.systems[name]
        system = with_interfaces(configured, detect(configured, subnets).interfaces)
        vips = list(host.lan_vips(system, vips_by_interface(system)))
        problem = _by_prefix(config, name, vips, host) or _distant_peers(config, name, vips, host)
        if problem:
            message = with_remedy(problem, AlarmCode.SUBNET_MISMATCH.remedy)
            yield ValidationIssue(("cluster", "system", name, "data"), message)


def _by_prefix(
    config: Config, name: str, vips: Collection[Address], host: HostNetwork
) -> str | None:
    """Describe a VIP whose prefix contains the address of a peer, but none of this host."""
    ips = {id: ip_address(config.servers[id].ip) for id in config.servers_of(name)}
    for length in sorted({vip.prefix for vip in vips}):
        assumed = {
            id: [ip_network((ip, length), strict=False)]
            for id, ip in ips.items()
            if length < ip.max_prefixlen
        }
        concerned = [vip for vip in vips if vip.prefix == length]
        if problem := mismatch(config, name, concerned, host, assumed):
            return problem
    return None


def _distant_peers(
    config: Config, name: str, vips: Iterable[Address], host: HostNetwork
) -> str | None:
    """Describe the peers that are behind a router, if a VIP is in the subnet of this server."""
    distant = [id for id in config.servers_of(name) if not host.around(config.servers[id].ip)]
    if not distant:
        return None
    subnets = sorted(host.around(config.me.ip), key=str)
    for vip in vips:
        for subnet in subnets:
            if ip_address(vip.ip) in subnet:
                return (
                    f"{vip.ip} is in the subnet {subnet} of {config.id}, but the 'ip' of"
                    f" {few(distant)} is not; clients may not reach the VIP on a server that has no"
                    " address there"
                )
    return None
