"""Warns about the host's routes that Linux would delete when a kernel lease expires.

A kernel lease is the valid lifetime of a VIP. When an interface loses its last IPv4 address, Linux
deletes all routes through it. After a release, `flip.kernel.addressing.device_routes` adds them
again, but a lease expires when flip is not running.

A placeholder address cannot keep the routes either: one of scope "host" is listed first and so
takes the firewall's redirects, and a global one becomes the source.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial
from ipaddress import ip_address

from flip.addresses.neighbours.unmanaged import place_of
from flip.addresses.vips.lifetimes import ANCHORS
from flip.addresses.vips.view import data_of, has_virtual_mac
from flip.config import System
from flip.kernel.addressing.device_routes import read_route, routes_through
from flip.kernel.addressing.table import Table
from flip.kernel.blocking import BlockingRequests, listed
from flip.kernel.sockets import HostSockets


def exposed_routes(systems: Collection[System]) -> Iterator[tuple[str, str]]:
    """Yield the name of each system whose lease endangers routes of this host, and a warning.

    :raises AddressError: netlink fails.
    """
    table = listed()
    for name, interface in leased_only(systems, table):
        number = table.links[interface].number
        with BlockingRequests(HostSockets()) as kernel:
            routes = kernel.listing(routes_through(number), partial(read_route, number))
        if routes:
            message = (
                f"{interface} has no IPv4 address except VIPs. If their kernel lease expires, Linux"
                f" deletes the host's routes through {interface}, and this node later serves"
                ' without them. Move the routes to "routes", or give the interface an address'
            )
            yield name, message


def leased_only(systems: Collection[System], table: Table) -> list[tuple[str, str]]:
    """Return each system and interface with a leased IPv4 VIP, but no IPv4 address of the host."""
    vips = set()
    leased = set()
    for system in systems:
        expires = _leases_every_vip(system)
        for ip, vip in data_of(system):
            vips.add(ip)
            is_ipv4 = ":" not in ip
            place = place_of(vip) if expires and is_ipv4 else None
            if place and not has_virtual_mac(vip):  # that one is on a macvlan, not the interface
                leased.add((system.name, place.address.interface))
    unnumbered = _without_host_address(table, vips)
    return sorted((name, interface) for name, interface in leased if interface in unnumbered)


def _leases_every_vip(system: System) -> bool:
    """Return whether even an interface's only address gets a lifetime, unlike by default."""
    addressing = system.addressing
    if addressing is None or addressing.has_default_lease:
        return False
    return system.exclusive or addressing.kernel_lease > 0


def _without_host_address(table: Table, vips: Collection[str]) -> set[str]:
    """Return the interfaces that have no IPv4 address, except VIPs and flip's other addresses."""
    numbered = set()
    for address, assigned in table.addresses.items():
        if address.version != 4:
            continue
        # The kernel marks what flip adds since Linux 5.18. `ANCHORS` is the range of the addresses
        # that carry the lifetime of a `shared_lease`.
        is_flips = address.ip in vips or assigned.marked or ip_address(address.ip) in ANCHORS
        if not is_flips:
            numbered.add(address.interface)
    return table.links.keys() - numbered
