"""This node's claim on one data point, and what has been done under it; a part of `Holding`."""

from __future__ import annotations

import enum
from dataclasses import dataclass

from flip.cluster.wire.claims import Phase


class Progress(enum.Enum):
    """Whether the resource may be live under a claim, and why.

    Unless a claim is `UNTOUCHED`, `down` must run before it is dropped.
    """

    UNTOUCHED = enum.auto()  # the claim is new, and no hook has run under it
    CARRIED_OVER = enum.auto()  # the resource may predate the present phase; `alive` has not run
    ALIVE_BEGUN = enum.auto()  # `alive` was started


class Inheritance(enum.Enum):
    """Whether a data point has been held ever since the previous run's graceful restart."""

    NONE = enum.auto()
    # It has. `alive` must run, even without quorum, only so that the provider maintains it.
    ADOPTING = enum.auto()
    COMPLETE = enum.auto()  # it has, and nothing is left to do for that


@dataclass(slots=True)
class ClaimState:
    """The phase of a claim, and the facts that `enter` decides anew for each phase.

    :ivar phase: None without a claim.
    :ivar taken: when the claim entered the taking phase; None if it has not in this run.
    :ivar again: `alive` must run again although the data point is held (R6).
    :ivar kept: a previous run held the resource, and this run keeps it, so `verify` may replace
        `alive` once.
    :ivar restoring: the VIPs of the held data point have expired, and `alive` must add them again,
        even without quorum (R13).
    """

    phase: Phase | None = None
    progress: Progress = Progress.UNTOUCHED
    inheritance: Inheritance = Inheritance.NONE
    taken: float | None = None
    again: bool = False
    kept: bool = False
    restoring: bool = False

    @property
    def started(self) -> bool:
        """True if the resource may be live, so that `down` must run before the claim is dropped."""
        return self.progress is not Progress.UNTOUCHED

    @property
    def begun(self) -> bool:
        """True if `alive` was started under this claim."""
        return self.progress is Progress.ALIVE_BEGUN

    @property
    def is_idle(self) -> bool:
        """True if it is taking and nothing has started, so it can be withdrawn without `down`."""
        return self.phase is Phase.TAKING and self.progress is Progress.UNTOUCHED

    @property
    def inherited(self) -> bool:
        """True if the data point has been held ever since a graceful restart."""
        return self.inheritance is not Inheritance.NONE

    @property
    def adopting(self) -> bool:
        """True until the provider maintains an inherited resource."""
        return self.inheritance is Inheritance.ADOPTING

    def enter(self, phase: Phase, *, recorded: bool) -> None:
        """Enter a phase other than held.

        :param recorded: `Evidence.recorded` before this change.
        """
        before = self.phase
        self.phase = phase
        # The resource of an existing claim may be live, so only a new claim can be withdrawn
        # without running `down`.
        self.progress = Progress.UNTOUCHED if before is None else Progress.CARRIED_OVER
        self.inheritance = Inheritance.NONE
        self.restoring = False
        self.kept = recorded and before is Phase.UNSURE and phase is Phase.TAKING
        if phase is not Phase.TAKING:
            self.again = False

    def date(self, now: float) -> None:
        """Record when the claim entered the taking phase."""
        self.taken = now

    def hold(self) -> None:
        """Enter the held phase, which continues the taking one."""
        self.phase = Phase.HELD

    def hold_again(self) -> None:
        """Go from the unsure phase back to the held one, with `alive` due."""
        self.phase = Phase.HELD
        self.progress = Progress.CARRIED_OVER
        self.again = True
        self.restoring = True

    def give_up(self) -> None:
        """End the claim, whatever has become of the resource."""
        self.phase = None

    def try_keeping(self) -> None:
        """Use up the one chance to keep a previous run's resource without `alive`."""
        self.kept = False

    def announce_again(self) -> None:
        """Make another `alive` due (R6)."""
        self.again = True

    def begin_alive(self) -> None:
        """Record that the resource may be live from now on."""
        self.progress = Progress.ALIVE_BEGUN
        self.again = False

    def announced(self) -> None:
        """Record that `alive` has left nothing to adopt or to restore."""
        self.restoring = False
        if self.inheritance is Inheritance.ADOPTING:
            self.inheritance = Inheritance.COMPLETE

    def alive_failed(self, before: Progress, *, left_nothing: bool) -> None:
        """Record the failure of `alive`; for a held data point it stays due.

        :param before: the progress before that hook.
        """
        if self.phase is Phase.HELD:
            self.again = True
        elif self.phase is Phase.TAKING and left_nothing:
            self.progress = before  # as if the hook had not run

    def alive_abandoned(self) -> None:
        """Record that `alive` was ended without a result; for a held data point it stays due."""
        self.again = self.phase is Phase.HELD

    def restore(self, progress: Progress, *, again: bool, kept: bool) -> None:
        """Continue where the previous run has stopped."""
        self.progress = progress
        self.again = again
        self.kept = kept
