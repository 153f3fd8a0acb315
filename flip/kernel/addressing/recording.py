"""Turns the kernel's replies to address changes into results, and into entries of the table.

`flip.kernel.addressing.batches` calls this after each batch. The table is updated from the replies,
because the kernel's notifications may come later, and are filtered out for changes in bulk.

A `Plan` has one change, its netlink requests and `number`, the index of its interface. For anchors,
see `table.AnchorIndex`.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Sequence
from functools import partial

from flip.errors import AddressError
from flip.kernel.addressing.plans import Plan
from flip.kernel.addressing.renewing import SEND_WITHIN, Bulk
from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import KernelWatch
from flip.kernel.capabilities import refusal, too_late
from flip.kernel.interface import Address, Assigned, RemoveAddress
from flip.kernel.netlink.rtnetlink import RequestResult

ChangeResults = list[AddressError | None]  # for each change, its error or None


class ResultRecorder:
    """Records in the table what the kernel has done. It has no state of its own.

    `KernelWatch.change` runs an update at once, and again after a dump that is in progress, so that
    the dump's older contents do not undo it.

    :param now: returns the time in seconds.
    """

    def __init__(self, now: Callable[[], float], table: Table, watch: KernelWatch) -> None:
        self._now = now
        self._table = table
        self._watch = watch

    def record_reply(self, plan: Plan, reply: RequestResult) -> AddressError | None:
        """Record a change if it has taken effect; return its error or None.

        A refusal is not an error if the address is already in the requested state.
        """
        address = plan.change.address
        removes = isinstance(plan.change, RemoveAddress)
        if reply.errno == 0 or (removes and self._is_gone(plan, reply)):
            (error,) = self.record_success(plan, [address])
            return error
        if not removes and reply.errno == errno.EEXIST and address in self._table.addresses:
            return None
        return refusal(address, reply)

    def record_success(self, plan: Plan, addresses: Sequence[Address]) -> ChangeResults:
        """Record that the kernel has executed a plan for each of these addresses.

        :returns: None for each address, or ``ETIME`` if its lifetime ends after its deadline.
        """
        change = plan.change
        table = self._table
        if isinstance(change, RemoveAddress):
            self._watch.change(partial(table.remove_all, plan.number, addresses))
            return [None] * len(addresses)
        until = None if change.valid is None else self._now() + change.valid
        label = change.label if change.address.version == 4 else None
        assigned = Assigned(until, label, marked=True)
        self._watch.change(partial(table.assign_all, plan.number, addresses, assigned, plan.anchor))
        if until is not None and change.by is not None and until > change.by + SEND_WITHIN:
            # This process stalled between computing the lifetime and sending the request.
            return [*map(too_late, addresses)]
        return [None] * len(addresses)

    def record_order(self, packed: Bulk) -> None:
        """Record that the additions of a bulk change are now the last on their interface.

        An anchored address is listed with its anchor, so only the anchor has a position.
        """
        plan = packed.plan
        primaries = [plan.anchor] if plan.anchor else [address.ip for address in packed.addresses]
        self._watch.change(partial(self._table.order.add_all, plan.number, primaries, plan.scope))

    def record_possible_anchor(self, packed: Bulk) -> None:
        """Note the anchor of addresses that may have been added; deleting them requires it."""
        plan = packed.plan
        if plan.anchor is not None:
            for address in packed.addresses:
                self._table.anchor_index.note(plan.number, address.ip, (plan.anchor,))

    def _is_gone(self, plan: Plan, reply: RequestResult) -> bool:
        """Return whether an address is absent although its deletion failed.

        The kernel can report many errors for an absent address: no such address, no such interface,
        IPv6 disabled or unsupported, permission denied. For ambiguous errors the table decides.
        """
        if reply.errno in (errno.EADDRNOTAVAIL, errno.ENODEV):
            return True
        self._watch.drain()
        address = plan.change.address
        return self._watch.in_sync and not self._table.has(plan.number, address.ip, address.prefix)
