"""The state of a health check of any kind, as status, alarms and previews read it."""

from __future__ import annotations

from typing import NamedTuple

from flip.cluster.wire.silences import Silence
from flip.config import Check
from flip.reconciler.checks.states.common import CheckOutcome


class CheckResults(NamedTuple):
    """A snapshot of one health check. The first five fields are those of `CheckState`.

    :ivar routine: see `FailureReport`.
    :ivar unstable: see `ProbeHistory`, also for `ignored_since`.
    :ivar changes_at: when the outcome of a link check changes if the link stays as it is.
    :ivar silence: what peers are told about a plain TCP check.
    :ivar stopped_reacting_at: the target of such a check if `TcpState.has_stopped_reacting`.
    :ivar is_tolerated: whether the check fails, but a stay keeps that from having any effect.
    """

    outcome: CheckOutcome
    since: float
    successes: int = 0
    failures: int = 0
    reason: str = ""
    routine: bool = False
    unstable: bool = False
    ignored_since: float | None = None
    changes_at: float | None = None
    silence: Silence = Silence.NONE
    stopped_reacting_at: str | None = None
    is_tolerated: bool = False

    @property
    def fit(self) -> bool | None:
        """Whether the check counts as passing; None before the first result."""
        return self.outcome.fit

    @property
    def presumed(self) -> bool:
        """Whether the check counts as failed only because of `rise_on_start`."""
        return self.outcome is CheckOutcome.PRESUMED

    def has_stopped_reacting(self, check: Check) -> bool:
        """Return whether a check with the given settings would take a timeout for silence."""
        return check.awaits_reaction and self.stopped_reacting_at == check.target
