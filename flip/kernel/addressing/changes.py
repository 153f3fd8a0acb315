"""Applies address changes in batches, and records them in the address table."""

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


_Results = list[AddressError | None]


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
                if isinstance(changes, Renewal) and await self._renewer.renewed(changes):
                    await self._retire_anchors()
                    done.callback([None] * len(changes))
                else:
                    done.callback(await self._apply(changes))
        finally:
            self._working = False

    async def _apply(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        with suppress(AddressError):  # if netlink is down, the removal fails too
            await self._resetter.reset(changes)
        unusable = await self._macvlans.prepare(changes)
        saved = await self._routes_at_risk(changes)
        results: _Results = []
        while len(results) < len(changes):
            results += await self._next(changes, len(results))
        if any(results):
            await self._roll_back(changes, results)
        await self._retire_anchors()
        await self._restore(saved)
        with suppress(AddressError):  # the addresses are gone, and the next start deletes the rest
            await self._macvlans.retire({change.address.interface for change in changes})
        for at, change in enumerate(changes if unusable else ()):
            if isinstance(change, AddAddress):
                results[at] = _worse(results[at], unusable.get(change.address.interface))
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
            some = requests[: self._exchange.batch]
            requests = requests[self._exchange.batch :]
            with suppress(AddressError):  # netlink is down
                await self._exchange.execute(partial(tuple, some))

    async def _next(self, changes: Sequence[AddAddress | RemoveAddress], at: int) -> _Results:
        """Apply the next batch of changes, starting at index `at`."""
        some = changes[at : at + max(FEWEST, self._exchange.repetition)]
        count = alike(some)
        if count < FEWEST:
            return await self._attempt(changes[at : at + self._exchange.batch])
        results: _Results = []
        with suppress(AddressError):  # the individual attempts below report the error
            results = await self._in_bulk(some[:count])
        while len(results) < count:
            results += await self._attempt(some[len(results) : count][: self._exchange.batch])
        return results

    async def _in_bulk(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        """Apply changes that are `alike`; return no results if each must be (re)sent by itself."""
        made: Bulk | None = None
        notifications = 0

        def build() -> Sequence[bytes]:
            nonlocal made, notifications
            planned = self._planner()
            made = bulk(changes, self._table, planned)
            notifications = self._watch.notifications
            return made.messages if made else ()

        succeeded = await self._exchange.repeat(build)
        if made is None:
            return []
        if succeeded and isinstance(made.plan.change, AddAddress):
            plan = made.plan
            primaries = [plan.anchor] if plan.anchor else [one.ip for one in made.addresses]
            self._watch.change(
                partial(self._table.order.add_all, plan.number, primaries, plan.scope)
            )
        self._watch.drain()
        # After any notification, the order of events is unknown.
        if succeeded and notifications == self._watch.notifications:
            return self._record(made.plan, made.addresses)
        if made.plan.anchor is not None:  # deleting these addresses requires their anchor
            for address in made.addresses:
                self._table.anchor_index.note(made.plan.number, address.ip, (made.plan.anchor,))
        return []

    async def _attempt(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        try:
            return await self._make(changes)
        except AddressError as error:  # netlink is unavailable
            return [error] * len(changes)

    async def _make(self, changes: Sequence[AddAddress | RemoveAddress]) -> _Results:
        plans: list[Plan | AddressError] = []
        anchorings: dict[tuple[int, str | None], Request] = {}

        def build() -> list[Request]:
            planned = self._planner()
            requests = []
            for change in changes:
                try:
                    plans.append(made := planned(change))
                except AddressError as error:
                    plans.append(error)
                else:
                    requests += made.requests
                    if made.anchoring:
                        (anchorings[made.number, made.anchor],) = made.anchoring
            return [*anchorings.values(), *requests]

        outcomes = iter(await self._exchange.execute(build))
        anchored = {anchor: next(outcomes) for anchor in anchorings}
        results: _Results = []
        for made in plans:
            if isinstance(made, AddressError):
                results.append(made)
            else:
                ended = made.ended([next(outcomes) for _ in made.requests])
                first = anchored.get((made.number, made.anchor), ended)
                results.append(self._result(made, first if first.errno else ended))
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
        address = plan.change.address
        removes = isinstance(plan.change, RemoveAddress)
        place = plan.number, address.ip, address.prefix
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
        undone: dict[RemoveAddress, None] = {}
        for change, error in zip(changes, results, strict=True):
            if error is None or isinstance(change, RemoveAddress) or change.anchor is None:
                continue
            if error.errno == errno.ETIME and change.address in self._table.addresses:
                undone[RemoveAddress(change.address._replace(ip=change.anchor, prefix=32))] = None
            elif change.anchor in self._table.anchor_index.broken:
                undone[RemoveAddress(change.address)] = None
        for change in undone:
            await self._attempt([change])

    async def _retire_anchors(self) -> None:
        """Remove flip's unused anchors, which could otherwise stay ahead of the host's address."""
        table = self._table
        while table.anchor_index.retiring:
            number, anchor = table.anchor_index.retiring.pop()
            name = table.name(number)
            ours = anchor in table.order.claimed(number)
            if (
                name is not None
                and ours
                and self._watch.in_sync
                and not table.anchor_index.anchored_to(number, {anchor})
            ):
                await self._attempt([RemoveAddress(Address(name, anchor, 32))])
                table.revision += 1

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
    return own if own is not None and own.errno == errno.ETIME else of_macvlan or own


def _capped(change: AddAddress | RemoveAddress, now: float) -> AddAddress | RemoveAddress:
    """Cap a change's valid lifetime at its deadline; 0 means less than a second is left."""
    if isinstance(change, RemoveAddress) or change.by is None:
        return change
    left = max(0, math.floor(change.by - now))
    return change._replace(valid=left if change.valid is None else min(change.valid, left))
