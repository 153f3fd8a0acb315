"""Advice on how to open a new node's port in the host's firewall.

The commands for firewalld name ports, and not flip's service definition. firewalld knows a new
definition only after a reload, which would discard the administrator's runtime rules.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import ip_address, ip_network
from typing import NamedTuple

from flip.base.advice import command
from flip.base.subprocesses import run_command
from flip.errors import AddressError, NoExitStatus
lazy from flip.kernel.blocking import BlockingRequests
lazy from flip.kernel.netlink.rtnetlink import all_addresses, read_new_address
lazy from flip.kernel.sockets import HostSockets

QUERY_TIMEOUT = 10.0  # seconds


class _Binding(NamedTuple):
    """An interface or a source whose packets belong to a zone of firewalld."""

    zone: str
    kind: str  # "interfaces" or "sources"
    value: str


def advice(ip: str, port: int, peer_ips: Sequence[str], cutover_port: int | None = None) -> str:
    """Return a paragraph that tells how to let the peers reach a node; empty without peers.

    :param cutover_port: a UDP port that is needed only until `flip cutover` has run.
    """
    if not peer_ips:
        return ""
    bindings = _bindings()
    cutover = "" if cutover_port is None else f", and UDP port {cutover_port} for the cutover"
    if bindings is None:
        return (
            f"If this host has a firewall, open port {port} to the other nodes, for UDP and"
            f" TCP{cutover}."
        )
    lasting = [f"--add-port={port}/udp", f"--add-port={port}/tcp"]
    temporary = [] if cutover_port is None else [f"--add-port={cutover_port}/udp"]
    lines = [f"Open port {port} in firewalld{cutover}:"]
    for zone in sorted(_zones(bindings, ip, peer_ips)):
        zone_option = [f"--zone={zone}"] if zone else []
        lines.append(command("firewall-cmd", *zone_option, *lasting, *temporary))
        lines.append(command("firewall-cmd", "--permanent", *zone_option, *lasting))
    return "\n  ".join(lines)


def _bindings() -> list[_Binding] | None:
    """Return the bindings of firewalld's active zones, or None if firewalld does not answer."""
    try:
        result = run_command(["firewall-cmd", "--get-active-zones"], timeout=QUERY_TIMEOUT)
    except NoExitStatus:
        return None
    return None if result.returncode else list(_parse_bindings(result.stdout))


def _parse_bindings(listing: str) -> Iterator[_Binding]:
    zone = ""
    for line in listing.splitlines():
        if line.startswith(" "):
            kind, _, values = line.strip().partition(":")
            yield from (_Binding(zone, kind, value) for value in values.split())
        else:
            zone = line.partition(" ")[0]  # "(default)" may follow


def _zones(bindings: Sequence[_Binding], ip: str, peer_ips: Sequence[str]) -> set[str]:
    """Return the zones in which the peers' packets arrive; "" stands for the default zone."""
    interfaces = _interfaces_with(ip)
    by_interface = (
        zone for zone, kind, name in bindings if kind == "interfaces" and name in interfaces
    )
    interface_zone = next(by_interface, "")
    return {_source_zone(bindings, peer_ip) or interface_zone for peer_ip in peer_ips}


def _source_zone(bindings: Sequence[_Binding], peer_ip: str) -> str | None:
    """Return the zone that has an address among its sources; IP sets and MACs are not examined."""
    for zone, kind, source in bindings:
        with suppress(ValueError):
            if kind == "sources" and ip_address(peer_ip) in ip_network(source, strict=False):
                return zone
    return None


def _interfaces_with(ip: str) -> set[str]:
    """Return the interfaces that have an address; none if that cannot be determined."""
    try:
        wanted = ip_address(ip)
        with BlockingRequests(HostSockets()) as kernel:
            assigned = kernel.listing(all_addresses(), read_new_address)
        indexes = [address.number for address in assigned if ip_address(address.ip) == wanted]
        return set(map(socket.if_indextoname, indexes))
    except AddressError, OSError, ValueError:
        return set()
