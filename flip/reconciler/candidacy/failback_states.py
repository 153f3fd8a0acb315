"""The failback of one system, as a pure state machine.

`flip.reconciler.candidacy.failback` has the policy, feeds `step`, and applies the result.

    from                 to         when
    any                  ABSENT     this node cannot serve, unless it is merely slow to start
    ABSENT               RETURNING  it can serve again
    any but ABSENT       RETURNING  it was voted down, or its penalty has fallen
    STARTING, RETURNING  WAITING    it finds peers serving, the *incumbents*
    STARTING, RETURNING  ELIGIBLE   it finds none, or `failback` is "auto"
    WAITING              ELIGIBLE   no incumbent is fit any more, or the time has passed
    any but ABSENT       ELIGIBLE   an operator undrains it, or moves a data point to it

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

from flip.cluster.wire.eligibility import EligibilityState

EARLY = 1e-6  # seconds by which rounding may make a timer fire before its deadline


class FailbackStage(enum.IntEnum):
    """How far this node is from being eligible. The values are stored in restart tickets."""

    ELIGIBLE = 0
    STARTING = 1  # it is not known yet whether peers were serving before this run began
    ABSENT = 2  # this node cannot serve
    RETURNING = 3  # it can again, and it is not known yet which peers serve
    WAITING = 4  # it leaves the resources to the peers that it found serving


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
    UNDRAINED = "undrained"  # by `flip undrain` or `flip move`


class OwnHealth(msgspec.Struct, frozen=True):
    """An input: this node's own eligibility state and penalty."""

    eligibility: EligibilityState
    penalty: int
    view: PeerKnowledge


class Peers(msgspec.Struct, frozen=True):
    """An input: the state of the peers, and the setting that is in force.

    :ivar failback: the seconds to wait: 0 for "auto" without damping, infinity for "manual".
    :ivar able: whether this node is known to be able to serve.
    :ivar fit: the eligible peers and stand-ins whose penalty is not higher than this node's, or
        that are on trial (R14).
    :ivar serving: the peers that serve, or may.
    :ivar senior: the peers that were active before this run joined.
    :ivar equals: the returned peers, if this node is a stand-in. They may be waiting for it, so it
        does not wait for them; otherwise both would remain ineligible.
    :ivar is_damped: whether flap damping applies now.
    """

    now: float
    failback: float
    view: PeerKnowledge
    able: bool
    fit: frozenset[str]
    serving: frozenset[str]
    senior: frozenset[str]
    equals: frozenset[str] = frozenset()
    is_damped: bool = False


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
    if input is FailbackEvent.VOTED_DOWN:
        return state.at(FailbackStage.RETURNING)
    return state.at(FailbackStage.ELIGIBLE)


def _after_health(state: FailbackState, health: OwnHealth) -> FailbackState:
    """Follow this node's own health: a failure is an absence, and its end is a return."""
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
    if promoted or state.stage is FailbackStage.ABSENT:
        return state.at(FailbackStage.RETURNING)
    return state


def _after_peers(state: FailbackState, peers: Peers) -> FailbackState:
    """Begin a wait if peers are serving, or end one whose time or peers are gone."""
    if state.stage not in PENDING or peers.view in (PeerKnowledge.STALE, PeerKnowledge.UNHEARD):
        return state
    state = replace(state, incumbents=state.incumbents - peers.equals)
    if state.stage is FailbackStage.WAITING:
        return _while_waiting(state, peers)
    if not peers.able:
        return state
    incumbents = (peers.serving & peers.fit) - peers.equals
    if state.stage is FailbackStage.STARTING:
        incumbents &= peers.senior
    # Only the prevailing configuration can tell that there is nothing to wait for.
    is_current = peers.view is PeerKnowledge.CURRENT
    if is_current and (not incumbents or not peers.failback):
        return state.at(FailbackStage.ELIGIBLE)
    if not incumbents:
        return state
    return FailbackState(FailbackStage.WAITING, state.penalty, peers.now, incumbents)


def _while_waiting(state: FailbackState, peers: Peers) -> FailbackState:
    """End a wait whose incumbents are gone, or whose time has passed."""
    if peers.is_damped:
        state = replace(state, incumbents=state.incumbents | (peers.fit - peers.equals))
    if state.incumbents.isdisjoint(peers.fit):
        return state.at(FailbackStage.ELIGIBLE)
    # A newer configuration may have a longer `failback`, so the time counts only under this one.
    has_elapsed = peers.now >= state.since + peers.failback - EARLY
    if has_elapsed and peers.view is PeerKnowledge.CURRENT:
        return state.at(FailbackStage.ELIGIBLE)
    return state


def excluded_until(state: FailbackState, failback: float, view: PeerKnowledge) -> float:
    """Return the time until which this node declares itself returned.

    That is infinity for no limit, and minus infinity if it is not excluded.
    """
    if failback and state.stage is FailbackStage.WAITING:
        return state.since + failback
    undecided = (state.stage, view) in (
        (FailbackStage.RETURNING, PeerKnowledge.STALE),
        (FailbackStage.RETURNING, PeerKnowledge.UNHEARD),
        (FailbackStage.STARTING, PeerKnowledge.UNHEARD),
    )
    return math.inf if failback and undecided else -math.inf


def wait_length(state: FailbackState, failback: float, damped_until: float, now: float) -> float:
    """Return the seconds of the present wait, or of one that would begin now."""
    since = state.since if state.stage is FailbackStage.WAITING else now
    return max(failback, damped_until - since)


def inherit(origins: Iterable[FailbackState], node: FailbackStage) -> FailbackState:
    """Return a system's state after a configuration change, which is never a return by itself.

    :param origins: the states of the systems that it continues; none if it is new.
    :param node: the stage of this node as a whole, which is not `ELIGIBLE` while it catches up
        with the changes of an absence.
    """
    return max(origins, key=lambda state: (state.stage, state.since), default=FailbackState(node))
