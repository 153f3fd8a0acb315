"""Lifetimes that are renewed again and again: packed once, as long as nothing changes."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial

from flip.errors import AddressError
from flip.kernel.bulk import alike, bulk
from flip.kernel.exchange import KernelRequests
from flip.kernel.interface import Address, Renewal
from flip.kernel.plans import Plan, planner
from flip.kernel.readers import TimeSlicer
from flip.kernel.rtnetlink import DELETE_ADDRESS, repeated
from flip.kernel.scope import promotes
from flip.kernel.table import Table
from flip.kernel.watch import KernelWatch

TOLD_WITHIN = 0.1  # seconds from reading the clock until the kernel has been told
AT_ONCE = 100  # addresses that are packed without a look at the clock
LIFETIMES = 6  # for which messages are kept: what is left of grants is a second more or less


@dataclass(slots=True)
class _Packed:
    """The messages of a renewal, as long as the table has this revision and these addresses.

    :ivar losses: the table's when all of them were last seen there.
    :ivar promoting: `promotes` of the interfaces where an anchor was asked for.
    """

    revision: int
    losses: int
    addresses: list[Address] = field(default_factory=list)
    messages: list[bytes] = field(default_factory=list)
    promoting: dict[str, bool] = field(default_factory=dict)

    def holds(self, table: Table) -> bool:
        """Whether nothing has changed that another plan would follow from."""
        if self.losses != table.losses and not table.has_all(self.addresses):
            return False
        self.losses = table.losses
        return (
            self.revision == table.revision
            and (not table.deaf or table.deaf.isdisjoint(self.addresses))
            and all(promotes(name) is before for name, before in self.promoting.items())
        )


class BulkRenewer:
    """Carries out a `Renewal` where all is as it should be.

    :param now: the time in seconds.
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
        """Do it; False: each address has to be looked at."""
        try:
            self._watch.drain()  # the numbers of interfaces may have changed
            packed = renewal.packed.get(renewal.valid)
            if not isinstance(packed, _Packed) or not packed.holds(self._table):
                if len(renewal.packed) >= LIFETIMES:
                    renewal.packed.clear()
                packed = renewal.packed[renewal.valid] = await self._packed(renewal)
            return packed is not None and await self._repeated(packed.messages, _latest(renewal))
        except AddressError:
            return False

    async def _repeated(self, messages: Sequence[bytes], latest: float) -> bool:
        """Ask again for what was packed; False: the kernel refuses some, or it was told too late.

        :param latest: when it has to be, in seconds.
        """
        at = 0
        while at < len(messages) and self._now() <= latest:
            some = messages[at : at + self._exchange.repetition]
            done = await self._exchange.repeat(partial(tuple, some))
            if not done or self._now() > latest + TOLD_WITHIN:
                return False
            at += len(some)
        return at == len(messages)

    async def _packed(self, renewal: Renewal) -> _Packed | None:
        """What renews addresses; None where something else has to be done about one."""
        table = self._table
        packed, planned = _Packed(table.revision, table.losses), planner(table)
        for at in range(0, len(renewal), AT_ONCE):
            await self._pace.turn()
            puts = renewal[at : at + AT_ONCE]
            anchored = {put.address.interface for put in puts if put.anchor}
            packed.promoting |= {one: promotes(one) for one in anchored - packed.promoting.keys()}
            many = bulk(puts, table, planned) if alike(puts) == len(puts) else None
            plans = [many.plan] if many else [planned(put) for put in puts]
            if not all(map(self._only_renews, plans)):
                return None
            packed.addresses += [put.address for put in puts]
            if many and not many.plan.anchoring:
                packed.messages += many.messages
            else:
                packed.messages += [
                    repeated(one) for plan in plans for one in plan.anchoring or plan.requests
                ]
        packed.messages = list(dict.fromkeys(packed.messages))  # an anchor once
        return packed

    def _only_renews(self, plan: Plan) -> bool:
        removes = any(request.kind == DELETE_ADDRESS for request in plan.requests)
        return not removes and plan.change.address in self._table.addresses


def _latest(renewal: Renewal) -> float:
    """Until when the kernel can be told of these lifetimes."""
    return math.inf if renewal.valid is None or renewal.by is None else renewal.by - renewal.valid
