"""Recognizes this host in a cloud's lists, and chooses its private addresses for floating IPs."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from flip.cloud.worker.messages import Access
from flip.errors import CloudError
from flip.kernel.blocking import listed

ROLE_FAULT = (
    "the cloud translates it to the host's own address, so a former primary would keep its clients;"
    " use a private VIP, and attach the public address to that"
)


class HostIdentity(NamedTuple):
    """This host's own addresses, without VIPs.

    :ivar ips: those of all interfaces.
    :ivar wanted_ips: those of the VIPs' interface, or else the node's own address.
    :ivar macs: the MAC addresses of all interfaces.
    """

    ips: frozenset[str]
    wanted_ips: frozenset[str]
    macs: frozenset[str]


def host_identity(access: Access) -> HostIdentity:
    """Return the present state of this host."""
    table = listed()
    own = [
        address
        for address in table.addresses
        if address.interface != "lo" and address.ip not in access.vips
    ]
    on_interface = {address.ip for address in own if address.interface == access.interface}
    return HostIdentity(
        ips=frozenset({access.ip, *(address.ip for address in own)}),
        wanted_ips=frozenset(on_interface or {access.ip}),
        macs=frozenset(link.mac.hex(":") for link in table.links.values()),
    )


def own_entry[T](
    host: HostIdentity, entries: Iterable[tuple[T, Collection[str], Collection[str]]], kind: str
) -> T:
    """Return this host's among the cloud's entries, each of which has its IPs and MAC addresses.

    Separate networks often use the same private addresses, so a MAC address counts most.

    :raises CloudError: there is none, or several fit equally well.
    """
    ranked = [
        ((not host.macs.isdisjoint(macs), not host.wanted_ips.isdisjoint(ips)), entry)
        for entry, ips, macs in entries
        if not host.ips.isdisjoint(ips)
    ]
    addresses = ", ".join(sorted(host.wanted_ips))
    if not ranked:
        raise CloudError(
            f"the cloud has no {kind} with this host's address ({addresses}); check that the"
            " credentials are for its project and region",
            is_lasting=True,
        )
    highest = max(rank for rank, _ in ranked)
    best = [entry for rank, entry in ranked if rank == highest]
    if len(best) > 1:
        raise CloudError(
            f"more than one {kind} has this host's address ({addresses}), and its MAC addresses do"
            " not tell them apart",
            is_lasting=True,
        )
    return best[0]


def held_by_strangers(
    holders: Mapping[str, str], hosts: Mapping[str, str], access: Access
) -> dict[str, str]:
    """Return those of the addresses' `holders` that are no node.

    Return none unless the cloud knows all nodes, whose addresses may be in a network of their own.

    :param hosts: the host that has each of the nodes' addresses.
    """
    if not hosts.keys() >= {*access.servers}:
        return {}
    nodes = {hosts[ip] for ip in access.servers}
    return {address: holder for address, holder in holders.items() if holder not in nodes}


def private_addresses(
    floating: Iterable[str], attached: Mapping[str, str | None], host: HostIdentity
) -> dict[str, str]:
    """Return a private address of its own for as many floating IPs as possible.

    One that has any public address is never given to another, which would displace that.

    :param attached: the private addresses of the interface, best first, each with its public one.
    """
    usable = {private: public for private, public in attached.items() if private in host.ips}
    wanted = sorted(floating)
    present = {public: ip for ip, public in usable.items() if public and public in wanted}
    waiting = [address for address in wanted if address not in present]
    free = [private for private, public in usable.items() if public is None and ":" not in private]
    return present | dict(zip(waiting, free, strict=False))


def unconfigured(
    attached: Mapping[str, str | None], host: HostIdentity, vips: Collection[str]
) -> list[str]:
    """Return the free private addresses of an interface that only the cloud knows."""
    free = (private for private, public in attached.items() if public is None)
    return [private for private in free if private not in {*host.ips, *vips} and ":" not in private]


def lacks_private_address(interface: str, unused: Sequence[str]) -> str:
    """Return the fault of a floating IP for which `private_addresses` has found none.

    :param unused: the result of `unconfigured`.
    """
    if unused:
        return f"it needs a private address of its own; add {unused[0]} to this host's network"
    return (
        f"it needs a private address of its own, without a public one; add one to {interface} in"
        " the cloud and on this host"
    )
