"""Fast paths for many addresses, which `changes` and `batches` in this package try first.

When many IPv4 /32 addresses change in bulk, only the first is planned, and its request is copied
for the rest. A `Renewal` sets the lifetimes of the same addresses again and again, so its messages
are packed once and reused. Whenever an address needs more than that, the caller plans each one.

For anchors, see `table.AnchorIndex`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import batched
from typing import NamedTuple

from flip.base.time_slicer import TimeSlicer
from flip.errors import AddressError
from flip.kernel.addressing.plans import Plan, planner
from flip.kernel.addressing.scope import promotes
from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import KernelWatch
from flip.kernel.interface import AddAddress, Address, RemoveAddress, Renewal
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.rtnetlink import (
    ADDRESS_HEADER,
    ATTRIBUTE,
    DELETE_ADDRESS,
    HEADER,
    Request,
    pack,
    repeated,
)

SEND_WITHIN = 0.1  # seconds allowed between reading the clock and sending the request
AT_ONCE = 100  # addresses packed between checks of the time slice
LIFETIMES = 6  # lifetimes cached per renewal: the time left on grants varies by a second or so
FEWEST = 8  # the smallest number of changes for which a bulk change pays off
_IPV4_SIZE = 4  # bytes
# Offsets of the local and the peer address in an IPv4 address message.
OWN = HEADER.size + ADDRESS_HEADER.size + ATTRIBUTE.size
PEER = OWN + _IPV4_SIZE + ATTRIBUTE.size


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
    interface = changes[0].address.interface
    options = changes[0][1:]  # all fields except the address
    for count, change in enumerate(changes):
        name, ip, prefix = change.address
        if prefix != 32 or name != interface or ":" in ip or change[1:] != options:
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
    addresses = [change.address for change in changes]
    first_plan = planned(changes[0])
    if len(first_plan.requests) != 1 or not table.treats_alike(first_plan.number, addresses):
        return None
    if isinstance(first_plan.change, RemoveAddress) and addresses[0] not in table.addresses:
        return None  # the kernel would reject every deletion
    if isinstance(first_plan.change, AddAddress) and any(
        table.order.is_misplaced(first_plan.number, address.ip, first_plan.scope)
        for address in addresses
    ):
        return None
    messages = _copies(first_plan.requests[0], [address.ip for address in addresses])
    return Bulk(first_plan, addresses, [*map(repeated, first_plan.anchoring), *messages])


def _copies(request: Request, ips: Sequence[str]) -> list[bytes]:
    """Return a copy of an IPv4 address request for each IP, in place of the original address."""
    message = repeated(request)
    own_end = OWN + _IPV4_SIZE
    peer_end = PEER + _IPV4_SIZE
    # Without an anchor, the peer is the address itself, and so must be replaced too.
    if message[OWN:own_end] == message[PEER:peer_end]:
        unchanged_parts = [message[:OWN], message[own_end:PEER], message[peer_end:]]
    else:
        unchanged_parts = [message[:OWN], message[own_end:]]
    return [pack(ip).join(unchanged_parts) for ip in ips]  # the IP fills each gap


@dataclass(slots=True)
class _Packed:
    """A renewal's packed messages, valid while the table has this revision and these addresses.

    :ivar losses: the table's `losses` when all addresses were last confirmed present.
    :ivar promoting: the result of `promotes` for each interface where an anchor was requested, or
        where an IPv4 address has a subnet.
    """

    revision: int
    losses: int
    addresses: list[Address] = field(default_factory=list)
    messages: list[bytes] = field(default_factory=list)
    promoting: dict[str, bool] = field(default_factory=dict)

    def holds(self, table: Table) -> bool:
        """Return whether the messages are still valid: no change calls for a different plan.

        This also updates `losses`, once it has found that all addresses are present.
        """
        # Searching for lost addresses is costly, so do it only once after each loss.
        if self.losses != table.losses and not table.has_all(self.addresses):
            return False
        self.losses = table.losses
        return (
            self.revision == table.revision
            and (not table.not_receiving or table.not_receiving.isdisjoint(self.addresses))
            and all(promotes(name) is before for name, before in self.promoting.items())
        )


class BulkRenewer:
    """Executes a `Renewal` from cached messages if no address needs anything but a new lifetime.

    :param now: returns the time in seconds.
    """

    def __init__(
        self,
        now: Callable[[], float],
        pace: TimeSlicer,
        table: Table,
        watch: KernelWatch,
        exchange: KernelRequests,
    ) -> None:
        self._now = now
        self._pace = pace
        self._table = table
        self._watch = watch
        self._exchange = exchange

    async def renewed(self, renewal: Renewal) -> bool:
        """Try to renew; return False if the caller must plan each address individually."""
        await self._pace.checkpoint()
        _shorten_to_fit(renewal, self._now())
        try:
            self._watch.drain()  # interface indexes may have changed
            packed = await self._cached_or_packed(renewal)
            if packed is None:
                return False
            return await self._send_in_time(packed.messages, _latest(renewal))
        except AddressError:
            return False

    async def _cached_or_packed(self, renewal: Renewal) -> _Packed | None:
        """Return the cached messages for the present lifetime if they hold, or else `_pack`."""
        cached = renewal.packed.get(renewal.valid)
        if isinstance(cached, _Packed) and cached.holds(self._table):
            return cached
        if len(renewal.packed) >= LIFETIMES:
            renewal.packed.clear()
        packed = await self._pack(renewal)
        renewal.packed[renewal.valid] = packed
        return packed

    async def _send_in_time(self, messages: Sequence[bytes], latest: float) -> bool:
        """Send packed messages; return False if any failed or was sent too late.

        :param latest: the deadline for sending, in seconds.
        """
        sent = 0

        def next_batch() -> Sequence[bytes]:
            nonlocal sent
            if self._now() > latest:  # the exchange has had to wait
                return ()
            batch = messages[sent : sent + self._exchange.repetition]
            sent += len(batch)
            return batch

        while sent < len(messages) and self._now() <= latest:
            succeeded = await self._exchange.repeat(next_batch)
            if not succeeded or self._now() > latest + SEND_WITHIN:
                return False
        return sent == len(messages)

    async def _pack(self, renewal: Renewal) -> _Packed | None:
        """Pack a renewal; return None if any address needs more than a new lifetime."""
        table = self._table
        packed = _Packed(table.revision, table.losses)
        planned = planner(table)
        for additions in batched(renewal, AT_ONCE, strict=False):
            await self._pace.checkpoint()
            names = {
                addition.address.interface
                for addition in additions
                if addition.anchor or addition.address.prefix < 32
            }
            packed.promoting |= {name: promotes(name) for name in names - packed.promoting.keys()}
            messages = self._renewing_messages(additions, planned)
            if messages is None:
                return None
            packed.addresses += [addition.address for addition in additions]
            packed.messages += messages
        packed.messages = list(dict.fromkeys(packed.messages))  # renew each anchor only once
        return packed

    def _renewing_messages(
        self, additions: Sequence[AddAddress], planned: Callable[[AddAddress | RemoveAddress], Plan]
    ) -> list[bytes] | None:
        """Return the messages that renew these addresses, or None if any needs more than that."""
        all_alike = alike(additions) == len(additions)
        in_bulk = bulk(additions, self._table, planned) if all_alike else None
        if in_bulk is None:
            plans = [planned(addition) for addition in additions]
            if not all(map(self._only_renews, plans)):
                return None
            return [message for plan in plans for message in _lifetime_messages(plan)]
        if not self._only_renews(in_bulk.plan):
            return None
        if in_bulk.plan.anchoring:  # one anchor serves all of these addresses
            return _lifetime_messages(in_bulk.plan)
        return in_bulk.messages

    def _only_renews(self, plan: Plan) -> bool:
        """Return whether a plan can be repeated: its address is present, and it deletes nothing."""
        removes = any(request.kind == DELETE_ADDRESS for request in plan.requests)
        return not (removes or plan.after) and plan.change.address in self._table.addresses


def _lifetime_messages(plan: Plan) -> list[bytes]:
    """Return the messages that renew an address; if it has an anchor, only that has a lifetime."""
    requests = plan.anchoring if plan.anchoring else plan.requests
    return [repeated(request) for request in requests]


def _shorten_to_fit(renewal: Renewal, now: float) -> None:
    """Cap the lifetime of a renewal that has waited, so that it can still take the fast path."""
    if renewal.valid is not None and renewal.by is not None:
        left = math.floor(renewal.by - now)
        renewal.valid = max(1, min(renewal.valid, left))


def _latest(renewal: Renewal) -> float:
    """Return the latest time at which a renewal can be sent without a look at each address."""
    if renewal.valid is None or renewal.by is None:
        return renewal.restore_by
    return min(renewal.restore_by, renewal.by - renewal.valid)
