"""When timeouts stop moving a system's resources (R14), as a pure state machine.

A service that is full does not answer its health check. A move takes the clients along, so the next
owner fails in the same way, and each move breaks the sessions that worked. Only timeouts and
silence count here; a refusal or any other answer has its usual effect.

1. A check is *suspect* if its failures began while this node was an owner.
2. This node is *relieved* when such a check, having timed out, passes only after the resources have
   gone to a peer. It then leaves them there for a *trial*, to see whether that peer does better.
3. A node is *tried* while it is relieved, or a suspect check times out. It gossips that.
4. A relieved owner stays if the peers that would take over are all tried: its timeouts then cost
   it neither its health nor a penalty.

The last peer thus hands the resources back instead of keeping them. It may be frozen, whereas a
relieved node has shown that it works without the load. A relief expires, because a service can also
freeze during a stay. It ends early once the node has borne the load for the length of a trial.

An outage that a standby shares begins no stay: its check is not suspect, and that of the last owner
passes while it still has the resources. Shards have no standby, so such an outage can relieve them.

`flip.reconciler.candidacy.stays` feeds `step`, and applies the result.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from flip.cluster.wire.overloads import RELIEF, Overload

TRIAL = 30.0  # seconds that each further owner gets to fail under the same load


class ProbeTurn(enum.Enum):
    """What a probe has meant for its check."""

    NONE = enum.auto()
    FIRST_FAILURE = enum.auto()  # the probe before it has passed
    SUCCESS = enum.auto()  # it has passed, but the check still counts as timed out
    RECOVERY = enum.auto()  # the check had timed out, and counts as passing again
    DENIAL = enum.auto()  # the check fails, and not only because of timeouts
    PASS = enum.auto()  # the check counted as passing already


class LoadView(NamedTuple):
    """The input: a probe, and the state of the cluster at its end.

    :ivar check: the name of the check.
    :ivar times_out: whether any check of the system counts as timed out or hung.
    :ivar is_owner: whether this node holds or is acquiring any of the system's data points.
    :ivar is_unserved: whether `all_unfit` has made every node release them.
    :ivar is_unshared: whether some peer has done better throughout this node's failure.
    :ivar tried_peers: None while this node cannot rely on the records of its peers.
    :ivar successors: the peers that would take over from this node.
    :ivar is_divided: whether the system spreads its data points, and so the load, among nodes.
    """

    now: float
    check: str
    turn: ProbeTurn
    times_out: bool
    is_owner: bool
    is_unserved: bool = False
    is_unshared: bool = False
    tried_peers: frozenset[str] | None = frozenset()
    successors: frozenset[str] = frozenset()
    is_peer_staying: bool = False
    is_divided: bool = False


class StayState(msgspec.Struct, frozen=True, omit_defaults=True):
    """What the load of one system has done to this node. Restart tickets store it.

    :ivar suspects: the names of the suspect checks.
    :ivar times_out: as in the latest `LoadView`, like `tried_peers`.
    :ivar relieved_at: when this node was last relieved; None once that has expired.
    :ivar trial_ends: the time before which this node does not fail back.
    :ivar defers: whether it does not fail back after that either, because a peer stays.
    :ivar may_stay: whether timeouts have no effect now.
    :ivar bears_since: since when this node has served without a failure, here or on a peer.
    """

    suspects: frozenset[str] = frozenset()
    times_out: bool = False
    tried_peers: frozenset[str] = frozenset()
    relieved_at: float | None = None
    trial_ends: float = 0.0
    defers: bool = False
    may_stay: bool = False
    bears_since: float | None = None

    @property
    def report(self) -> Overload:
        """What peers are told."""
        if self.may_stay and self.times_out:
            return Overload.STAYING
        is_tried = self.relieved_at is not None or (bool(self.suspects) and self.times_out)
        return Overload.TRIED if is_tried else Overload.NONE

    @property
    def waits_until(self) -> float:
        """The time before which this node does not fail back, if nothing changes."""
        if self.defers and self.relieved_at is not None:
            return max(self.trial_ends, self.relieved_at + RELIEF)
        return self.trial_ends

    def unrelieved(self) -> StayState:
        """Return the state without the relief, and without the stay and the wait that need it."""
        return StayState(self.suspects, self.times_out)


def step(state: StayState, view: LoadView) -> StayState:
    """Return the state that follows a probe."""
    state = _after_turn(replace(state, times_out=view.times_out), view)
    state = _after_bearing(state, view)
    if state.relieved_at is None or view.now >= state.relieved_at + RELIEF:
        return state.unrelieved() if state.suspects else StayState()
    if view.tried_peers is None:
        return replace(state, may_stay=state.may_stay and view.is_owner)
    if view.now < state.trial_ends and view.tried_peers - state.tried_peers:
        state = replace(state, trial_ends=view.now + TRIAL)  # for the owner after that peer
    is_waiting = view.turn is ProbeTurn.RECOVERY or view.now < state.waits_until
    is_move_futile = bool(view.tried_peers) and view.successors <= view.tried_peers
    return replace(
        state,
        tried_peers=view.tried_peers,
        defers=is_waiting and view.is_peer_staying and not view.is_divided,
        may_stay=view.is_owner and is_move_futile,
    )


def _after_turn(state: StayState, view: LoadView) -> StayState:
    """Follow which checks are suspect, and begin or void a relief."""
    if view.turn is ProbeTurn.FIRST_FAILURE and view.is_owner:
        return replace(state, suspects=state.suspects | {view.check})
    if view.check not in state.suspects:
        return state
    cleared = replace(state, suspects=state.suspects - {view.check})
    match view.turn:
        case ProbeTurn.DENIAL:
            return cleared.unrelieved()
        case ProbeTurn.RECOVERY if not (view.is_owner or view.is_unserved):
            return _relieved(cleared, view)
        case ProbeTurn.PASS | ProbeTurn.RECOVERY:
            return cleared
        case ProbeTurn.SUCCESS if view.is_owner:  # so the release is not what cures it
            return cleared
        case _:
            return state


def _after_bearing(state: StayState, view: LoadView) -> StayState:
    """End a relief when the overload is over, so that the next hang fails over."""
    if not view.is_owner or state.suspects or view.times_out or view.is_peer_staying:
        return replace(state, bears_since=None)
    if state.bears_since is None:
        return replace(state, bears_since=view.now)
    return state.unrelieved() if view.now >= state.bears_since + TRIAL else state


def _relieved(state: StayState, view: LoadView) -> StayState:
    """Begin a relief, with a trial unless every peer has failed meanwhile."""
    trial_ends = view.now + TRIAL if view.is_unshared else state.trial_ends
    return replace(state, relieved_at=view.now, trial_ends=trial_ends)
