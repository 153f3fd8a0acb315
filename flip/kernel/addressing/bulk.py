"""Bulk changes of IPv4 addresses: the first is planned, and its request is copied for the rest."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from flip.kernel.addressing.plans import Plan
from flip.kernel.addressing.table import Table
from flip.kernel.interface import AddAddress, Address, RemoveAddress
from flip.kernel.netlink.rtnetlink import ADDRESS_HEADER, ATTRIBUTE, HEADER, Request, pack, repeated

FEWEST = 8  # the smallest number of changes for which a bulk change pays off
# Offsets of the local and the peer address in an IPv4 address message.
OWN = HEADER.size + ADDRESS_HEADER.size + ATTRIBUTE.size
PEER = OWN + 4 + ATTRIBUTE.size


class Bulk(NamedTuple):
    """The messages of a bulk change, which produce no ACKs and no notifications, only errors.

    :ivar plan: the plan for the first address.
    """

    plan: Plan
    addresses: list[Address]
    messages: list[bytes]


def alike(changes: Sequence[AddAddress | RemoveAddress]) -> int:
    """Return how many leading changes differ only in their IPv4 address.

    Only /32 addresses qualify, because changing an address with a shorter prefix can affect the
    rest of its subnet.
    """
    interface, rest = changes[0].address.interface, changes[0][1:]
    for count, change in enumerate(changes):
        name, ip, prefix = change[0]
        if prefix != 32 or name != interface or ":" in ip or change[1:] != rest:
            return count
    return len(changes)


def bulk(
    changes: Sequence[AddAddress | RemoveAddress],
    table: Table,
    planned: Callable[[AddAddress | RemoveAddress], Plan],
) -> Bulk | None:
    """Pack changes that are `alike`, or return None if any of them needs its own plan.

    :raises AddressError: the first change cannot be planned.
    """
    addresses, first = [change[0] for change in changes], planned(changes[0])
    if len(first.requests) != 1 or not table.treats_alike(first.number, addresses):
        return None
    if isinstance(first.change, RemoveAddress) and addresses[0] not in table.addresses:
        return None  # the kernel would reject every deletion
    if isinstance(first.change, AddAddress) and any(
        table.order.is_misplaced(first.number, address.ip, first.scope) for address in addresses
    ):
        return None
    messages = _copies(first.requests[0], [address[1] for address in addresses])
    return Bulk(first, addresses, [*map(repeated, first.anchoring), *messages])


def _copies(request: Request, ips: Sequence[str]) -> list[bytes]:
    whole = repeated(request)
    around = [whole[:OWN], whole[OWN + 4 :]]
    # without an anchor, the peer is the address itself
    if whole[OWN : OWN + 4] == whole[PEER : PEER + 4]:
        around[1:] = whole[OWN + 4 : PEER], whole[PEER + 4 :]
    return [pack(ip).join(around) for ip in ips]
