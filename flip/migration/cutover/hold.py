"""Keeps this host's VIPs working while no daemon has them.

Linux accepts a packet for any local address on any interface. The VIPs are therefore also added to
a tun device that neither daemon touches, and that vanishes with this process. While an IP stays on
the host, its TCP connections and the routes with it as their source survive, and flip resets no
connection.

`hold` builds these parts in order, and its `cleanup` removes them in reverse:

1. The tun device, with a copy of each VIP.
2. A copy on `lo` of a VIP that must stay the host's source address.
3. A placeholder address on each interface that would lose its last IPv4 address, and with it its
   routes.
4. Copies of the routes that depend on the VIPs.
5. A responder for ARP and neighbour discovery.
6. For virtual MACs, rules that let their frames in while the macvlan is gone.
"""

from __future__ import annotations

import fcntl
import socket
import struct
from collections.abc import Collection, Iterable, Mapping
from contextlib import ExitStack
from typing import NamedTuple

from flip.errors import CutoverFailed
from flip.kernel.addressing.table import Table
from flip.kernel.blocking import BlockingRequests, listed
from flip.kernel.cutover_device import CUTOVER_INTERFACE
from flip.kernel.interface import Address, Link, RemoveAddress
from flip.kernel.netlink.rtnetlink import (
    HOST,
    LINK_HEADER,
    Message,
    Request,
    all_links,
    attributes,
    delete_address,
    new_address,
    one_link,
    pack,
    promote_secondaries,
    read_new_link,
    set_up,
)
from flip.kernel.sockets import HostSockets
from flip.migration.cutover.firewall import bypass, remove_leftover_tables
from flip.migration.cutover.responder import NeighbourResponder
from flip.migration.cutover.routes import add_copies, remove_copies
from flip.migration.cutover.uplinks import LoopbackCopy, only_sources

SET_INTERFACE = 0x400454CA  # TUNSETIFF
TUN = 0x0001  # IFF_TUN
OTHER_NAMESPACE = 37  # IFLA_LINK_NETNSID
# Linux deletes all IPv4 routes through an interface together with its last address. This
# address keeps them alive on an interface that has only VIPs.
PLACEHOLDER = "127.127.255.254"
_INTERFACE_REQUEST = struct.Struct("16sH22x")  # ifreq: name, flags and padding
_ETHERNET_MAC_SIZE = 6


class Hold(NamedTuple):
    """The parts of a hold that need attention while it lasts."""

    responder: NeighbourResponder
    loopback: LoopbackCopy


def hold(addresses: Collection[Address], cleanup: ExitStack) -> Hold | None:
    """Keep addresses, their routes and their virtual MACs working until `cleanup` is closed.

    Without addresses, only create the interface, by which scripts recognize a cutover. One change
    outlasts `cleanup`: `promote_secondaries` stays on for interfaces with a VIP in a subnet.

    :raises CutoverFailed: this host lacks something that is needed.
    :raises AddressError: netlink fails.
    """
    kernel = cleanup.enter_context(BlockingRequests(HostSockets()))
    table = listed()
    sources = only_sources(table, addresses)  # the VIPs on links that have no other address
    _add_to_device(kernel, addresses, set(sources), cleanup)
    remove_copies(kernel)  # routes that an earlier, killed command has left
    remove_leftover_tables()
    if not addresses:
        return None
    loopback = LoopbackCopy(kernel, table, sources, cleanup)
    loopback.renew()
    links = {table.links[address.interface] for address in addresses}
    # A macvlan may vanish with its daemon, so the hold works on its parent.
    lasting = _lasting_links(kernel, table, links)
    # When the first IPv4 address of a subnet is deleted, Linux by default deletes the others too.
    with_subnet = {table.links[vip.interface].number for vip in addresses if vip.prefix < 32}
    for number in with_subnet:
        kernel.execute([promote_secondaries(number)])  # the host's address may be a secondary
    for link in set(lasting.values()):
        _keep_ipv4(kernel, table, link, addresses, cleanup)
    cleanup.callback(remove_copies, kernel)
    add_copies(kernel, addresses, {link.number: lasting[link.name].number for link in links})
    responder = _responder(table, addresses, lasting, cleanup)
    macvlans = [(link, lasting[link.name]) for link in links if lasting[link.name] != link]
    if macvlans:
        bypass(macvlans, cleanup)
    return Hold(responder, loopback)


def _lasting_links(
    kernel: BlockingRequests, table: Table, links: Iterable[Link]
) -> dict[str, Link]:
    """Return, by name, what remains of each link without its daemon: itself, or its parent."""
    parents = dict(kernel.listing(all_links(), _macvlan_parent))
    by_number = {link.number: link for link in table.links.values()}
    return {link.name: by_number[parents.get(link.number, link.number)] for link in links}


def _responder(
    table: Table, addresses: Iterable[Address], lasting: Mapping[str, Link], cleanup: ExitStack
) -> NeighbourResponder:
    """Answer for each address on its `lasting` link, if that is an Ethernet with ARP.

    The replies have the MAC of the address's own interface, so a virtual MAC stays in use.
    """
    macs = {}
    for address in addresses:
        link = lasting[address.interface]
        if link.announces and len(link.mac) == _ETHERNET_MAC_SIZE:
            macs[link.name, pack(address.ip)] = table.links[address.interface].mac
    try:
        return NeighbourResponder(macs, cleanup)
    except OSError as error:
        raise CutoverFailed(f"Cannot listen to ARP and neighbour discovery: {error}.") from error


def announce_present(ips: Collection[str]) -> None:
    """Announce those of these IP addresses that are on this host.

    :raises CutoverFailed: a socket cannot be opened.
    :raises AddressError: netlink fails.
    """
    table = listed()
    if present := [address for address in table.addresses if address.ip in ips]:
        with ExitStack() as cleanup:
            _responder(table, present, table.links, cleanup).announce()


def remove(addresses: Collection[Address]) -> None:
    """Remove the addresses that a daemon has left behind.

    :raises CutoverFailed: the kernel refuses to remove one.
    :raises AddressError: netlink fails.
    """
    with BlockingRequests(HostSockets()) as kernel:
        for address in addresses:
            (link,) = kernel.listing(one_link(address.interface), read_new_link)
            if (result := kernel.change(RemoveAddress(address), link)).errno:
                raise CutoverFailed(f"Cannot remove {address}: {result}.")


def _add_to_device(
    kernel: BlockingRequests,
    addresses: Iterable[Address],
    sources: set[Address],
    cleanup: ExitStack,
) -> None:
    """Create the tun device, and add a copy of each address to it.

    :param sources: the addresses that must stay usable as source addresses; see `uplinks`.
    """
    try:
        device = cleanup.enter_context(open("/dev/net/tun", "rb", buffering=0))  # noqa: SIM115
        fcntl.ioctl(device, SET_INTERFACE, _INTERFACE_REQUEST.pack(CUTOVER_INTERFACE.encode(), TUN))
    except OSError as error:
        raise CutoverFailed(
            f"Cannot create the interface {CUTOVER_INTERFACE} with /dev/net/tun: {error.strerror}."
        ) from error
    number = socket.if_nametoindex(CUTOVER_INTERFACE)
    _change(kernel, set_up(number, up=True), f"bring up {CUTOVER_INTERFACE}")
    is_source = {address.ip: address in sources for address in addresses}  # each IP only once
    for ip, source in is_source.items():
        copy = Address(CUTOVER_INTERFACE, ip, 8 * len(pack(ip)))  # a /32 or /128
        request = new_address(
            copy, number, valid=None, label=None, scope=HOST, marked=False, source=source
        )
        _change(kernel, request, f"add {copy}")


def _keep_ipv4(
    kernel: BlockingRequests,
    table: Table,
    link: Link,
    leaving: Collection[Address],
    cleanup: ExitStack,
) -> None:
    """Add the placeholder to an interface, unless it has an IPv4 address that will stay."""
    placeholder = Address(link.name, PLACEHOLDER, 32)
    here = {
        address
        for address in table.addresses
        if address.interface == link.name and address.version == 4
    }
    # Loopback addresses do not count, because one may be the placeholder of an earlier command.
    staying = [address for address in here.difference(leaving) if not address.ip.startswith("127.")]
    if not staying:
        cleanup.callback(kernel.execute, [delete_address(placeholder, link.number)])
        request = new_address(
            placeholder, link.number, valid=None, label=None, scope=HOST, marked=False
        )
        _change(kernel, request, f"add {placeholder}")


def _change(kernel: BlockingRequests, request: Request, action: str) -> None:
    (result,) = kernel.execute([request])
    if result.errno:
        raise CutoverFailed(f"Cannot {action}: {result}.")


def _macvlan_parent(message: Message) -> tuple[int, int] | None:
    """Return the indexes of a macvlan and its parent, unless that is outside this container."""
    link = read_new_link(message)
    outside = OTHER_NAMESPACE in attributes(message.payload[LINK_HEADER.size :])
    if link is None or link.lower is None or outside:  # only a macvlan has `lower`, its parent
        return None
    return link.number, link.lower
