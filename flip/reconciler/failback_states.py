"""The failback policy for one system, as a pure state machine.

A state holds only facts: when this node returned, and which peers it found serving. Whether these
exclude it follows from the present `failback` setting, so a changed setting applies at once, and
the state can be handed to the next run unchanged.
"""

from __future__ import annotations

import enum
import math
from collections.abc import Iterable

import msgspec
from msgspec.structs import replace

from flip.wire.eligibility import EligibilityState

EARLY = 1e-6  # seconds by which rounding may make a timer fire before its deadline


class FailbackStage(enum.IntEnum):
    """How far this node is from being eligible. The values are stored in restart tickets."""

    ELIGIBLE = 0
    STARTING = 1  # it is not known yet whether peers were serving before this run began
    ABSENT = 2  # this node cannot serve
    RETURNING = 3  # it can again, and it is not known yet which peers serve
    WAITING = 4


class FailbackState(msgspec.Struct, frozen=True, omit_defaults=True):
    """This node's failback state for one system.

    :ivar penalty: this node's penalty, as last seen.
    :ivar since: when the wait began.
    :ivar incumbents: the peers that were serving then.
    """

    stage: FailbackStage = FailbackStage.ELIGIBLE
    penalty: int = 0
    since: float = 0.0
    incumbents: frozenset[str] = frozenset()

    def at(self, stage: FailbackStage) -> FailbackState:
        """Return the state in a stage without a wait."""
        return FailbackState(stage, self.penalty)


class PeerKnowledge(enum.Enum):
    """How far this node can rely on what it knows of the cluster."""

    STALE = "stale"  # the initial sync has not finished
    UNHEARD = "unheard"  # a witness has made this node ready before any peer's record arrived
    OUTRANKED = "outranked"  # a peer runs a newer configuration, whose settings will apply
    CURRENT = "current"


class FailbackEvent(enum.Enum):
    """An input without details."""

    VOTED_DOWN = "voted down"
    UNDRAINED = "undrained"


class OwnHealth(msgspec.Struct, frozen=True):
    """An input: this node's own eligibility state and penalty."""

    eligibility: EligibilityState
    penalty: int
    view: PeerKnowledge


class Peers(msgspec.Struct, frozen=True):
    """An input: the state of the peers, and the setting that is in force.

    :ivar failback: the seconds to wait: 0 for "auto", infinity for "manual".
    :ivar able: whether this node is known to be able to serve.
    :ivar fit: the eligible peers whose penalty is not higher than this node's.
    :ivar serving: the peers that serve, or may.
    :ivar senior: the peers that were active before this run joined.
    """

    now: float
    failback: float
    view: PeerKnowledge
    able: bool
    fit: frozenset[str]
    serving: frozenset[str]
    senior: frozenset[str]


Input = FailbackEvent | OwnHealth | Peers

# The stages that `Peers` can end.
PENDING = frozenset({FailbackStage.STARTING, FailbackStage.RETURNING, FailbackStage.WAITING})


def step(state: FailbackState, input: Input) -> FailbackState:
    """Return the state that follows an input."""
    if isinstance(input, OwnHealth):
        return _after_health(state, input)
    if isinstance(input, Peers):
        return _after_peers(state, input)
    if state.stage is FailbackStage.ABSENT:
        return state  # the policy applies when this node recovers
    return state.at(
        FailbackStage.RETURNING if input is FailbackEvent.VOTED_DOWN else FailbackStage.ELIGIBLE
    )


def _after_health(state: FailbackState, health: OwnHealth) -> FailbackState:
    promoted = health.penalty < state.penalty
    state = replace(state, penalty=health.penalty)
    if health.eligibility is EligibilityState.UNKNOWN:
        return state
    if state.stage is FailbackStage.STARTING and (
        health.view is PeerKnowledge.STALE or health.eligibility is EligibilityState.FAILING
    ):
        return state  # a slow start is not an absence, because the peers may be starting too
    if health.eligibility >= EligibilityState.FAILING:
        return state.at(FailbackStage.ABSENT)
    return (
        state.at(FailbackStage.RETURNING)
        if promoted or state.stage is FailbackStage.ABSENT
        else state
    )


def _after_peers(state: FailbackState, peers: Peers) -> FailbackState:
    if state.stage not in PENDING or peers.view in (PeerKnowledge.STALE, PeerKnowledge.UNHEARD):
        return state
    # Only the prevailing configuration can tell that there is nothing to wait for.
    decided = state.at(FailbackStage.ELIGIBLE) if peers.view is PeerKnowledge.CURRENT else state
    if state.stage is FailbackStage.WAITING:
        if state.incumbents.isdisjoint(peers.fit):
            return state.at(FailbackStage.ELIGIBLE)
        return decided if peers.now >= state.since + peers.failback - EARLY else state
    if not peers.able:
        return state
    incumbents = peers.serving & peers.fit
    if state.stage is FailbackStage.STARTING:
        incumbents &= peers.senior
    if not incumbents or (not peers.failback and peers.view is PeerKnowledge.CURRENT):
        return decided
    return FailbackState(FailbackStage.WAITING, state.penalty, peers.now, incumbents)


def excluded_until(state: FailbackState, failback: float, view: PeerKnowledge) -> float:
    """Return the time until which this node declares itself returned; it may be infinite."""
    if failback and state.stage is FailbackStage.WAITING:
        return state.since + failback
    undecided = (state.stage, view) in (
        (FailbackStage.RETURNING, PeerKnowledge.STALE),
        (FailbackStage.RETURNING, PeerKnowledge.UNHEARD),
        (FailbackStage.STARTING, PeerKnowledge.UNHEARD),
    )
    return math.inf if failback and undecided else -math.inf


def inherit(origins: Iterable[FailbackState], node: FailbackStage) -> FailbackState:
    """Return a system's state after a configuration change, which is never a return by itself.

    :param origins: the states of the systems that it continues; none if it is new.
    :param node: the stage of this node as a whole, which is not `ELIGIBLE` while it catches up
        with the changes of an absence.
    """
    return max(origins, key=lambda one: (one.stage, one.since), default=FailbackState(node))
