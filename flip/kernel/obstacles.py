"""Predicts which addresses the kernel would reject or not answer for, without changing anything.

A review cannot try them out: creating a macvlan changes the sysctls of its parent.
"""

from __future__ import annotations

from collections.abc import Container, Iterable

from flip.kernel.addressing.scope import sysctl
from flip.kernel.addressing.table import Table
from flip.kernel.arp_ndp.frames import BROADCAST
from flip.kernel.host_settings import obstacle
from flip.kernel.interface import AddAddress, Address, InterfaceVips, Macvlan


def obstacles(
    additions: Iterable[AddAddress], table: Table, ours: Container[str]
) -> dict[Address, str]:
    """Return the reason for each address that would not work on an interface that exists.

    :param ours: the IPs that flip removes before it adds them with a different prefix length.
    """
    places: dict[tuple[str, Macvlan | None, int], list[Address]] = {}
    for addition in additions:
        name = addition.address.interface if addition.macvlan is None else addition.macvlan.parent
        places.setdefault((name, addition.macvlan, addition.address.version), []).append(
            addition.address
        )
    found = {}
    for (name, macvlan, _), addresses in places.items():
        common = _of_interface(table, InterfaceVips(name, macvlan, addresses))
        for address in addresses:
            existing = None if common or address.ip in ours else table.other_prefix(address)
            if existing is not None and not table.addresses[existing].marked:
                found[address] = f"{address} conflicts with {existing}"
            elif common:
                found[address] = common
    return found


def _of_interface(table: Table, vips: InterfaceVips) -> str | None:
    link = table.links.get(vips.interface)
    if link is None:
        return None
    if vips.macvlan is not None and (reason := _of_macvlan(table, vips.macvlan)):
        return f"{link.name} cannot carry a virtual MAC, because {reason}"
    return obstacle(sysctl, vips, link, table.addresses)


def _of_macvlan(table: Table, macvlan: Macvlan) -> str | None:
    parent = table.links[macvlan.parent]
    link = table.links.get(macvlan.name)
    if link is not None:
        return None if link.lower is not None else f"the name {link.name} is taken"
    if len(parent.mac) != len(BROADCAST) or not any(parent.mac):
        return "it is not an Ethernet interface"
    if parent.port:
        return f"it is a {parent.port} port"
    return "that is its own MAC address" if parent.mac == macvlan.mac else None
