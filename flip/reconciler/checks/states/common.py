"""What the states of all kinds of health check have in common."""

from __future__ import annotations

import enum
from typing import NamedTuple, Self

import msgspec
from msgspec.structs import replace

from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Check

UNPROVEN = "it has not passed for long enough since this node started (rise_on_start)"


class CheckOutcome(enum.Enum):
    """What a check has concluded from its results."""

    UNKNOWN = enum.auto()  # it has no result yet
    PASSING = enum.auto()
    FAILING = enum.auto()  # for a role check: the service is a standby
    PRESUMED = enum.auto()  # it counts as failed only because of `rise_on_start`
    TIMED_OUT = enum.auto()  # a check without a role fails, but only because of timeouts
    HUNG = enum.auto()  # a plain TCP check fails, but only for lack of a reaction
    SILENT = enum.auto()  # a role check gets no answer

    @property
    def fit(self) -> bool | None:
        """Whether the check counts as passing; None before the first result."""
        return None if self is CheckOutcome.UNKNOWN else self is CheckOutcome.PASSING

    @property
    def is_unanswered(self) -> bool:
        """Whether a check without a role fails only by timeouts or silence, as load can cause."""
        return self in (CheckOutcome.TIMED_OUT, CheckOutcome.HUNG)

    @property
    def is_undecided(self) -> bool:
        """Whether no result has set the outcome yet."""
        return self in (CheckOutcome.UNKNOWN, CheckOutcome.PRESUMED)


class CheckEffect(NamedTuple):
    """What a check does to this node's eligibility. The default is that of a passing check.

    :ivar exclusion: why the node may not serve the system; None if it may.
    :ivar penalty: the amount by which the node is demoted.
    :ivar proven: False if the check excludes the node although the service may work.
    """

    exclusion: ExclusionCause | None = None
    penalty: int = 0
    proven: bool = True


class CheckStep[S](NamedTuple):
    """The state that follows from a result.

    :ivar changed: whether the check has a new outcome that must be reported.
    """

    state: S
    changed: bool = False


class CheckState(msgspec.Struct, frozen=True, kw_only=True):
    """The part of the state that every kind of check has.

    :ivar since: when the last change of the outcome was reported, on the reactor's clock.
    :ivar successes: the number of consecutive successes; `failures` is the counterpart.
    :ivar reason: the reason for the last failure; empty after a success.
    """

    outcome: CheckOutcome = CheckOutcome.UNKNOWN
    since: float
    successes: int = 0
    failures: int = 0
    reason: str = ""

    def demotion(self, check: Check) -> int | None:
        """Return the penalty for failing as the check now does; None if that excludes the node."""
        return check.demotion(timed_out=self.outcome is CheckOutcome.TIMED_OUT)

    def effect(self, check: Check) -> CheckEffect:
        """Return the effect of this state; a node acquires nothing before the first result."""
        if self.outcome is CheckOutcome.PASSING:
            return CheckEffect()
        if self.outcome is CheckOutcome.UNKNOWN:
            return CheckEffect(ExclusionCause.UNCHECKED)
        penalty = self.demotion(check)
        if penalty is not None:
            return CheckEffect(penalty=penalty)
        return CheckEffect(ExclusionCause.CHECK, proven=self.outcome is not CheckOutcome.PRESUMED)

    def uncounted(self) -> Self:
        """Return the same state, at the beginning of a new series of results."""
        return replace(self, successes=0, failures=0)

    def _become(self, outcome: CheckOutcome, now: float) -> CheckStep[Self]:
        return CheckStep(replace(self, outcome=outcome, since=now), changed=True)

    def _with_failure(self, reason: str) -> Self:
        return replace(self, successes=0, failures=self.failures + 1, reason=reason)

    def _after_success(self, check: Check, now: float) -> CheckStep[Self]:
        """Count a successful probe; the first result or `rise` successes make the check pass."""
        state = replace(self.uncounted(), successes=self.successes + 1, reason="")
        has_risen = self.outcome is not CheckOutcome.PASSING and state.successes >= check.rise
        if self.outcome is CheckOutcome.UNKNOWN or has_risen:
            return state._become(CheckOutcome.PASSING, now)
        if self.outcome is CheckOutcome.PRESUMED:
            return CheckStep(replace(state, reason=UNPROVEN))
        return CheckStep(state)
