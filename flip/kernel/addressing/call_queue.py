"""Decides the order in which calls change addresses, for `changes.Changes`."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import NamedTuple

from twisted.internet.defer import Deferred

from flip.base.log import Logger
from flip.base.time_slicer import TimeSlicer
from flip.errors import AddressError
from flip.kernel.addressing.recording import ChangeResults
from flip.kernel.interface import AddAddress, RemoveAddress, Renewal

_log = Logger()

_Changes = Sequence[AddAddress | RemoveAddress]


class _QueuedCall(NamedTuple):
    changes: _Changes
    done: Deferred[ChangeResults]


class CallQueue:
    """Processes calls one at a time, in the order of their submission, but renewals first.

    A late renewal interrupts VIPs that work, so it overtakes the waiting calls that concern other
    addresses. Each round takes those renewals and then one other call, so neither kind starves.

    A caller's callbacks run inside `_work`. A call that they submit only joins the queue, so
    `process` is never re-entered.

    :param process: applies the changes of one call.
    :param pace: is `urgent` while a renewal is unfinished.
    """

    def __init__(
        self, process: Callable[[_Changes], Awaitable[ChangeResults]], pace: TimeSlicer
    ) -> None:
        self._process = process
        self._pace = pace
        self._waiting: deque[_QueuedCall] = deque()
        self._renewals = 0  # how many are unfinished
        self._working = False  # whether `_work` is running; it ends when no call waits

    def submit(self, changes: _Changes) -> Deferred[ChangeResults]:
        """Queue a call; fire with its results, at once if nothing has to wait."""
        done: Deferred[ChangeResults] = Deferred()
        self._waiting.append(_QueuedCall(changes, done))
        if isinstance(changes, Renewal):
            self._count_renewals(1)
        if not self._working:
            self._working = True
            Deferred.fromCoroutine(self._work()).addErrback(
                lambda failure: _log.failure("unexpected error while changing addresses", failure)
            )
        return done

    async def _work(self) -> None:
        try:
            while self._waiting:
                for renewal in self._take_renewals():
                    await self._run(renewal)
                if self._waiting:
                    await self._run(self._waiting.popleft())
        finally:
            self._working = False

    def _take_renewals(self) -> list[_QueuedCall]:
        """Remove and return the renewals that share no IP with a call that they would overtake."""
        if not self._renewals:
            return []
        renewals = []
        others: deque[_QueuedCall] = deque()
        awaited_ips: set[str] = set()
        for call in self._waiting:
            is_renewal = isinstance(call.changes, Renewal)
            if is_renewal and (not others or awaited_ips.isdisjoint(_ips(call.changes))):
                renewals.append(call)
            else:
                others.append(call)
                awaited_ips.update(_ips(call.changes))
        self._waiting = others
        return renewals

    async def _run(self, call: _QueuedCall) -> None:
        try:
            results = await self._process(call.changes)
        except Exception as bug:  # noqa: BLE001 - every caller needs a result
            _log.failure("unexpected error while changing addresses")
            results = [AddressError(f"unexpected error: {bug!r}")] * len(call.changes)
        if isinstance(call.changes, Renewal):
            self._count_renewals(-1)
        call.done.callback(results)

    def _count_renewals(self, difference: int) -> None:
        self._renewals += difference
        self._pace.urgent = self._renewals > 0


def _ips(changes: _Changes) -> Iterator[str]:
    """Yield the IPs whose presence or lifetime the changes set, including their anchors."""
    if isinstance(changes, Renewal):
        changes = changes.additions  # which need no copy with the present lifetime
    for change in changes:
        yield change.address.ip
        if isinstance(change, AddAddress) and change.anchor is not None:
            yield change.anchor
