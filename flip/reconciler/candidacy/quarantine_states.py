"""The quarantine of one system (R3), as a pure state machine.

A node that fails to hold a resource is ineligible until it shows recovery, because each retry
disrupts clients. `flip.reconciler.candidacy.quarantine` supplies the inputs. A state records when
the wait began, and the times at which it is reviewed follow from the present `retry_after`.

Each quarantine lowers the *trust level* by one, and holding resources for `CALM` restores it:

    trust       meaning
    1           proven: the next quarantine ends with one retry
    0           no history; a cold start that finds a recorded hold makes it 1
    -1          a vacancy ends the quarantine after one period
    -2 or less  that takes 2, 4 ... periods if it could disturb peers; a cold start is quarantined
"""

from __future__ import annotations

import enum
import math

import msgspec
from msgspec.structs import replace

from flip.base.durations import backoff
from flip.cluster.wire.eligibility import ExclusionCause

CALM = 60.0  # seconds of holding resources without failure that count as stable
SOONEST = 1.0  # minimum seconds between reviews of a quarantine
LONGEST = 64  # maximum backoff, in multiples of `retry_after`
PROVEN = 1  # the trust level after a stable period
DISTRUSTED = -2  # at or below this trust level, a quarantine survives a crash
ROUNDING = 1e-6  # the share of a review period by which a timer may fire early


class DryRun(enum.Enum):
    """The progress of the provider's dry runs. The values are stored in restart tickets.

    The caller starts a dry run whenever the state becomes `FIRST` or `REPEATED`.

        UNTRIED -> FIRST       at the first pass of a quarantine for a failing `alive`
        FIRST -> PASSED        or FAILED, by its result
        FAILED -> REPEATED     at each review
        REPEATED -> FAILED     if it fails again; if it passes, the quarantine ends
    """

    UNTRIED = "untried"
    FIRST = "first"  # is running
    PASSED = "passed"  # at once, so dry runs say nothing about this failure
    FAILED = "failed"
    REPEATED = "repeated"  # is running, after a failure


class Free(msgspec.Struct, frozen=True, omit_defaults=True, tag="free"):
    """The stage in which this node is eligible.

    :ivar why: what ended the last quarantine.
    :ivar retrying: whether this is the one retry, which a single failure ends.
    :ivar calm_since: since when this node has held resources without a failure.
    """

    why: str = ""
    retrying: bool = False
    calm_since: float | None = None


class Quarantined(msgspec.Struct, frozen=True, omit_defaults=True, tag="quarantined"):
    """The stage in which this node is ineligible.

    :ivar since: when the quarantine began or, if later, the failed data points were released.
    :ivar reviewed: when it was last reviewed.
    :ivar earned: whether this node is entitled to one retry.
    :ivar held: whether it held anything at the start; if not, any hold is a recovery.
    :ivar claimed: whether it still claims a failed data point.
    """

    cause: ExclusionCause
    since: float
    reviewed: float
    failed: frozenset[str] = frozenset()
    earned: bool = False
    held: bool = False
    claimed: bool = False
    dry_run: DryRun = DryRun.UNTRIED


class QuarantineState(msgspec.Struct, frozen=True, omit_defaults=True):
    """A stage, and the history that outlasts it.

    :ivar trust: `PROVEN` after a stable period, minus one per quarantine since.
    :ivar spent: the health checks and links whose recovery has ended a quarantine since then.
    """

    stage: Free | Quarantined = Free()
    trust: int = 0
    spent: frozenset[str] = frozenset()


class QuarantineEvent(enum.Enum):
    """An input without details."""

    VANISHED = "a resource disappeared"
    FAILURES_CLEARED = "'flip retry'"
    DISABLED = "the system is disabled"
    HOOKS_CHANGED = "the hook or its configuration changed"
    RESTARTED = "a new run or a new reconciler continues this state"
    DRY_RUN_PASSED = "a dry run succeeded"
    DRY_RUN_FAILED = "a dry run failed"


class ColdStart(msgspec.Struct, frozen=True):
    """An input: a start without a memory, at which the journal records a hold or none."""

    held: bool


class GaveUp(msgspec.Struct, frozen=True):
    """An input: a data point keeps failing, and a peer can take over."""

    cause: ExclusionCause
    datum: str
    holds: bool


class Resolved(msgspec.Struct, frozen=True):
    """An input: a health check or link has recovered."""

    subject: str
    message: str


class Claims(msgspec.Struct, frozen=True):
    """An input: this node's claims, at a reconciliation pass.

    :ivar holds: it holds any data point.
    :ivar regained: `alive` has succeeded for a failed data point.
    :ivar claimed: it claims a failed data point.
    :ivar testable: the provider has a dry run.
    """

    holds: bool
    regained: bool
    claimed: bool
    testable: bool


class QuarantineTick(msgspec.Struct, frozen=True):
    """An input: time has passed, or the configuration has changed.

    :ivar steady: the failed data points are held, and have not disappeared for `CALM`.
    :ivar served: a peer serves a failed data point.
    :ivar disturbs: a peer serves any data point, which a new placement could move.
    """

    retry_after: float
    steady: bool
    served: bool
    disturbs: bool


Input = QuarantineEvent | ColdStart | GaveUp | Resolved | Claims | QuarantineTick


def step(state: QuarantineState, input: Input, now: float) -> QuarantineState:
    """Return the state that follows an input."""
    stage = state.stage
    if isinstance(input, QuarantineTick) and now < deadline(state, input.retry_after):
        return state
    if input is QuarantineEvent.FAILURES_CLEARED:
        return QuarantineState(Free(input.value))
    if input is QuarantineEvent.HOOKS_CHANGED or input is QuarantineEvent.DISABLED:
        # The failures of other hooks, or from before a repair, do not count.
        free = stage if isinstance(stage, Free) else Free(input.value)
        return replace(state, stage=free, trust=max(0, state.trust))
    if isinstance(stage, Free):
        return _while_free(state, stage, input, now)
    if isinstance(input, Resolved) and input.subject not in state.spent:
        # The same fault may also have caused the hook failures.
        return QuarantineState(
            Free(f"resolved: {input.message}"), state.trust, state.spent | {input.subject}
        )
    if isinstance(input, QuarantineTick):
        return replace(state, stage=_review(stage, state.trust, input, now))
    return replace(state, stage=_while_quarantined(stage, input, now))


def deadline(state: QuarantineState, retry_after: float) -> float:
    """Return when the next `QuarantineTick` is due; infinity if none is."""
    stage = state.stage
    if isinstance(stage, Free):
        return math.inf if stage.calm_since is None else stage.calm_since + CALM
    if stage.dry_run is DryRun.REPEATED:
        return math.inf
    period = max(SOONEST, retry_after)
    return stage.since + period * (_periods(stage, stage.reviewed, retry_after) + 1)


def _periods(stage: Quarantined, until: float, retry_after: float) -> int:
    """Return the number of whole review periods from `stage.since` to `until`."""
    return int((until - stage.since) / max(SOONEST, retry_after) + ROUNDING)


def _while_free(state: QuarantineState, stage: Free, input: Input, now: float) -> QuarantineState:
    match input:
        case GaveUp(cause, datum, holds):
            earned = state.trust >= PROVEN
            begun = Quarantined(
                cause, since=now, reviewed=now, failed=frozenset({datum}), earned=earned, held=holds
            )
            return replace(state, stage=begun, trust=state.trust - 1)
        case ColdStart() if state.trust <= DISTRUSTED:
            continued = Quarantined(ExclusionCause.ALIVE_FAILED, since=now, reviewed=now)
            return replace(state, stage=continued)
        case ColdStart(held=True) if state.trust == 0:
            return replace(state, trust=PROVEN)
        case QuarantineEvent.VANISHED | Claims(holds=False):
            return replace(state, stage=replace(stage, calm_since=None))
        case Claims() if stage.calm_since is None and (state.trust < PROVEN or stage.retrying):
            return replace(state, stage=replace(stage, calm_since=now))
        case QuarantineTick():  # it is due only after `CALM` without a failure
            return QuarantineState(trust=PROVEN)
    return state


def _while_quarantined(stage: Quarantined, input: Input, now: float) -> Free | Quarantined:
    if input is QuarantineEvent.DRY_RUN_PASSED and stage.dry_run is DryRun.REPEATED:
        return Free(input.value)
    if isinstance(input, QuarantineEvent):
        return replace(stage, dry_run=_DRY_RUNS.get((stage.dry_run, input), stage.dry_run))
    if stage.cause is not ExclusionCause.ALIVE_FAILED:
        return stage  # a successful `alive` says nothing about a resource that disappears later
    if isinstance(input, GaveUp) and input.cause is stage.cause:
        return replace(stage, failed=stage.failed | {input.datum})
    if isinstance(input, Claims):
        return _after_claims(stage, input, now)
    return stage


def _after_claims(stage: Quarantined, claims: Claims, now: float) -> Free | Quarantined:
    """Follow this node's claims during a quarantine for a failing `alive`."""
    holds_for_first_time = claims.holds and not stage.held
    if claims.regained or holds_for_first_time:
        return Free("the resources have started")
    if claims.testable and stage.dry_run is DryRun.UNTRIED:
        stage = replace(stage, dry_run=DryRun.FIRST)
    has_just_released = stage.claimed and not claims.claimed
    if has_just_released:  # only now can the peers acquire them
        stage = replace(stage, since=now, reviewed=now)
    return replace(stage, claimed=claims.claimed)


def _review(stage: Quarantined, trust: int, tick: QuarantineTick, now: float) -> Free | Quarantined:
    """Decide, once per period, whether a quarantine ends."""
    if stage.dry_run is DryRun.FAILED:  # a retry would fail as well, so only a dry run is tried
        return replace(stage, reviewed=now, dry_run=DryRun.REPEATED)
    if stage.earned:
        return Free("retrying once because this node was stable before", retrying=True)
    if stage.cause is ExclusionCause.VANISHING and tick.steady:
        return Free("resources no longer disappear")
    doublings = max(0, -trust - 1)  # one for each trust level below -1
    required_periods = backoff(doublings, first=1, longest=LONGEST) if tick.disturbs else 1
    is_vacant = not (stage.claimed or tick.served)
    if is_vacant and _periods(stage, now, tick.retry_after) >= required_periods:
        return Free("no other node serves the failed resources")
    return replace(stage, reviewed=now)


# The transitions of `Quarantined.dry_run`; any other event leaves it unchanged.
_DRY_RUNS = {
    (DryRun.FIRST, QuarantineEvent.DRY_RUN_PASSED): DryRun.PASSED,
    (DryRun.FIRST, QuarantineEvent.DRY_RUN_FAILED): DryRun.FAILED,
    (DryRun.FIRST, QuarantineEvent.RESTARTED): DryRun.UNTRIED,
    (DryRun.REPEATED, QuarantineEvent.DRY_RUN_FAILED): DryRun.FAILED,
    (DryRun.REPEATED, QuarantineEvent.RESTARTED): DryRun.FAILED,
}
