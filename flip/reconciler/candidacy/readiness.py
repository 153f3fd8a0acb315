"""The gate for acquiring and releasing resources (R1), and the status that peers see.

`flip.reconciler.candidacy.lifecycle` has the rules. This module feeds them and applies the result.

The gate is open while this node has quorum, is ready, and has waited for `delay`. The reconciler
calls `update` whenever quorum or readiness may have changed.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.wire.eligibility import ExclusionCause
from flip.cluster.wire.messages import Status
from flip.process.memories import Memory
from flip.reconciler.candidacy.eligibility import Eligibility
from flip.reconciler.candidacy.lifecycle import (
    Departure,
    Input,
    NodeEvent,
    NodeStage,
    NodeState,
    NodeTick,
    SyncProgress,
    Timing,
    deadline,
    step,
)
from flip.reconciler.cluster.membership import ClusterMembership
from flip.reconciler.local.hook_queue import PassScheduler


class ReadinessMemory(Memory, frozen=True):
    """The state of `Readiness`."""

    state: NodeState = NodeState()


class Readiness:
    """Tracks whether this node may act, from the membership's `has_quorum` and `ready`.

    :param delay: seconds between becoming ready and acting, so that nodes that start together cause
        a single placement.
    :param timeout: seconds without quorum after which this node is isolated.
    :param patience: seconds that a node with quorum may take to become ready before it declares
        itself ineligible.
    :param large: whether the cluster is large. There, a move that is soon reverted costs more than
        it gains: sixty nodes that start on one host would never converge.
    :param new: whether this node may be new, because it has no state from a previous run.
    :param eligibility: receives the exclusion when this node does not become ready.
    """

    def __init__(
        self,
        clock: IReactorTime,
        membership: ClusterMembership,
        scheduler: PassScheduler,
        eligibility: Eligibility,
        *,
        delay: float,
        timeout: float,
        patience: float,
        large: bool,
        new: bool = False,
    ) -> None:
        self.state = NodeState(progress=SyncProgress.NEW if new else SyncProgress.GOOD)
        self._timing = Timing(delay, timeout, patience, large)
        self._vacating: set[str] = set()
        self._clock = clock
        self._membership = membership
        self._scheduler = scheduler
        self._eligibility = eligibility
        self._timers = Timers(clock)

    @property
    def open(self) -> bool:
        """True while this node may acquire and release resources."""
        return self.state.stage is NodeStage.ACTIVE

    @property
    def isolated(self) -> bool:
        """True if this node has been without quorum for `timeout`."""
        return self.state.stage is NodeStage.ISOLATED

    @property
    def leaving(self) -> bool:
        """True while this node is releasing everything."""
        return self.state.departure is not Departure.NONE

    @property
    def exiting(self) -> bool:
        """True if it is leaving because its process is about to exit."""
        return self.state.departure > Departure.REMOVED

    @property
    def has_quorum(self) -> bool:
        """True while this node has quorum."""
        return self._membership.has_quorum

    def check_quorum(self) -> bool:
        """Return `has_quorum` after checking for a stall, for code that runs from its own timer."""
        self._membership.check_stall()
        return self.has_quorum

    def on_quorum(self, observer: Callable[[], None]) -> None:
        """Call `observer` whenever `has_quorum` may have changed."""
        self._membership.on_quorum_change(observer)

    def switch(self, *, delay: float, timeout: float, patience: float, large: bool) -> None:
        """Apply new timeouts, also to the waits that have begun."""
        self._timing = Timing(delay, timeout, patience, large)
        self._schedule()

    def memory(self) -> ReadinessMemory:
        """Return the state for the next run."""
        return ReadinessMemory(self.state)

    def resume(self, memory: ReadinessMemory) -> None:
        """Continue the previous run's isolation, or its wait for it."""
        self._become(step(memory.state, NodeEvent.RESTARTED, self._clock.seconds()))

    def update(self) -> None:
        """Re-evaluate the quorum and readiness state."""
        if self._membership.ready:
            self._feed(NodeEvent.READY)
        else:
            self._feed(NodeEvent.SYNCING if self._membership.has_quorum else NodeEvent.NO_QUORUM)

    def enter(self) -> None:
        """Start acting without waiting for `delay`."""
        self._become(replace(self.state, stage=NodeStage.ACTIVE))

    def leave(self, why: Departure = Departure.REMOVED) -> None:
        """Begin leaving; from here on, the shutdown procedure sets the status."""
        self._feed(why)
        self._scheduler.ask()

    def stay(self) -> None:
        """Cancel `leave`, if its reason was a removal."""
        self._feed(NodeEvent.READMITTED)

    def suspend(self, suspended: bool) -> None:
        """Stop acting, so that peers release nothing to this node; or resume."""
        self._feed(NodeEvent.SUSPENDED if suspended else NodeEvent.UNSUSPENDED)

    def vacate(self, system: str) -> None:
        """Release everything in one system, as if this node were leaving."""
        self._vacating.add(system)
        self._scheduler.ask()

    def reoccupy(self) -> None:
        """Undo `vacate` for all systems."""
        self._vacating.clear()
        self._scheduler.ask()

    def leaves(self, system: str) -> bool:
        """Return whether this node is releasing everything in a system, because it leaves it."""
        return self.leaving or system in self._vacating

    def stop(self) -> None:
        """Cancel the timer."""
        self._timers.stop()

    def _feed(self, input: Input) -> None:
        self._become(step(self.state, input, self._clock.seconds()))

    def _schedule(self) -> None:
        due = deadline(self.state, self._timing)
        if not self._timers.pending(self._tick, due):
            self._timers.clear()
            self._timers.by(due, self._tick, due)

    def _tick(self, due: float) -> None:
        now = max(due, self._clock.seconds())  # rounding may make a timer fire early
        roster = self._membership.roster
        records = (roster[id].record for id in roster.others if roster.present(id))
        replaceable = any(record and record.status == Status.ACTIVE for record in records)
        tick = NodeTick(self._timing, not self._membership.health.keeps_up, replaceable)
        self._become(step(self.state, tick, now))

    def _become(self, state: NodeState) -> None:
        """Apply a state: schedule its timer, and update the eligibility and the gossiped status."""
        before = self.state
        self.state = state
        if state != before:
            self._scheduler.ask()  # first, so that eligibility is published before the gate opens
        self._schedule()
        if state.progress is not before.progress:
            if state.progress is SyncProgress.OVERDUE:
                self._eligibility.add(ExclusionCause.NOT_READY)
            else:
                self._eligibility.remove(ExclusionCause.NOT_READY)
        if state.status is not None and state.status is not before.status:
            self._membership.own.amend(status=state.status)
