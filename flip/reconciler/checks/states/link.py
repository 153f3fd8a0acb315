"""The state machine of a link check, which does not probe.

Kernel events are its results, and each takes effect once it has lasted for `fall_after` or
`rise_after`. The first result and a missing interface count at once.
"""

from __future__ import annotations

from typing import Self, override

from msgspec.structs import replace

from flip.cluster.wire.eligibility import ExclusionCause
from flip.config import Check
from flip.reconciler.checks.states.common import CheckEffect, CheckOutcome, CheckState, CheckStep


class LinkState(CheckState, frozen=True, kw_only=True):
    """The state of a link check.

    :ivar differs_since: since when the link has contradicted the outcome; None if they agree.
    """

    differs_since: float | None = None

    def changes_at(self, check: Check) -> float | None:
        """Return when the outcome changes if the link stays as it is, or None if it does not.

        The caller must repeat its last `step` at that time.
        """
        if self.differs_since is None:
            return None
        return self.differs_since + (check.fall_after if self.outcome.fit else check.rise_after)

    def step(
        self, check: Check, problem: str | None, now: float, *, missing: bool = False
    ) -> CheckStep[Self]:
        """Take the present state of the link: its problem, or None if it is up.

        :param missing: whether the interface does not exist, which is no flap.
        """
        is_up = problem is None
        outcome = CheckOutcome.PASSING if is_up else CheckOutcome.FAILING
        state = replace(
            self,
            successes=1 if is_up else 0,
            failures=0 if is_up else 1,
            reason=problem or "",
            differs_since=None,
        )
        # A check that was of a different kind may have timed out.
        if outcome is self.outcome or (not is_up and self.outcome is CheckOutcome.TIMED_OUT):
            return CheckStep(state)
        is_first_result = self.outcome is CheckOutcome.UNKNOWN
        confirms_presumption = self.outcome is CheckOutcome.PRESUMED and not is_up
        differs_since = now if self.differs_since is None else self.differs_since
        has_lasted = differs_since + (check.rise_after if is_up else check.fall_after) <= now
        if is_first_result or confirms_presumption or missing or has_lasted:
            return state._become(outcome, now)
        reason = problem or f"{check.target} has not been up for long enough (rise_after)"
        return CheckStep(replace(state, reason=reason, differs_since=differs_since))

    @override
    def effect(self, check: Check) -> CheckEffect:
        effect = super().effect(check)
        if effect.exclusion is not ExclusionCause.CHECK:
            return effect
        if self.differs_since is not None:  # the link is up again
            return effect._replace(proven=False)
        # Peers conclude from LINK that this node's VIPs do not answer.
        return effect._replace(exclusion=ExclusionCause.LINK)
