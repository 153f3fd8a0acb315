"""Adds and removes addresses on Linux like the "address" provider, but without lifetimes."""

from __future__ import annotations

import errno
import socket
import time
from collections.abc import Iterator
from contextlib import contextmanager

from flip.base.advice import command
from flip.errors import AddressError
from flip.hooks import request
from flip.hooks.failure import FAILED, REFUSED, HookError
from flip.hooks.handover import handed_over
from flip.hooks.reannounce import announce_again
from flip.kernel.addressing.table import Table
from flip.kernel.arp_ndp.announcement import Gateways, announcement
from flip.kernel.blocking import BlockingRequests
from flip.kernel.capabilities import CAPABILITIES, refusal
from flip.kernel.interface import (
    AddAddress,
    Address,
    AnnouncementKind,
    RemoveAddress,
    is_copy,
    room_for_label,
)
from flip.kernel.netlink.rtnetlink import RUNNING, UP, LinkMessage, one_link, read_new_link
from flip.kernel.sockets import FrameSockets, HostSockets

# Errors for an unknown interface name, depending on its length and the kernel version.
NO_INTERFACE = {errno.ENODEV, errno.EINVAL, errno.ERANGE}
SENT_WITHIN = 1.0  # seconds to wait for room in a full transmit queue


def up(asked: request.Address, interface: str) -> list[str]:
    """Add an address unless it is present, and announce it in either case.

    :returns: warnings, one line each.
    :raises HookError: the address could not be added.
    """
    with _kernel() as kernel:
        link = _usable_link(kernel, interface)
        address = _address_on(asked, link)
        master_kind = link.port  # such as "bridge", if the interface is a port of one
        if master_kind and address.version == 6:
            raise HookError(
                f"{link.name} is a {master_kind} port, where IPv6 addresses do not answer: set"
                f" config.interface to the {master_kind} device"
            )
        # It is not marked as one of the provider's addresses, because `down` removes it.
        result = kernel.change(AddAddress(address, label=_label(address), marked=False), link)
        if result.errno:
            raise refusal(address, result)  # an `AddressError`, which `_kernel` converts
        table = kernel.around(link, address.ip)  # the interface, and every place of this IP
    return _announce_and_repeat(address, table) + _warn_of_copies(address, table)


def down(asked: request.Address, interface: str) -> list[str]:
    """Remove an address if present, but never other prefix lengths or the rest of its subnet.

    :returns: warnings, one line each.
    :raises HookError: the address may still be present.
    """
    with _kernel() as kernel:
        link = _link(kernel, interface)
        if link is None:
            # The address disappeared with its interface.
            return [f"no such interface: {interface}, so {asked.ip} is not on it"]
        address = _address_on(asked, link)
        result = kernel.change(RemoveAddress(address), link)
        table = kernel.around(link, address.ip)
        if address in table.addresses:
            if result.errno:
                raise refusal(address, result)
            raise HookError(f"{address} reappeared after removal: another process is adding it")
    return _warn_of_copies(address, table)


def _label(address: Address) -> str | None:
    """Return the label for a /32: "flip", cut to the room that the interface's name leaves.

    A /32 comes first in the address list. Without its own label, programs that look up "the"
    address of the interface would get the VIP. `flip.kernel.addressing.sources` recognizes a VIP
    by this label.
    """
    if address.prefix != 32:
        return None
    room = room_for_label(address.interface)
    return "flip"[:room] if room else None


@contextmanager
def _kernel() -> Iterator[BlockingRequests]:
    """Open a netlink connection, and convert each `AddressError` into a `HookError`."""
    try:
        with BlockingRequests(HostSockets()) as kernel:
            yield kernel
    except AddressError as error:
        # A conflicting address will still be there on a retry.
        status = REFUSED if error.errno == errno.EEXIST else FAILED
        raise HookError(error.details, status) from None


def _link(kernel: BlockingRequests, interface: str) -> LinkMessage | None:
    """Return an interface by name or alternative name, or None if it does not exist."""
    try:
        return kernel.listing(one_link(interface), read_new_link)[0]
    except AddressError as error:
        if error.errno in NO_INTERFACE:
            return None
        raise


def _usable_link(kernel: BlockingRequests, interface: str) -> LinkMessage:
    """Return an interface after checking that it can serve an address.

    :raises HookError: the interface does not exist, is down or has no carrier.
    """
    link = _link(kernel, interface)
    if link is None:
        available = ", ".join(name for _, name in socket.if_nameindex())
        raise HookError(f"no such interface: {interface} (available: {available})", REFUSED)
    if not link.flags & UP:
        remedy = command("ip", "link", "set", "dev", link.name or interface, "up")
        raise HookError(f"the interface {link.name} is down ({remedy})")
    if not link.flags & RUNNING:
        # The address would be unreachable here, so let another node serve it.
        raise HookError(f"the interface {link.name} has no carrier (cable, switch port, bond)")
    return link


def _address_on(asked: request.Address, link: LinkMessage) -> Address:
    return Address(link.name or "", str(asked.ip), asked.network.prefixlen)


def _warn_of_copies(address: Address, table: Table) -> list[str]:
    """Return a warning if this host also has the IP on a different interface or prefix length."""
    copies = [
        str(place)
        for place in table.places(address.ip)
        if place != address and is_copy(place, address.interface, table.links)
    ]
    if not copies:
        return []
    return [f"{address.ip} is also on this host as {', '.join(copies)}; leaving that in place"]


def _announce_and_repeat(address: Address, table: Table) -> list[str]:
    """Announce an address and return warnings; unannounced, it still serves new neighbours."""
    try:
        if _announce(address, table):
            announce_again(address, announce_if_here)
    except OSError as error:
        remedy = (
            f": needs CAP_NET_RAW: {CAPABILITIES}" if isinstance(error, PermissionError) else ""
        )
        return [
            f"{address} is up but NOT ANNOUNCED, so neighbours may send to the old owner for"
            f" minutes ({error.strerror}{remedy})"
        ]
    return []


def _announce(address: Address, table: Table) -> bool:
    """Announce an address once; return whether its link has neighbours to announce to.

    A daemon without quorum takes the announcement over instead; see `flip.hooks.handover`.

    :raises OSError: CAP_NET_RAW is missing, or the interface is missing or down.
    """
    all_kinds = list(AnnouncementKind)
    frames = list(announcement([address], table.links, all_kinds, Gateways(time.monotonic)))
    if frames and not handed_over(address):
        host = HostSockets()
        sock = host.packets()
        sock.settimeout(SENT_WITHIN)
        # `host.cooked` opens a second socket, for which the kernel builds the link-layer header.
        sockets = FrameSockets(sock, host.cooked)
        try:
            for frame in frames:
                sockets.send(*frame)
        finally:
            sockets.close()
    return bool(frames)


def announce_if_here(address: Address) -> bool:
    """Announce an address again if it is still present; return whether to keep repeating."""
    with _kernel() as kernel:
        link = _link(kernel, address.interface)
        table = None if link is None else kernel.around(link, address.ip)
    return table is not None and address in table.addresses and _announce(address, table)
