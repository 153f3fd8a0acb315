"""The evidence on whether a resource was ever live on this node; a part of `Holding`."""

from __future__ import annotations

import enum
from dataclasses import dataclass

from flip.cluster.wire.claims import Phase


class Recorded(enum.Enum):
    """What the journal has or had about a data point."""

    NOTHING = enum.auto()  # or only an unsure claim
    VAGUE = enum.auto()  # a previous run was acquiring it, so it may or may not have been live
    CLAIM = enum.auto()  # any other claim


@dataclass(slots=True)
class LiveEvidence:
    """What is known of the past of a resource, which outlasts a claim.

    :ivar fresh: as far as this node knows, it was never live here.
    """

    journal: Recorded = Recorded.NOTHING
    fresh: bool = False

    @classmethod
    def of_record(cls, phase: Phase) -> LiveEvidence:
        """Return what a previous run's journal record with this phase shows."""
        if phase is Phase.UNSURE:
            return cls(Recorded.NOTHING)  # that run has inherited the claim, and never confirmed it
        return cls(Recorded.VAGUE if phase is Phase.TAKING else Recorded.CLAIM)

    @property
    def recorded(self) -> bool:
        """True if the journal has or had a claim that was more than unsure."""
        return self.journal is not Recorded.NOTHING

    @property
    def vague(self) -> bool:
        """True if a previous run was acquiring the resource, and it has not been held since."""
        return self.journal is Recorded.VAGUE

    @property
    def never_seen_live(self) -> bool:
        """True if the resource is fresh or vague."""
        return self.fresh or self.journal is Recorded.VAGUE

    def claimed(self, before: Phase | None, phase: Phase) -> None:
        """Record that the claim has gone from `before` to a phase other than held."""
        if before in (None, Phase.UNSURE) and self.journal is not Recorded.CLAIM:
            self.fresh = True
        if phase is Phase.TAKING and self.journal is Recorded.NOTHING:
            self.journal = Recorded.CLAIM

    def held(self) -> None:
        """Record that the resource is live, which ends all doubt."""
        self.fresh = False
        if self.journal is Recorded.VAGUE:
            self.journal = Recorded.CLAIM

    def alive_killed(self) -> None:
        """Record that `alive` was killed, and may have brought the resource up before."""
        self.fresh = False

    def absence_checked(self, *, present: bool) -> None:
        """Record whether a verification has found a resource whose release is failing."""
        self.fresh = not present
