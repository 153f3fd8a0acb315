"""The lifecycle of a node (R1), as a pure state machine.

A state records when a wait began. Deadlines follow from the present `Timing`, so a changed setting
applies to a running timer.

A node follows the placement only in the stage `ACTIVE`; a departure or an isolation may also make
it release. `flip.reconciler.candidacy.readiness` supplies the inputs, runs the timer and applies
the result.
"""

from __future__ import annotations

import enum
import math

import msgspec
from msgspec.structs import replace

from flip.cluster.wire.messages import Status

GRACE_PERIODS = 6  # timeout multiplier for a slow or new node in a large cluster


class NodeStage(enum.Enum):
    """How far this node is from acting. The values are stored in restart tickets."""

    STARTING = "starting"
    NO_QUORUM = "no quorum"
    ISOLATED = "isolated"  # without quorum for too long
    SYNCING = "syncing"  # has quorum, and waits for the state of its peers
    OPENING = "opening"  # ready, and waiting for `delay` or for the end of an announced restart
    ACTIVE = "active"


class SyncProgress(enum.Enum):
    """How this node has done in becoming ready."""

    NEW = "new"  # it has not been ready, and has no state from a previous run
    GOOD = "good"
    OVERDUE = "overdue"  # it has taken too long, and is ineligible until it is ready


class Departure(enum.IntEnum):
    """Why this node releases everything. A higher value replaces a lower one."""

    NONE = 0
    REMOVED = 1  # from the cluster, or locked out of it; only this can be undone
    DUPLICATE = 2  # an older process has the same node ID
    SHUTDOWN = 3


class NodeState(msgspec.Struct, frozen=True, omit_defaults=True):
    """The state of a node.

    :ivar since: when the stage began.
    :ivar waited: when the present period of waiting for readiness began.
    :ivar periods: the number of that period.
    :ivar suspended: whether a restart is announced.
    """

    stage: NodeStage = NodeStage.STARTING
    progress: SyncProgress = SyncProgress.GOOD
    departure: Departure = Departure.NONE
    suspended: bool = False
    since: float = 0.0
    waited: float = 0.0
    periods: int = 1

    @property
    def status(self) -> Status | None:
        """The status for the peers; None while that is up to the shutdown procedure."""
        if self.departure:
            return None
        return Status.ACTIVE if self.stage is NodeStage.ACTIVE else Status.JOINING


class Timing(msgspec.Struct, frozen=True):
    """The active settings.

    :ivar delay: seconds between becoming ready and acting.
    :ivar timeout: seconds without quorum after which the node is isolated.
    :ivar patience: seconds that a node with quorum may take to become ready.
    :ivar large: whether the cluster is large, so that `patience` may be extended.
    """

    delay: float
    timeout: float
    patience: float
    large: bool


class NodeEvent(enum.Enum):
    """An input without details."""

    NO_QUORUM = "no quorum"
    SYNCING = "has quorum"
    READY = "ready"
    READMITTED = "readmitted"
    SUSPENDED = "restart announced"
    UNSUSPENDED = "restart withdrawn"
    RESTARTED = "restarted"


class NodeTick(msgspec.Struct, frozen=True):
    """An input: time has passed, or the configuration has changed.

    :ivar slow: whether this node fails to keep up with its work.
    :ivar replaceable: whether any peer is active.
    """

    timing: Timing
    slow: bool
    replaceable: bool


Input = NodeEvent | Departure | NodeTick

_CUT_OFF = NodeStage.NO_QUORUM, NodeStage.ISOLATED
_READY = NodeStage.OPENING, NodeStage.ACTIVE


def step(state: NodeState, input: Input, now: float) -> NodeState:
    """Return the state that follows an input."""
    match input:
        case NodeTick():
            return _after_tick(state, input, now)
        case Departure():
            return replace(state, departure=max(state.departure, input))
        case NodeEvent.READMITTED if state.departure is Departure.REMOVED:
            return replace(state, departure=Departure.NONE)
        case NodeEvent.NO_QUORUM if state.stage not in _CUT_OFF:
            return _begin(state, NodeStage.NO_QUORUM, now)
        case NodeEvent.SYNCING if state.stage is not NodeStage.SYNCING:
            return _begin(state, NodeStage.SYNCING, now)
        case NodeEvent.READY if state.stage not in _READY:
            return replace(_begin(state, NodeStage.OPENING, now), progress=SyncProgress.GOOD)
        case NodeEvent.SUSPENDED | NodeEvent.UNSUSPENDED:
            return _set_suspended(state, now, suspended=input is NodeEvent.SUSPENDED)
        case NodeEvent.RESTARTED:
            # The next run has to find its quorum again, but gains no time to do so.
            state = replace(state, suspended=False, departure=Departure.NONE)
            return state if state.stage in _CUT_OFF else NodeState(progress=state.progress)
    return state


def deadline(state: NodeState, timing: Timing) -> float:
    """Return when the next `NodeTick` is due; infinity if none is."""
    return min(_stage_ends(state, timing), _sync_deadline(state, timing))


def _begin(state: NodeState, stage: NodeStage, now: float) -> NodeState:
    return replace(state, stage=stage, since=now, waited=now, periods=1)


def _set_suspended(state: NodeState, now: float, *, suspended: bool) -> NodeState:
    """Announce or withdraw a restart; either returns a ready node to `OPENING`."""
    if state.suspended == suspended:
        return state
    state = replace(state, suspended=suspended)
    return _begin(state, NodeStage.OPENING, now) if state.stage in _READY else state


def _stage_ends(state: NodeState, timing: Timing) -> float:
    if state.stage is NodeStage.NO_QUORUM:
        return state.since + timing.timeout
    if state.stage is NodeStage.OPENING and not state.suspended:
        return state.since + timing.delay
    return math.inf


def _sync_deadline(state: NodeState, timing: Timing) -> float:
    """Return when the present period of waiting for readiness ends; it may be infinite."""
    if state.stage is NodeStage.SYNCING and state.progress is not SyncProgress.OVERDUE:
        return state.waited + timing.patience
    # Without quorum, the peers' failure votes decide. A new node is the exception, because peers
    # whose configuration does not list it yet cannot vote on it.
    if state.stage in _CUT_OFF and state.progress is SyncProgress.NEW:
        return state.waited + timing.timeout
    return math.inf


def _after_tick(state: NodeState, tick: NodeTick, now: float) -> NodeState:
    if now >= _stage_ends(state, tick.timing):
        stage = NodeStage.ACTIVE if state.stage is NodeStage.OPENING else NodeStage.ISOLATED
        state = replace(state, stage=stage)
    if now < _sync_deadline(state, tick.timing):
        return state
    # This node has not become ready in time. In a large cluster, it gets more time if no peer could
    # replace it, and a limited number of further periods if it is new or slow.
    if tick.timing.large and not tick.replaceable:
        return replace(state, waited=now, periods=1)
    exempt = state.progress is SyncProgress.NEW or tick.slow
    if tick.timing.large and exempt and state.periods < GRACE_PERIODS:
        return replace(state, waited=now, periods=state.periods + 1)
    return replace(state, progress=SyncProgress.OVERDUE)
