"""The state of a health check, whose terms `flip.reconciler.checks.check` defines."""

from __future__ import annotations

from typing import NamedTuple

from flip.cluster.wire.silences import Silence
from flip.config import Check
from flip.process.memories import Memory

RECENT_PROBES = 60
UNSTABLE_FROM = 12  # failures among the recent probes
STABLE_BELOW = 3


class CheckResults(NamedTuple):
    """The current state of one health check.

    :ivar fit: whether the check counts as passing; None before the first result.
    :ivar since: when `fit` last changed, on the reactor's clock.
    :ivar successes: the number of consecutive successes; `failures` is the counterpart.
    :ivar reason: the reason for the last failure; empty after a success.
    :ivar presumed: whether the check counts as failed only because of `rise_on_start`.
    :ivar differs_since: since when a link's state has contradicted `fit`; None if they agree.
    :ivar silent: whether a role check does not pass for lack of an answer.
    :ivar denials: how many of the `failures` were not timeouts or, in a role check, were answers.
    :ivar unanswered: the number of a role check's consecutive probes without an answer, or of a
        plain TCP check's without a reaction.
    :ivar timed_out: whether a check without a role fails only because of timeouts.
    :ivar routine: whether the check fails, and that has only been reported as routine.
    :ivar never_passed: whether the check has failed ever since its first result.
    :ivar ignored_since: since when only a pause has kept failures from excluding the node. It ends
        with a success, or when the check counts as failed after the pause.
    :ivar recent_failures: a bit for each recent probe since `fit` last changed, which is set for a
        failure. The lowest bit is the latest probe.
    :ivar unstable: whether the check counts as passing, but often fails.
    :ivar reacted_at: the target of a plain TCP check, once its service has reacted there.
    :ivar unreacting: whether the last probe of such a check had no reaction.
    :ivar hung: whether it fails only for lack of a reaction.
    """

    fit: bool | None
    since: float
    successes: int
    failures: int
    reason: str
    presumed: bool = False
    differs_since: float | None = None
    silent: bool = False
    denials: int = 0
    unanswered: int = 0
    timed_out: bool = False
    routine: bool = False
    never_passed: bool = False
    ignored_since: float | None = None
    recent_failures: int = 0
    unstable: bool = False
    reacted_at: str = ""
    unreacting: bool = False
    hung: bool = False

    @property
    def silence(self) -> Silence:
        """What peers are told about a plain TCP check."""
        if self.hung:
            return Silence.HUNG
        return Silence.UNCONFIRMED if self.unreacting else Silence.NONE

    @property
    def has_stopped_reacting(self) -> bool:
        """Whether a timeout counts as silence, because probes fill the queue of a hung service."""
        return bool(self.reacted_at) and self.unreacting

    def reactions_for(self, check: Check) -> CheckResults:
        """Return the same state, without reactions that say nothing about these settings."""
        if check.awaits_reaction and self.reacted_at in ("", check.target):
            return self
        state = self.uncounted()._replace(fit=True, reason="") if self.hung else self
        return state._replace(reacted_at="", unreacting=False, hung=False)

    def with_probe(self, *, has_failed: bool) -> CheckResults:
        """Return the same state, with one more of the recent probes of a passing check."""
        recent = (self.recent_failures << 1 | has_failed) % 2**RECENT_PROBES
        if has_failed:  # this may be the beginning of a fall, so only a success decides
            return self._replace(recent_failures=recent)
        threshold = STABLE_BELOW if self.unstable else UNSTABLE_FROM
        return self._replace(recent_failures=recent, unstable=recent.bit_count() >= threshold)

    def without_probes(self) -> CheckResults:
        """Return the same state, without the recent probes."""
        return self._replace(recent_failures=0, unstable=False)

    def uncounted(self) -> CheckResults:
        """Return the same state, at the beginning of a new series of results."""
        return self._replace(successes=0, failures=0, denials=0, unanswered=0)

    def changes_at(self, check: Check) -> float | None:
        """Return when `fit` changes if a link stays as it is, or None if it does not."""
        if self.differs_since is None:
            return None
        return self.differs_since + (check.fall_after if self.fit else check.rise_after)


class CheckMemory(Memory, frozen=True):
    """The state of one check; see `CheckResults`.

    :ivar due: when its next probe starts; None stands for now.
    :ivar has_standby: whether the check has the `standby` setting.
    """

    system: str
    name: str
    fit: bool | None
    since: float
    successes: int
    failures: int
    reason: str
    due: float | None
    role: bool = False
    presumed: bool = False
    differs_since: float | None = None
    silent: bool = False
    denials: int = 0
    unanswered: int = 0
    has_standby: bool = False
    timed_out: bool = False
    routine: bool = False
    never_passed: bool = False
    ignored_since: float | None = None
    recent_failures: int = 0
    unstable: bool = False
    reacted_at: str = ""
    unreacting: bool = False
    hung: bool = False
