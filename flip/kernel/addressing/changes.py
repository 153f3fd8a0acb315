"""Applies address changes in batches, and records them in the address table.

Each change is translated into requests (`plans`) only when its batch is about to be sent, because
the table and the time left until a deadline can change while it waits. Many similar changes take
the fast paths in `renewing`. An *anchor* is an address in 127.0.0.0/8 whose lifetime other
addresses share; see `table.AnchorIndex`. An interface's `number` is its index.
"""

from __future__ import annotations

import errno
import math
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial

from twisted.internet.defer import Deferred

from flip.errors import AddressError
from flip.kernel.addressing.device_routes import (
    SavedRoute,
    emptied,
    read_route,
    restoring,
    routes_through,
)
from flip.kernel.addressing.plans import Plan, planner
from flip.kernel.addressing.renewing import FEWEST, SEND_WITHIN, Bulk, BulkRenewer, alike, bulk
from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import KernelWatch
from flip.kernel.capabilities import refusal, too_late
from flip.kernel.connection_reset import ConnectionResetter
from flip.kernel.interface import AddAddress, Address, Assigned, RemoveAddress, Renewal
from flip.kernel.macvlan.devices import Macvlans
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.rtnetlink import Request, RequestResult
from flip.kernel.readers import TimeSlicer
from flip.log import Logger

_log = Logger()

_Results = list[AddressError | None]  # for each change, its error or None


class Changes:
    """A queue of address changes that keeps the table in sync with their results.

    All callers share one queue, so a removal that is requested after an addition also runs after
    it, however many batches the addition takes.

    :param now: returns the time in seconds.
    :param macvlans: the interfaces that changes create and delete.
    """

    def __init__(
        self,
        now: Callable[[], float],
        pace: TimeSlicer,
        table: Table,
        watch: KernelWatch,
        exchange: KernelRequests,
        resetter: ConnectionResetter,
        *,
        macvlans: Macvlans,
    ) -> None:
        self._macvlans = macvlans
        self._now = now
        self._table = table
        self._watch = watch
        self._exchange = exchange
        self._resetter = resetter
        self._renewer = BulkRenewer(now, pace, table, watch, exchange)
        self._waiting: deque[tuple[Sequence[AddAddress | RemoveAddress], Deferred[_Results]]] = (
            deque()
        )
        self._working = False

    def make(self, changes: Sequence[AddAddress | RemoveAddress]) -> Deferred[_Results]:
        """Queue changes behind all earlier ones; fire with an error or None for each."""
        done: Deferred[_Results] = Deferred()
        self._waiting.append((changes, done))
        if not self._working:
            self._working = True
            Deferred.fromCoroutine(self._work()).addErrback(
                lambda failure: _log.failure("unexpected error while changing addresses", failure)
            )
        return done

    async def _work(self) -> None:
        try:
            while self._waiting:
                changes, done = self._waiting.popleft()
                try:
                    results = await self._renew_or_apply(changes)
                except Exception as bug:  # noqa: BLE001 - every caller needs a result
                    _log.failure("unexpected error while changing addresses")
                    results = [AddressError(f"unexpected error: {bug!r}")] * len(changes)
                done.callback(results)
        finally:
            self._working = False

    async def _renew_or_apply(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        if isinstance(changes, Renewal) and await self._renewer.renewed(changes):
            await self._retire_anchors()
            return [None] * len(changes)
        return await self._apply(changes)

    async def _apply(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        """Apply the changes of one call, with all that must precede and follow them.

        Resets and saving routes need the addresses that are about to go, and additions need their
        macvlan. Routes are restored only after `_roll_back` and `_retire_anchors`, because either
        can delete an interface's last address.
        """
        with suppress(AddressError):  # if netlink is down, the removal fails too
            await self._resetter.reset(changes)
        macvlan_errors = await self._macvlans.prepare(changes)
        saved_routes = await self._routes_at_risk(changes)
        results: _Results = []
        while len(results) < len(changes):
            results += await self._next_batch(changes, len(results))
        if any(results):
            await self._roll_back(changes, results)
        await self._retire_anchors()
        await self._restore(saved_routes)
        with suppress(AddressError):  # the addresses are gone, and the next start deletes the rest
            await self._macvlans.retire({change.address.interface for change in changes})
        if macvlan_errors:
            for position, change in enumerate(changes):
                if isinstance(change, AddAddress):
                    results[position] = _worse(
                        results[position], macvlan_errors.get(change.address.interface)
                    )
        return results

    async def _routes_at_risk(
        self, changes: Sequence[AddAddress | RemoveAddress]
    ) -> list[SavedRoute]:
        """Return the host's routes that Linux may delete; see `device_routes`."""
        saved: list[SavedRoute] = []
        self._watch.drain()
        for number in emptied(changes, self._table):
            with suppress(AddressError):  # the interface is gone, or netlink is down
                saved += await self._exchange.listing(
                    routes_through(number), partial(read_route, number)
                )
        return saved

    async def _restore(self, saved: Sequence[SavedRoute]) -> None:
        requests = restoring(saved)
        while requests:
            batch = requests[: self._exchange.batch]
            requests = requests[self._exchange.batch :]
            with suppress(AddressError):  # netlink is down
                await self._exchange.execute(partial(tuple, batch))

    async def _next_batch(
        self, changes: Sequence[AddAddress | RemoveAddress], start: int
    ) -> _Results:
        """Apply the next batch of changes, starting at index `start`.

        The exchange adapts two batch sizes to the kernel's speed: `repetition` for changes in bulk,
        and `batch` for those that are planned individually.
        """
        candidates = changes[start : start + max(FEWEST, self._exchange.repetition)]
        count = alike(candidates)
        if count < FEWEST:
            return await self._attempt(changes[start : start + self._exchange.batch])
        results: _Results = []
        with suppress(AddressError):  # the individual attempts below report the error
            results = await self._in_bulk(candidates[:count])
        while len(results) < count:
            remaining = candidates[len(results) : count]
            results += await self._attempt(remaining[: self._exchange.batch])
        return results

    async def _in_bulk(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        """Apply changes that are `alike`; return no results if each must be (re)sent by itself.

        The exchange calls `build` just before it sends, which sets the two variables below.
        """
        packed: Bulk | None = None
        notifications_before = 0

        def build() -> Sequence[bytes]:
            nonlocal packed, notifications_before
            planned = self._planner()
            packed = bulk(changes, self._table, planned)
            notifications_before = self._watch.notifications
            return packed.messages if packed else ()

        succeeded = await self._exchange.repeat(build)
        if packed is None:
            return []
        if succeeded and isinstance(packed.plan.change, AddAddress):
            self._record_order(packed)
        self._watch.drain()
        # After any notification, the order of events is unknown.
        if succeeded and notifications_before == self._watch.notifications:
            return self._record(packed.plan, packed.addresses)
        self._record_possible_anchor(packed)
        return []

    def _record_order(self, packed: Bulk) -> None:
        """Tell `Table.order` of the added addresses, whose notifications are filtered out."""
        plan = packed.plan
        primaries = [plan.anchor] if plan.anchor else [address.ip for address in packed.addresses]
        self._watch.change(partial(self._table.order.add_all, plan.number, primaries, plan.scope))

    def _record_possible_anchor(self, packed: Bulk) -> None:
        """Note the anchor of addresses that may have been added; deleting them requires it."""
        plan = packed.plan
        if plan.anchor is not None:
            for address in packed.addresses:
                self._table.anchor_index.note(plan.number, address.ip, (plan.anchor,))

    async def _attempt(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        """Like `_execute`, but return a netlink failure as the error of every change."""
        try:
            return await self._execute(changes)
        except AddressError as error:  # netlink is unavailable
            return [error] * len(changes)

    async def _execute(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        """Plan each change, and send all requests as one batch, those for anchors first.

        :raises AddressError: netlink is unavailable.
        """
        plans: list[Plan | AddressError] = []
        anchorings: dict[tuple[int, str | None], Request] = {}  # by interface index and anchor

        def build() -> list[Request]:
            planned = self._planner()
            requests = []
            for change in changes:
                try:
                    plan = planned(change)
                except AddressError as error:
                    plans.append(error)
                else:
                    plans.append(plan)
                    requests += plan.requests
                    if plan.anchoring:
                        (anchoring,) = plan.anchoring
                        anchorings[plan.number, plan.anchor] = anchoring
            return [*anchorings.values(), *requests]

        # There is one outcome per request, in the order of `build`: anchors, then plan by plan.
        outcomes = iter(await self._exchange.execute(build))
        anchor_outcomes = {anchor: next(outcomes) for anchor in anchorings}
        results: _Results = []
        for plan in plans:
            if isinstance(plan, AddressError):
                results.append(plan)
            else:
                outcome = plan.ended([next(outcomes) for _ in plan.requests])
                anchor_outcome = anchor_outcomes.get((plan.number, plan.anchor))
                if anchor_outcome is not None and anchor_outcome.errno:
                    outcome = anchor_outcome  # the anchor has the address's lifetime
                results.append(self._result(plan, outcome))
        # The kernel sent its notifications before it replied. Read them here, so that those that
        # predate these changes are not mistaken for later events.
        self._watch.drain()
        return results

    def _planner(self) -> Callable[[AddAddress | RemoveAddress], Plan]:
        """Return a planner for the changes that are about to be sent."""
        self._watch.drain()  # interface indexes may have changed
        now = self._now()
        planned = planner(self._table)
        return lambda change: planned(_capped(change, now))

    def _result(self, plan: Plan, result: RequestResult) -> AddressError | None:
        """Record a change in the table if it has taken effect; return its error or None."""
        address = plan.change.address
        removes = isinstance(plan.change, RemoveAddress)
        place = (plan.number, address.ip, address.prefix)
        if result.errno == 0 or (removes and self._is_gone(place, result)):
            return self._record(plan, [address])[0]
        if not removes and result.errno == errno.EEXIST and address in self._table.addresses:
            return None
        return refusal(address, result)

    def _record(self, plan: Plan, addresses: Sequence[Address]) -> _Results:
        """Record in the table that the kernel has executed a plan for these addresses."""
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

    async def _roll_back(
        self, changes: Sequence[AddAddress | RemoveAddress], results: _Results
    ) -> None:
        """Remove anchored addresses that could outlive their deadline.

        An anchor that was renewed too late also extends its other addresses, and an address that
        has lost its anchor never expires.
        """
        removals: dict[RemoveAddress, None] = {}  # an ordered set
        for change, error in zip(changes, results, strict=True):
            if error is None or isinstance(change, RemoveAddress) or change.anchor is None:
                continue
            if error.errno == errno.ETIME and change.address in self._table.addresses:
                anchor = change.address._replace(ip=change.anchor, prefix=32)
                removals[RemoveAddress(anchor)] = None  # Linux deletes its addresses with it
            elif change.anchor in self._table.anchor_index.broken:
                removals[RemoveAddress(change.address)] = None
        for change in removals:
            await self._attempt([change])

    async def _retire_anchors(self) -> None:
        """Remove flip's unused anchors, which could otherwise stay ahead of the host's address."""
        table = self._table
        while table.anchor_index.retiring:
            number, anchor = table.anchor_index.retiring.pop()
            name = table.name(number)
            ours = anchor in table.order.claimed(number)
            if name is None or not ours or not self._watch.in_sync:
                continue
            if not table.anchor_index.anchored_to(number, {anchor}):
                await self._attempt([RemoveAddress(Address(name, anchor, 32))])
                table.revision += 1  # invalidates cached renewals

    def _is_gone(self, place: tuple[int, str, int], result: RequestResult) -> bool:
        """Return whether an address is absent although its deletion failed.

        The kernel can report many errors for an absent address: no such address, no such interface,
        IPv6 disabled or unsupported, permission denied. For ambiguous errors the table decides.
        """
        if result.errno in (errno.EADDRNOTAVAIL, errno.ENODEV):
            return True
        self._watch.drain()
        return self._watch.in_sync and not self._table.has(*place)


def _worse(own: AddressError | None, of_macvlan: AddressError | None) -> AddressError | None:
    """Return the error to report for an address; the caller must learn of a missed deadline."""
    missed_deadline = own is not None and own.errno == errno.ETIME
    return own if missed_deadline or of_macvlan is None else of_macvlan


def _capped(change: AddAddress | RemoveAddress, now: float) -> AddAddress | RemoveAddress:
    """Cap a change's valid lifetime at its deadline; 0 means less than a second is left."""
    if isinstance(change, RemoveAddress) or change.by is None:
        return change
    left = max(0, math.floor(change.by - now))
    return change._replace(valid=left if change.valid is None else min(change.valid, left))
