"""Graceful shutdown (R5): release everything, wait for the handover, then leave the cluster.

The procedure has no time limit of its own. All other parts of the node keep running meanwhile, so
peers see its claims, and voters renew its leases.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence

from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from flip.log import Logger, few
from flip.programs.queue import ProgramControl
from flip.reconciler.lifecycle import Departure
from flip.reconciler.membership import ClusterMembership
from flip.reconciler.reconciler import Reconciler
from flip.reconciler.releases import Release, RetryPolicy, awaited_releases, describe
from flip.timers import Timers
from flip.wire.claims import Phase
from flip.wire.messages import Status

HANDOVER_LIMIT = 1.0  # seconds for peers to take over
LEAVE_MESSAGES = 3  # transmissions of the leave message, in case one is lost
STEP = 0.02  # seconds between polls, and between leave messages
FIRST_REPORT, REPORT_INTERVAL = 2.0, 10.0  # seconds until and between logs of what is awaited
REMEDY = "fix the hook, or stop the resource yourself and run 'flip release SYSTEM DATUM --force'"

_log = Logger()


class Shutdown:
    """Takes a node out of the cluster.

    :ivar policy: how long failing releases are retried; it may be changed at any time.
    :ivar left: whether the node has released everything and announced that it has left.
    """

    def __init__(
        self, clock: IReactorTime, membership: ClusterMembership, reconciler: Reconciler
    ) -> None:
        self.policy = RetryPolicy.PERSIST
        self.left = False
        self._clock = clock
        self._membership = membership
        self._reconciler = reconciler
        self._began: float | None = None
        self._programs: Sequence[ProgramControl] = ()
        self._timers = Timers(clock)

    @property
    def awaited(self) -> list[str]:
        """Descriptions of what the shutdown waits for; empty if none is in progress."""
        calls = (call for programs in self._programs for call in programs.pending)
        return [*describe(self._releases()), *calls]

    @property
    def failing(self) -> bool:
        """True while the shutdown waits for the retry of a failed `down`."""
        return any(one.error is not None for one in self._releases())

    async def release(self, why: Departure = Departure.SHUTDOWN) -> None:
        """Release everything; return when each `down` has succeeded or used up its time."""
        reconciler = self._reconciler
        reconciler.readiness.leave(why)
        if self._began is None:
            self._began = self._clock.seconds()
            reconciler.orphaned.retry()
            for system in reconciler.systems.values():
                system.mark([id for id, one in system.holdings.items() if one.reset_backoff()])
        published = reconciler.release_all()
        await self._until(
            lambda: not any(self._releases()) and (published.called or bool(reconciler.claims()))
        )

    async def leave(self, programs: Sequence[ProgramControl] = ()) -> bool:
        """Leave the cluster; return whether all resources were released.

        A node that could not release everything never reports that it has left. Its peers vote it
        down instead, and its journal records what the next run must clean up.
        """
        held = self._reconciler.claims()
        self._programs = programs
        self._membership.amend(status=Status.LEAVING)
        self._timers.ensure(FIRST_REPORT, self._report)
        try:
            await self.release()
            deadline = self._clock.seconds() + HANDOVER_LIMIT
            await self.finish(programs)
            await self._until(lambda: self._clock.seconds() >= deadline or self._handed_over(held))
            if self._reconciler.claims():
                await self.release()  # a new configuration may have added data points meanwhile
        finally:
            self._timers.stop()
        if claims := self._reconciler.claims():
            left = [f"{system}: {datum}" for system, data in claims.items() for datum in data]
            _log.error(
                "stopping although {count} data points could not be released within their hook"
                " timeout: {left}; peers take over after voting this node down, and its next start"
                " cleans up",
                count=len(left),
                left=few(left),
            )
            return False
        await self._announce_departure()
        return True

    async def finish(self, programs: Sequence[ProgramControl], limit: float | None = None) -> None:
        """Run the final calls of programs, until each has ended or reached its own timeout.

        :param limit: the most seconds to wait for all of them.
        """
        self._programs = programs
        await gatherResults([Deferred.fromCoroutine(one.stop(limit)) for one in programs])

    async def _announce_departure(self) -> None:
        self.left = True
        self._membership.amend(status=Status.LEFT)
        for _ in range(LEAVE_MESSAGES):
            self._membership.push_to_all()
            await deferLater(self._clock, STEP)

    def _releases(self) -> Iterator[Release]:
        if self._began is None:
            return iter(())
        return awaited_releases(self._reconciler, self.policy, self._began, self._clock.seconds())

    async def _until(self, reached: Callable[[], bool]) -> None:
        while not reached():
            await deferLater(self._clock, STEP)

    def _report(self) -> None:
        self._timers.start(REPORT_INTERVAL, self._report)
        awaited = "; ".join(self.awaited)
        if self.failing:
            _log.warn("stopping: waiting for {awaited}; {remedy}", awaited=awaited, remedy=REMEDY)
        elif awaited:
            _log.info("stopping: waiting for {awaited}", awaited=awaited)

    def _handed_over(self, held: Mapping[str, Mapping[str, Phase]]) -> bool:
        """Return whether peers hold every released data point that they can take over."""
        systems, view = self._reconciler.systems, self._reconciler.cluster_view
        return all(
            Phase.HELD in view.claims(name, datum).values()
            for name, data in held.items()
            if name in systems and systems[name].single_owner and not view.alone(name)
            for datum in data.keys() - systems[name].claims().keys()
        )
