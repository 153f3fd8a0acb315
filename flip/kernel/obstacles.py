"""Predicts which addresses the kernel would reject or not answer for, without changing anything.

The review of a configuration change cannot simply try the addresses out: creating a macvlan changes
the sysctls of its parent.
"""

from __future__ import annotations

from collections.abc import Container, Iterable

from flip.kernel.addressing.scope import sysctl
from flip.kernel.addressing.table import Table
from flip.kernel.arp_ndp.frames import BROADCAST
from flip.kernel.host_settings import setting_obstacle
from flip.kernel.interface import AddAddress, Address, InterfaceVips, Macvlan


def obstacles(
    additions: Iterable[AddAddress], table: Table, ours: Container[str]
) -> dict[Address, str]:
    """Return the reason for each address that would not work on an interface that exists.

    :param ours: the IPs that flip removes before it adds them with a different prefix length.
    """
    # By configured interface, macvlan and IP version.
    places: dict[tuple[str, Macvlan | None, int], list[Address]] = {}
    for addition in additions:
        address = addition.address
        macvlan = addition.macvlan
        name = address.interface if macvlan is None else macvlan.parent
        places.setdefault((name, macvlan, address.version), []).append(address)
    reasons: dict[Address, str] = {}
    for (name, macvlan, _), addresses in places.items():
        if common_reason := _interface_obstacle(table, InterfaceVips(name, macvlan, addresses)):
            reasons |= dict.fromkeys(addresses, common_reason)
            continue
        for address in addresses:
            existing = None if address.ip in ours else table.other_prefix(address)
            if existing is not None and not table.addresses[existing].marked:  # not flip's
                reasons[address] = f"{address} conflicts with {existing}"
    return reasons


def _interface_obstacle(table: Table, vips: InterfaceVips) -> str | None:
    """Return why none of these VIPs would work on their interface, or None."""
    link = table.links.get(vips.interface)
    if link is None:
        return None
    if vips.macvlan is not None and (reason := _macvlan_obstacle(table, vips.macvlan)):
        return f"{link.name} cannot carry a virtual MAC, because {reason}"
    return setting_obstacle(sysctl, vips, link, table.addresses)


def _macvlan_obstacle(table: Table, macvlan: Macvlan) -> str | None:
    """Return why a macvlan cannot be created on its parent, or None."""
    parent = table.links[macvlan.parent]
    link = table.links.get(macvlan.name)
    if link is not None:
        is_macvlan = link.lower is not None
        return None if is_macvlan else f"the name {link.name} is taken"
    has_ethernet_mac = len(parent.mac) == len(BROADCAST) and any(parent.mac)  # that of `lo` is 0
    if not has_ethernet_mac:
        return "it is not an Ethernet interface"
    if parent.port:
        return f"it is a {parent.port} port"
    return "that is its own MAC address" if parent.mac == macvlan.mac else None
