"""Sends the address changes of one call to the kernel, in batches, for `changes.Changes`.

A batch is sent in one of two ways:

| way | used for | planned | the kernel replies |
|---|---|---|---|
| in bulk | at least `FEWEST` IPv4 /32s that differ only in their IP | once | only with errors |
| individually | all others, and a bulk without a clear success | per change | to each request |

A change is planned, that is, translated into netlink requests, at the last moment, because the
table and the time left until a deadline can change while a batch waits for its turn. The exchange
therefore takes a batch's `build` method, and calls it just before it sends.

For anchors, see `table.AnchorIndex`.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from contextlib import suppress

from flip.errors import AddressError
from flip.kernel.addressing.order import is_draining_copy
from flip.kernel.addressing.plans import Plan, planner
from flip.kernel.addressing.recording import ChangeResults, ResultRecorder
from flip.kernel.addressing.renewing import FEWEST, Bulk, alike, bulk
from flip.kernel.addressing.table import Table
from flip.kernel.addressing.watch import KernelWatch
from flip.kernel.capabilities import expired
from flip.kernel.interface import AddAddress, RemoveAddress
from flip.kernel.netlink.exchange import KernelRequests
from flip.kernel.netlink.rtnetlink import Request, RequestResult

_Change = AddAddress | RemoveAddress
_Planner = Callable[[_Change], Plan]  # raises AddressError if the change is impossible
_AnchorKey = tuple[int, str | None]  # an interface's index, and the anchor's IP


class BatchSender:
    """Sends changes in order, and records their results in the table. It has no state of its own.

    :param now: returns the time in seconds.
    :param watch: applies the kernel's notifications to the table; `drain` reads those that wait.
    :param exchange: sends requests. It adapts two batch sizes to the kernel's speed: `repetition`
        for changes in bulk, and `batch` for individual ones.
    """

    def __init__(
        self, now: Callable[[], float], table: Table, watch: KernelWatch, exchange: KernelRequests
    ) -> None:
        self._now = now
        self._table = table
        self._watch = watch
        self._exchange = exchange
        self._recorder = ResultRecorder(now, table, watch)

    async def send_all(self, changes: Sequence[_Change]) -> ChangeResults:
        """Send any number of changes; return an error or None for each."""
        results: ChangeResults = []
        while len(results) < len(changes):
            results += await self._send_next(changes, start=len(results))
        return results

    async def send_individually(self, changes: Sequence[_Change]) -> ChangeResults:
        """Plan each change, and send them as one batch; return an error or None for each."""
        batch = _IndividualBatch(changes, self._new_planner)
        try:
            replies = await self._exchange.execute(batch.build)
            results = batch.results(replies, self._recorder)
            # The kernel sent its notifications before it replied. Read them here, so that those
            # that predate these changes are not mistaken for later events.
            self._watch.drain()
        except AddressError as error:  # netlink is unavailable
            return [error] * len(changes)
        return results

    async def _send_next(self, changes: Sequence[_Change], start: int) -> ChangeResults:
        """Send some changes from index `start`, at least one; return the results of those."""
        candidates = changes[start : start + max(FEWEST, self._exchange.repetition)]
        count = alike(candidates)
        if count < FEWEST:
            return await self.send_individually(changes[start : start + self._exchange.batch])
        similar = candidates[:count]
        with suppress(AddressError):  # the individual attempts below report the error
            bulk_results = await self._send_in_bulk(similar)
            if bulk_results is not None:
                return bulk_results
        # Repeating a change is harmless: an addition sets the lifetime again, and the removal of an
        # absent address counts as a success.
        results: ChangeResults = []
        while len(results) < count:
            remaining = similar[len(results) :]
            results += await self.send_individually(remaining[: self._exchange.batch])
        return results

    async def _send_in_bulk(self, changes: Sequence[_Change]) -> ChangeResults | None:
        """Send changes that are `alike`; return None if they must be sent individually instead.

        :raises AddressError: the first change is impossible, or netlink is unavailable.
        """
        batch = _BulkBatch(changes, self._new_planner, self._table, self._watch)
        succeeded = await self._exchange.repeat(batch.build)
        packed = batch.packed
        if packed is None:  # nothing was sent
            return None
        change = packed.plan.change
        if succeeded and isinstance(change, AddAddress) and not is_draining_copy(change):
            self._recorder.record_order(packed)
        self._watch.drain()
        if succeeded and not batch.was_disturbed():
            return self._recorder.record_success(packed.plan, packed.addresses)
        self._recorder.record_possible_anchor(packed)
        return None

    def _new_planner(self) -> _Planner:
        """Return a planner for the batch that is about to be sent."""
        self._watch.drain()  # interface indexes may have changed
        now = self._now()
        plan_change = planner(self._table)

        def plan(change: _Change) -> Plan:
            is_late = isinstance(change, AddAddress) and now > change.restore_by
            if is_late and change.address not in self._table.addresses:
                raise expired(change.address)
            return plan_change(_capped(change, now))

        return plan


class _BulkBatch:
    """One batch in bulk.

    :ivar packed: what `build` has packed; None before that, or if a change needs its own plan.
    """

    def __init__(
        self,
        changes: Sequence[_Change],
        new_planner: Callable[[], _Planner],
        table: Table,
        watch: KernelWatch,
    ) -> None:
        self._changes = changes
        self._new_planner = new_planner
        self._table = table
        self._watch = watch
        self.packed: Bulk | None = None
        self._notifications_at_build = 0

    def build(self) -> Sequence[bytes]:
        """Return the messages to send, if any."""
        self.packed = bulk(self._changes, self._table, self._new_planner())
        self._notifications_at_build = self._watch.notifications
        return self.packed.messages if self.packed else ()

    def was_disturbed(self) -> bool:
        """Return whether any notification has been read since `build`.

        The batch's own are filtered out, so it reports an event that may have come before or after
        any of these changes. The state of the addresses is then unknown.
        """
        return self._watch.notifications != self._notifications_at_build


class _IndividualBatch:
    """One batch with a plan for each change: `build` is called once, and then `results`.

    The kernel replies once to each request, so the requests and the replies have the same layout::

        anchor 1, anchor 2, ... | requests of plan 1 | requests of plan 2 | ...
    """

    def __init__(self, changes: Sequence[_Change], new_planner: Callable[[], _Planner]) -> None:
        self._changes = changes
        self._new_planner = new_planner
        self._plans: list[Plan | AddressError] = []  # for each change; an error if it is impossible
        self._anchor_requests: dict[_AnchorKey, Request] = {}  # each sets an anchor's lifetime

    def build(self) -> list[Request]:
        """Plan the changes, and return the requests to send."""
        plan_change = self._new_planner()
        requests = []
        for change in self._changes:
            try:
                plan = plan_change(change)
            except AddressError as error:
                self._plans.append(error)
                continue
            self._plans.append(plan)
            requests += plan.requests
            if plan.anchoring:
                (anchor_request,) = plan.anchoring
                self._anchor_requests[plan.number, plan.anchor] = anchor_request
        return [*self._anchor_requests.values(), *requests]

    def results(self, replies: Sequence[RequestResult], recorder: ResultRecorder) -> ChangeResults:
        """Record the reply that decides each change; return an error or None for each."""
        unread = iter(replies)
        anchor_replies = {key: next(unread) for key in self._anchor_requests}
        results: ChangeResults = []
        for plan in self._plans:
            if isinstance(plan, AddressError):
                results.append(plan)
                continue
            reply = plan.ended([next(unread) for _ in plan.requests])  # that to its main request
            anchor_reply = anchor_replies.get((plan.number, plan.anchor))
            if anchor_reply is not None and anchor_reply.errno:
                reply = anchor_reply  # the anchor has the address's lifetime
            results.append(recorder.record_reply(plan, reply))
        return results


def _capped(change: _Change, now: float) -> _Change:
    """Cap an addition's lifetime (`valid`) at its deadline (`by`), rounded down to seconds."""
    if isinstance(change, RemoveAddress) or change.by is None:
        return change
    left = max(0, math.floor(change.by - now))
    return change._replace(valid=left if change.valid is None else min(change.valid, left))
