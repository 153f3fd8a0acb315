"""The state machine of a plain TCP check, which also notes whether its service reacts.

The check passes without a reaction until its service has reacted once, in any run. After that,
`fall` probes without one mean that the service is hung, which `flip.reconciler.checks.silence`
ranks. Such probes and other failures end each other's series, and `rise` of them end an exclusion.
All other results count as in `flip.reconciler.checks.states.probe`.
"""

from __future__ import annotations

from typing import Self, override

from msgspec.structs import replace

from flip.cluster.wire.silences import Silence
from flip.config import Check
from flip.errors import CheckFailed, CheckTimedOut, NoReaction
from flip.reconciler.checks.states.common import CheckOutcome, CheckStep
from flip.reconciler.checks.states.probe import ProbeState


class TcpState(ProbeState, frozen=True, kw_only=True):
    """The state of a plain TCP check.

    :ivar reacted_at: the check's target, once the service has reacted there.
    :ivar unreacting: whether the last probe had no reaction.
    :ivar silences: the number of consecutive failures for lack of a reaction.
    """

    reacted_at: str = ""
    unreacting: bool = False
    silences: int = 0

    @property
    def silence(self) -> Silence:
        """What peers are told about the service."""
        if self.outcome is CheckOutcome.HUNG:
            return Silence.HUNG
        return Silence.UNCONFIRMED if self.unreacting else Silence.NONE

    @property
    def has_stopped_reacting(self) -> bool:
        """Whether a timeout counts as silence, because probes fill the queue of a hung service."""
        return bool(self.reacted_at) and self.unreacting

    def note_reaction(
        self, check: Check, error: CheckFailed | None
    ) -> tuple[Self, CheckFailed | None]:
        """Record whether a probe had a reaction; return the new state and the result for `step`."""
        if self.has_stopped_reacting and isinstance(error, CheckTimedOut):
            error = NoReaction(error.details)
        reacted_at = check.target if error is None else self.reacted_at
        unreacting = isinstance(error, NoReaction)
        state = replace(self, reacted_at=reacted_at, unreacting=unreacting)
        return state, None if unreacting and not reacted_at else error

    def with_reactions_for(self, check: Check) -> Self:
        """Return the same state, without reactions that say nothing about these settings."""
        if check.awaits_reaction and self.reacted_at in ("", check.target):
            return self
        state = replace(self, reacted_at="", unreacting=False)
        if self.outcome is CheckOutcome.HUNG:
            return replace(state.uncounted(), outcome=CheckOutcome.PASSING, reason="")
        return state

    @override
    def step(self, check: Check, error: CheckFailed | None, now: float) -> CheckStep[Self]:
        if error is None:
            return self._after_success(check, now)
        is_silence = isinstance(error, NoReaction)
        continues_series = is_silence == bool(self.silences)
        state = self if continues_series else self.uncounted()
        if is_silence:
            return state._after_silence(check, error, now)
        return state._after_failure(check, error, now)

    def _after_silence(self, check: Check, error: CheckFailed, now: float) -> CheckStep[Self]:
        state = replace(self._with_failure(error.details), silences=self.failures + 1)
        needed = check.fall if self.outcome is CheckOutcome.PASSING else check.rise
        is_due = self.outcome is CheckOutcome.UNKNOWN or state.silences >= needed
        if is_due and self.outcome is not CheckOutcome.HUNG:
            return state._become(CheckOutcome.HUNG, now)
        return CheckStep(state)

    @override
    def demotion(self, check: Check) -> int | None:
        if self.outcome is CheckOutcome.HUNG:
            return 0  # `SilenceRanking` imposes a penalty, depending on the peers
        return super().demotion(check)

    @override
    def uncounted(self) -> Self:
        return replace(super().uncounted(), silences=0)
