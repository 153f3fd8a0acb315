"""Connects both sides of connection draining to the address provider.

Only the start of draining is urgent. Everything else happens in a regular review, which keeps that
work out of failovers, and runs only while something drains.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Sequence
from contextlib import contextmanager

from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.addresses.draining.conditions import DrainingConditions
from flip.addresses.draining.copies import LoopbackCopies
from flip.addresses.draining.forwarding import SegmentForwarding
from flip.addresses.draining.interfaces import DrainingInterfaces
from flip.addresses.draining.local_clients import LocalClients
from flip.addresses.draining.offers import PeerOffers
from flip.addresses.draining.progress import DrainingProgress
from flip.addresses.draining.reports import DrainingLog, DrainingReports
from flip.addresses.vips.jobs import AddressJob
from flip.addresses.vips.view import ViewHolder, data_of
from flip.base.log import Logger
from flip.base.points import Point
from flip.base.timers import Timers
from flip.cluster.membership.roster import Roster
from flip.kernel.interface import Kernel
from flip.reconciler.reconciler import Reconciler

INTERVAL = 0.5  # seconds between reviews

_log = Logger()


class ConnectionDraining:
    """Drains the connections of the systems that have `connection_draining`.

    :param publish: sets `draining` in this node's record.
    """

    def __init__(
        self,
        clock: IReactorTime,
        kernel: Kernel,
        reconciler: Reconciler,
        roster: Roster,
        view: ViewHolder,
        *,
        log: DrainingLog,
        publish: Callable[[bytes], None],
    ) -> None:
        self._roster = roster
        self._view = view
        self._draining = draining = kernel.draining()
        self._conditions = conditions = DrainingConditions(clock, reconciler, view)
        self._reports = reports = DrainingReports(clock, log)
        interfaces = DrainingInterfaces(kernel, draining, view)
        self._copies = LoopbackCopies(
            clock, kernel, draining, conditions, interfaces, reports=reports, publish=publish
        )
        self._forwarding = SegmentForwarding(clock, draining, conditions, self._copies, reports)
        self._local_clients = LocalClients(draining)
        self._reviewing = DeferredLock()
        self._timers = Timers(clock)

    def start(self) -> None:
        """Remove what a previous run has left; call once the kernel is available."""
        for name, system in self._view.current.systems.items():
            if self._conditions.seconds(name):
                self._copies.remove_leftovers(ip for ip, _ in data_of(system))

    @contextmanager
    def around(self, jobs: Sequence[AddressJob], held: Container[Point]) -> Iterator[None]:
        """Return the context in which the provider sends jobs. Not even a bug here stops those.

        :param held: those of their data points that this node has held until now.
        """
        acquired = [job for job in jobs if job.call.event == "alive" and job.point not in held]
        released = [job for job in jobs if job.call.event == "down" and job.point in held]
        try:
            self._prepare(acquired, released)
            self._copies.protect(jobs)
        except Exception:  # noqa: BLE001
            _log_bug(Failure())
        yield
        Deferred.fromCoroutine(self._copies.take_back(acquired)).addErrback(_log_bug)
        self._schedule_review()

    def progress(self) -> DrainingProgress:
        """Return what drains on this node, and what it forwards."""
        return DrainingProgress(self._copies.progress(), self._forwarding.progress())

    def reset_since(self, time: float) -> list[str]:
        """Return the systems whose draining has since failed here, or has reset connections."""
        return sorted(name for name, last in self._reports.last_resets.items() if last >= time)

    async def stop(self) -> None:
        """Reset the connections that still drain here, and stop forwarding."""
        self._timers.stop()
        try:
            async with self._reviewing:
                await self._copies.review(relayed=(), objection="flip is stopping")
        finally:
            self._draining.close()

    def _prepare(self, acquired: Sequence[AddressJob], released: Sequence[AddressJob]) -> None:
        conditions = self._conditions
        offers = PeerOffers(self._roster)
        if planned := [job for job in released if conditions.is_planned(job.point)]:
            self._copies.keep(planned, offers)
        self._forwarding.start(
            [job for job in acquired if conditions.seconds(job.call.system)], offers
        )
        self._local_clients.start(acquired, offers)

    def _schedule_review(self) -> None:
        if self._copies.busy or self._forwarding.busy or self._local_clients.busy:
            self._timers.ensure(INTERVAL, self._start_review)
        else:
            self._conditions.forget_doubt()

    def _start_review(self) -> None:
        reviewed = Deferred.fromCoroutine(self._review())
        reviewed.addErrback(_log_bug)
        reviewed.addCallback(lambda _: self._schedule_review())

    async def _review(self) -> None:
        async with self._reviewing:
            offers = PeerOffers(self._roster)
            self._forwarding.review(offers)
            self._local_clients.review(offers)
            relayed = self._forwarding.relayed(offers)
            await self._copies.review(relayed, self._conditions.lasting_doubt())


def _log_bug(failure: Failure) -> None:
    _log.failure("unexpected error in connection draining", failure)
