"""The course of a configuration mismatch (R7), as a pure state machine.

`flip.reconciler.outdated.config_ranks` holds the state, and `flip.reconciler.cluster.mismatch`
supplies the inputs and runs the timers.
"""

from __future__ import annotations

import enum
import math

import msgspec
from msgspec.structs import replace


class MismatchStage(enum.Enum):
    """How long the present nodes have been running different configurations."""

    AGREED = "agreed"
    ACTIVATING = "activating"  # a revision is new, and its releases may leave data points vacant
    ROLLING_OUT = "rolling out"  # peers may still be about to activate it
    OVERDUE = "overdue"  # the time for a rollout has ended; the next comparison decides
    PERSISTING = "persisting"  # the nodes no longer wait for each other


ROLLOUT_STAGES = (MismatchStage.ACTIVATING, MismatchStage.ROLLING_OUT)


class MismatchState(msgspec.Struct, frozen=True):
    """A stage, and what this node remembers of the mismatch.

    :ivar agreed_since: when the configurations last converged, or when any node was first known to
        run this one if that was later; infinite during a mismatch.
    :ivar separated: whether peers that are ahead may hold what this node holds, because either side
        has acted while it took the other to be down.
    :ivar resumed: whether the stage is the previous run's, and some peer is not known yet.
    """

    stage: MismatchStage = MismatchStage.AGREED
    agreed_since: float = 0.0
    separated: bool = False
    resumed: bool = False


class MismatchEvent(enum.Enum):
    """An input without details."""

    VACANCY_ENDED = "the time for which a revision may leave data points vacant has ended"
    ROLLOUT_ENDED = "the time for a rollout has ended"
    OUTAGE = "waiting for the rollout keeps a data point unserved"
    SEPARATED = "this node was voted down, or all peers that are ahead were"
    UP_TO_DATE = "this node is ready, and no present peer is ahead of it"


class Activated(msgspec.Struct, frozen=True):
    """An input: this node has begun to run a configuration with a different digest."""

    now: float


class Compared(msgspec.Struct, frozen=True):
    """An input: the result of comparing the configurations of the present nodes.

    :ivar converging: whether there is a rollout to wait for, rather than files that differ.
    :ivar all_known: whether the claims of every present peer are known.
    :ivar caught_up: whether a peer has just become known to run this node's configuration. Until
        then, it may have granted leases under an earlier one, even while it was voted down (E16).
    """

    now: float
    differs: bool
    converging: bool
    all_known: bool
    caught_up: bool = False


class Resumed(msgspec.Struct, frozen=True):
    """An input: the state of the previous run, after a graceful restart."""

    stage: MismatchStage
    agreed_since: float


MismatchInput = MismatchEvent | Activated | Compared | Resumed

_TRANSITIONS = {
    (MismatchStage.ACTIVATING, MismatchEvent.VACANCY_ENDED): MismatchStage.ROLLING_OUT,
    (MismatchStage.ACTIVATING, MismatchEvent.ROLLOUT_ENDED): MismatchStage.OVERDUE,
    (MismatchStage.ROLLING_OUT, MismatchEvent.ROLLOUT_ENDED): MismatchStage.OVERDUE,
    (MismatchStage.ACTIVATING, MismatchEvent.OUTAGE): MismatchStage.PERSISTING,
    (MismatchStage.ROLLING_OUT, MismatchEvent.OUTAGE): MismatchStage.PERSISTING,
}


def step(state: MismatchState, input: MismatchInput) -> MismatchState:
    """Return the state that follows an input."""
    if isinstance(input, Compared):
        return _after_comparison(state, input)
    if isinstance(input, Activated):
        return replace(state, agreed_since=input.now)
    if isinstance(input, Resumed):
        differed = input.agreed_since == math.inf
        return replace(state, stage=input.stage, agreed_since=input.agreed_since, resumed=differed)
    if input is MismatchEvent.SEPARATED:
        return replace(state, separated=True)
    if input is MismatchEvent.UP_TO_DATE:
        return replace(state, separated=False)
    return replace(state, stage=_TRANSITIONS.get((state.stage, input), state.stage))


def _after_comparison(state: MismatchState, compared: Compared) -> MismatchState:
    if compared.all_known:
        state = replace(state, resumed=False)
    if compared.differs:
        stage = _during_mismatch(state.stage, converging=compared.converging)
        return replace(state, stage=stage, agreed_since=math.inf)
    if state.resumed:
        return state  # the peer that differed may be among those that are not known yet
    has_just_converged = compared.caught_up or state.agreed_since == math.inf
    since = compared.now if has_just_converged else state.agreed_since
    return replace(state, stage=MismatchStage.AGREED, agreed_since=since)


def _during_mismatch(stage: MismatchStage, *, converging: bool) -> MismatchStage:
    if not converging or stage is MismatchStage.OVERDUE:
        return MismatchStage.PERSISTING
    return MismatchStage.ACTIVATING if stage is MismatchStage.AGREED else stage
