"""One change of many IPv4 addresses: it is planned for the first, and copied for the others."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from flip.kernel.interface import AddAddress, Address, RemoveAddress
from flip.kernel.plans import Plan
from flip.kernel.rtnetlink import ADDRESS_HEADER, ATTRIBUTE, HEADER, Request, pack, repeated
from flip.kernel.table import Table

FEWEST = 8  # changes from which on it is worth it
# Where a message about an IPv4 address has that, and its peer.
OWN = HEADER.size + ADDRESS_HEADER.size + ATTRIBUTE.size
PEER = OWN + 4 + ATTRIBUTE.size


class Bulk(NamedTuple):
    """What to send; the kernel answers only what it refuses, and tells no news of the rest.

    :ivar plan: of the first.
    """

    plan: Plan
    addresses: list[Address]
    messages: list[bytes]


def alike(changes: Sequence[AddAddress | RemoveAddress]) -> int:
    """How many of these, from the first on, differ in nothing but their IPv4 address.

    One with a shorter prefix is like no other: its change may concern the rest of its subnet.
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
    """Pack changes that are `alike`; None: by what is there, one of them needs a plan of its own.

    :raises AddressError: the first one cannot be made.
    """
    addresses, first = [change[0] for change in changes], planned(changes[0])
    if len(first.requests) != 1 or not table.treats_alike(first.number, addresses):
        return None
    if isinstance(first.change, RemoveAddress) and addresses[0] not in table.addresses:
        return None  # the kernel would refuse each
    if isinstance(first.change, AddAddress) and any(
        table.order.is_misplaced(first.number, address.ip, first.scope) for address in addresses
    ):
        return None
    messages = _copies(first.requests[0], [address[1] for address in addresses])
    return Bulk(first, addresses, [*map(repeated, first.anchoring), *messages])


def _copies(request: Request, ips: Sequence[str]) -> list[bytes]:
    whole = repeated(request)
    around = [whole[:OWN], whole[OWN + 4 :]]
    if whole[OWN : OWN + 4] == whole[PEER : PEER + 4]:  # without an anchor it is its own peer
        around[1:] = whole[OWN + 4 : PEER], whole[PEER + 4 :]
    return [pack(ip).join(around) for ip in ips]
