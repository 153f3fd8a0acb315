"""Decides which probes reach the state machine of a check, and tracks the recent ones.

- A failure during a stall of this node says nothing about the service and is ignored, but at most
  `fall` times in a row, so that constant stalls cannot hide a real failure.
- While an operator has paused the system, results are void, except those of a role check and those
  that decide the first outcome. Void failures only set `ignored_since`, for an alarm.
- A check that counts as passing is unstable while many of its recent probes have failed. That only
  raises an alarm.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

import msgspec
from msgspec.structs import replace

from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Check
from flip.errors import CheckFailed, CheckTimedOut, NoReaction, StandbyAnswer
from flip.reconciler.checks.states.common import CheckEffect
from flip.reconciler.checks.states.kinds import ProbingState
from flip.reconciler.checks.states.tcp import TcpState

RECENT_PROBES = 60
UNSTABLE_FROM = 12  # failures among the recent probes
STABLE_BELOW = 3


class ProbeHistory(msgspec.Struct, frozen=True, kw_only=True):
    """What is known about a check's probes, besides the state that they have led to.

    :ivar excused: the failures since the last success that were ignored because of stalls.
    :ivar ignored_since: since when only a pause has kept failures from excluding the node. It ends
        with a success, or when the check counts as failed after the pause.
    :ivar passes_in_pause: whether all probes have succeeded since a void one.
    :ivar recent_failures: a bit for each recent probe since the outcome last changed, which is set
        for a failure. The lowest bit is the latest probe.
    :ivar unstable: whether the check counts as passing, but often fails.
    """

    excused: int = 0
    ignored_since: float | None = None
    passes_in_pause: bool = False
    recent_failures: int = 0
    unstable: bool = False

    def with_probe(self, *, has_failed: bool) -> ProbeHistory:
        """Return the history with one more of the recent probes of a passing check."""
        recent = (self.recent_failures << 1 | has_failed) % 2**RECENT_PROBES
        if has_failed:  # this may be the beginning of a fall, so only a success decides
            return replace(self, recent_failures=recent)
        threshold = STABLE_BELOW if self.unstable else UNSTABLE_FROM
        return replace(self, recent_failures=recent, unstable=recent.bit_count() >= threshold)

    def without_recent_probes(self) -> ProbeHistory:
        """Return the history of a check whose outcome or probe has just changed."""
        return replace(self, recent_failures=0, unstable=False)

    def qualify(self, effect: CheckEffect) -> CheckEffect:
        """Return a state's effect, marked as unproven if only a pause keeps the check failing."""
        if self.passes_in_pause and effect.exclusion is ExclusionCause.CHECK:
            return effect._replace(proven=False)
        return effect


class ProbeView(NamedTuple):
    """The input: the result of a probe, and its circumstances.

    :ivar error: its failure, or None on success.
    :ivar stalled: whether it has failed during a stall of this node.
    :ivar paused: whether the system was paused while it ran.
    :ivar in_maintenance: whether planned work explains its failure.
    :ivar is_stuck: whether it counts as a failure because it is still running.
    """

    error: CheckFailed | None
    now: float
    stalled: bool = False
    paused: bool = False
    in_maintenance: bool = False
    is_stuck: bool = False


class Treatment(enum.Enum):
    """What has become of a probe's result."""

    VOID = enum.auto()  # because of a pause
    EXCUSED = enum.auto()  # because of a stall
    COUNTED = enum.auto()
    DECISIVE = enum.auto()  # it has changed the outcome


class CountedProbe(NamedTuple):
    """The output of `count_probe`.

    :ivar error: the failure as the check has understood it; see `TcpState.note_reaction`.
    """

    state: ProbingState
    history: ProbeHistory
    treatment: Treatment
    error: CheckFailed | None


def count_probe(
    state: ProbingState, history: ProbeHistory, check: Check, view: ProbeView
) -> CountedProbe:
    """Return the state and the history that follow from a probe."""
    is_void = view.paused and check.pausable and not state.outcome.is_undecided
    if not view.is_stuck:
        if isinstance(state, TcpState):
            state, error = state.note_reaction(check, view.error)
            view = view._replace(error=error)
        passes_in_pause = view.error is None and (is_void or history.passes_in_pause)
        history = replace(history, passes_in_pause=passes_in_pause)
    if is_void:
        history = _note_void(history, check, view)
        return CountedProbe(state.uncounted(), history, Treatment.VOID, view.error)
    state, history, treatment = _step_unless_excused(state, history, check, view)
    if state.outcome.fit:
        is_explained = view.stalled or view.in_maintenance
        history = history.with_probe(has_failed=view.error is not None and not is_explained)
    if view.error is None or not state.outcome.fit:
        history = replace(history, ignored_since=None)
    return CountedProbe(state, history, treatment, view.error)


def _note_void(history: ProbeHistory, check: Check, view: ProbeView) -> ProbeHistory:
    """Update `ignored_since` after a result that a pause has voided."""
    if view.error is None:
        return replace(history, ignored_since=None)
    penalty = check.demotion(timed_out=isinstance(view.error, CheckTimedOut))
    would_exclude = penalty is None and not isinstance(view.error, NoReaction)
    if would_exclude and history.ignored_since is None:
        return replace(history, ignored_since=view.now)
    return history


def _step_unless_excused(
    state: ProbingState, history: ProbeHistory, check: Check, view: ProbeView
) -> tuple[ProbingState, ProbeHistory, Treatment]:
    """Pass a result to the state machine, unless it is a failure that a stall excuses."""
    is_excusable = history.excused < check.fall and not isinstance(view.error, StandbyAnswer)
    if view.error is None:
        history = replace(history, excused=0)
    elif view.stalled and is_excusable:
        return state, replace(history, excused=history.excused + 1), Treatment.EXCUSED
    step = state.step(check, view.error, view.now)
    if step.changed:
        return step.state, history.without_recent_probes(), Treatment.DECISIVE
    return step.state, history, Treatment.COUNTED
