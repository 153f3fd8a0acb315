"""The state machine of an ordinary check, which probes a program, a URL or a TCP service.

- The first result takes effect immediately. With `rise_on_start`, only a failure does.
- After that, `fall` consecutive failures make the check fail, and `rise` consecutive successes make
  it pass. A dead port (see `flip.reconciler.checks.dead_ports`) makes it fail at once.
- A failing check has timed out until `fall` of its consecutive failures were not timeouts. Only
  then does a check with a `timeout_penalty` exclude the node, and no timeout reverses that.
"""

from __future__ import annotations

from typing import Self, override

from msgspec.structs import replace

from flip.config import Check
from flip.errors import CheckFailed, CheckTimedOut, DeadPort
from flip.reconciler.checks.states.common import CheckOutcome, CheckState, CheckStep


class ProbeState(CheckState, frozen=True, kw_only=True):
    """The state of an ordinary check.

    :ivar denials: how many of the `failures` were not timeouts.
    """

    denials: int = 0

    def step(self, check: Check, error: CheckFailed | None, now: float) -> CheckStep[Self]:
        """Count the result of a probe: its failure, or None on success."""
        if error is None:
            return self._after_success(check, now)
        return self._after_failure(check, error, now)

    def _after_failure(self, check: Check, error: CheckFailed, now: float) -> CheckStep[Self]:
        state = self._with_failure(error.details)
        if not isinstance(error, CheckTimedOut):
            state = replace(state, denials=state.denials + 1)
        counts_at_once = self.outcome.is_undecided or isinstance(error, DeadPort)
        needed = 1 if counts_at_once else check.fall
        if self.outcome is CheckOutcome.FAILING or state.failures < needed:
            return CheckStep(state)
        outcome = CheckOutcome.FAILING if state.denials >= needed else CheckOutcome.TIMED_OUT
        # Without a `timeout_penalty`, both outcomes have the same effect.
        is_same_failure = self.outcome is CheckOutcome.TIMED_OUT and check.timeout_penalty is None
        if outcome is self.outcome or is_same_failure:
            return CheckStep(replace(state, outcome=outcome))
        return state._become(outcome, now)

    @override
    def uncounted(self) -> Self:
        return replace(super().uncounted(), denials=0)
