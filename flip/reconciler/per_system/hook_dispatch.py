"""Starts the queued `alive` and `down` hooks of one system, and hands back their results.

`SystemReconciler` decides what to queue, and what a result means. A hook runs in one of two ways:

- Together with others, in one call of the provider of VIPs. That needs a system which runs no
  programs, and a data point which is neither outdated nor failing.
- On its own, in every other case.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred

from flip.base.log import Logger
from flip.cluster.journal.journal import Journal
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.hook_queue import HookQueue, ResultBacklog
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.per_system.attempts import AttemptResult, Attempts, Job
from flip.reconciler.per_system.situations import Situations
from flip.reconciler.per_system.verification import Verification

_log = Logger()


@dataclass
class QueuedHooks:
    """Takes data points from the hook queue, and runs the hook that each of them needs.

    :param backlog: delays the recording of acquisitions while the provider has more to do.
    :param needed_event: returns "alive", "down", or None if a data point no longer needs a hook.
    :param mark: queues data points for a new decision.
    :param ended: receives the results of some jobs, in the order of the jobs.
    """

    table: ResourceTable
    journal: Journal
    hook_queue: HookQueue
    backlog: ResultBacklog
    attempts: Attempts
    verifier: Verification
    needed_event: Callable[[str, Holding, Situations], str | None]
    mark: Callable[[Iterable[str]], None]
    ended: Callable[[Sequence[AttemptResult], Sequence[Job]], None]

    def start_queued(self, situations: Situations, release_limit: float) -> None:
        """Start as many queued hooks as the queue allows.

        :param release_limit: a stricter concurrency limit for releases.
        """
        together: list[Job] = []
        unrecorded: list[str] = []
        holdings = self.table.holdings
        provided = self.attempts.provided
        # The queue watches `together` grow, because its jobs count towards the concurrency limit.
        for datum in self.hook_queue.ready(together, release_limit):
            holding = holdings.get(datum)
            if holding is None or not holding.hook.may_start:
                continue
            event = self.needed_event(datum, holding, situations)
            if event is None:
                self.mark((datum,))
            elif event == "alive" and self.journal.is_recording(self.table.system.name, datum):
                unrecorded.append(datum)  # `alive` waits until its claim is written
            elif provided and holding.outdated is None and holding.hook.error is None:
                together.append((event, datum, holding))
            else:
                self._begin(self._run(event, datum, holding), count=1)
        if unrecorded:
            self.journal.progressed().addCallback(lambda _: self.mark(unrecorded))
        if together:
            self._begin(self._run_together(together), count=len(together))

    async def _run(self, event: str, datum: str, holding: Holding) -> None:
        """Run one hook. A previous run's resource is verified first, and may need no `alive`."""
        if event != "alive":
            outcome = await self.attempts.down(datum, holding)
        elif self.verifier.may_be_kept(holding):
            outcome = await self.verifier.keep(datum, holding)
        else:
            outcome = await self.attempts.alive(datum, holding)
        self.ended([outcome], [(event, datum, holding)])

    async def _run_together(self, jobs: Sequence[Job]) -> None:
        """Run a batch of the provider's hooks; recording mere acquisitions may wait."""
        with self.backlog.provider_working():
            batch = await self.attempts.provide(jobs)
        exclusive = self.table.system.exclusive  # a lapsed lease needs a prompt release
        if batch.can_wait and not exclusive:
            self.backlog.add(lambda: self.ended(batch.record(), jobs), len(jobs))
        else:
            self.ended(batch.record(), jobs)

    def _begin(self, hooks: Coroutine[Any, Any, None], count: int) -> None:
        """Start a coroutine that runs `count` hooks, and occupy their slots until it ends."""
        ended = Deferred.fromCoroutine(hooks)
        ended.addErrback(
            lambda failure: _log.failure("unexpected error handling a hook result", failure)
        )
        self.hook_queue.begun(ended, count)
