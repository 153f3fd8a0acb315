"""Applies the results of one system's `alive` and `down` hooks to its data points.

Each `AttemptResult` has one effect:

    result       effect                                   decided again
    `HELD`       the data point is, or remains, held      only if something changed meanwhile
    `GONE`       its claim is dropped                     yes, if this node wants it
    `FAILED`     no hook starts until its backoff ends    yes
    `UNDECIDED`  none                                     yes
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from flip.cluster.wire.claims import Phase
from flip.process.programs.call import pause
from flip.reconciler.candidacy.quarantine import Quarantine
from flip.reconciler.local.holding import Holding
from flip.reconciler.local.resource_table import ResourceTable
from flip.reconciler.local.service_state import ServiceRepair
from flip.reconciler.per_system.attempts import AttemptResult, Job
from flip.reconciler.per_system.release_pacing import ReleasePacing
from flip.reconciler.per_system.starts import Starts


@dataclass
class HookOutcomes:
    """Records hook results, by the table above.

    :param starts: verifies soon what was started or repaired.
    :param drop: drops the claim on a data point.
    :param postpone: delays the hooks of a data point by some seconds.
    :param mark_own: queues data points for a decision, if this node wants or has state for them.
    """

    table: ResourceTable
    quarantine: Quarantine
    starts: Starts
    pacing: ReleasePacing
    drop: Callable[[str, Holding], None]
    postpone: Callable[[str, Holding, float], None]
    mark_own: Callable[[Iterable[str]], None]

    def record(self, outcomes: Sequence[AttemptResult], jobs: Sequence[Job]) -> None:
        """Record the result of each job, and mark the data points that need a new decision."""
        released = []
        due = []
        for outcome, (_, datum, holding) in zip(outcomes, jobs, strict=True):
            if outcome is AttemptResult.HELD:
                self._became_active(datum, holding)
            elif outcome is AttemptResult.GONE:
                released.append(datum)
                self.drop(datum, holding)
            elif outcome is AttemptResult.FAILED:
                self.postpone(datum, holding, pause(holding.hook.failure_count))
            # `overtaken`: it was marked while the hook ran. `again`: another `alive` is due.
            if outcome is not AttemptResult.HELD or holding.hook.overtaken or holding.claim.again:
                due.append(datum)
        self.pacing.released(released)
        self.mark_own(due)

    def _became_active(self, datum: str, holding: Holding) -> None:
        """Record the success of an acquisition, a re-announcement or a repair."""
        if holding.phase is Phase.TAKING:
            if holding.claim.begun:  # otherwise a verification has found it active
                self.starts.add(datum, repair=False)
            self.table.hold(datum)
            self.quarantine.given_up.pop(datum, None)
        elif holding.phase is Phase.HELD:
            was_lost = holding.verification.loss is not None
            if was_lost or holding.service.repair is not ServiceRepair.NONE:
                self.starts.add(datum, repair=True)
                self.quarantine.repaired(datum)
            self.table.announced(datum)
