"""Predicts which addresses the kernel would reject, without changing anything.

A review cannot try them out: creating a macvlan changes the sysctls of its parent.
"""

from __future__ import annotations

from collections.abc import Container, Iterable
from functools import cache, partial

from flip.advice import sysctl_name
from flip.kernel.frames import BROADCAST
from flip.kernel.interface import AddAddress, Address, Macvlan
from flip.kernel.scope import disables_ipv6, supports_ipv6
from flip.kernel.table import Table


def obstacles(puts: Iterable[AddAddress], table: Table, ours: Container[str]) -> dict[Address, str]:
    """Return the reason for each address that could not be added to an interface that exists.

    :param ours: the IPs that flip removes before it adds them with a different prefix length.
    """
    of_interface, found = cache(partial(_of_interface, table)), {}
    for put in puts:
        address, macvlan = put.address, put.macvlan
        reason = of_interface(address.interface, macvlan, address.version)
        there = None if reason or address.ip in ours else table.other_prefix(address)
        if there is not None and not table.addresses[there].marked:
            reason = f"{address} conflicts with {there}"
        if reason:
            found[address] = reason
    return found


def _of_interface(table: Table, name: str, macvlan: Macvlan | None, version: int) -> str | None:
    parent = name if macvlan is None else macvlan.parent
    if parent not in table.links:
        return None
    if macvlan is not None and (reason := _of_macvlan(table, macvlan)):
        return f"{parent} cannot carry a virtual MAC, because {reason}"
    if version == 4:
        return None
    if not supports_ipv6(parent):
        return f"{parent} has no IPv6; the kernel lacks it, or the MTU is below 1280"
    # A macvlan that is absent or has lost IPv6 is re-created with the default settings.
    conf = name if macvlan is None else "default"
    if disables_ipv6(conf) and (name not in table.links or disables_ipv6(name)):
        return f"IPv6 is disabled by the sysctl {sysctl_name(conf, 'disable_ipv6', version=6)}"
    return None


def _of_macvlan(table: Table, macvlan: Macvlan) -> str | None:
    parent, link = table.links[macvlan.parent], table.links.get(macvlan.name)
    if link is not None:
        return None if link.lower is not None else f"the name {link.name} is taken"
    if len(parent.mac) != len(BROADCAST) or not any(parent.mac):
        return "it is not an Ethernet interface"
    if parent.port:
        return f"it is a {parent.port} port"
    return "that is its own MAC address" if parent.mac == macvlan.mac else None
