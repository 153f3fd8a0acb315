"""What verification has found out about one data point; a part of `Holding`."""

from __future__ import annotations

from dataclasses import dataclass
from typing import NamedTuple


class ServiceLoss(NamedTuple):
    """A verification has found the program or service of a data point missing.

    :ivar is_relapse: so had the one before, although `alive` has run in between.
    """

    reason: str
    is_relapse: bool = False


@dataclass(slots=True)
class VerificationState:
    """The findings, in the order in which they arise. Each ends with a different event.

    :ivar misses: the number of consecutive failures of a `verify` check, below its `fall`.
    :ivar loss: lasts until a verification passes, so that it shows whether a repair has worked.
    :ivar missing: the resource, which may be just a VIP, was found gone. This lasts until a hook
        succeeds, even in a later phase of the claim.
    """

    misses: int = 0
    loss: ServiceLoss | None = None
    missing: bool = False

    @property
    def relapse(self) -> str | None:
        """The reason for the loss, if it is a relapse."""
        return self.loss.reason if self.loss is not None and self.loss.is_relapse else None

    def count_miss(self, fall: int) -> None:
        """Count a failure of a `verify` check; the count returns to 0 when it reaches `fall`."""
        self.misses = (self.misses + 1) % fall

    def forget_misses(self) -> None:
        """Restart the count of consecutive `verify` failures."""
        self.misses = 0

    def lose(self, reason: str) -> None:
        """Record that the program or service is missing; twice in a row is a relapse."""
        self.loss = ServiceLoss(reason, is_relapse=self.loss is not None)

    def forget_loss(self) -> None:
        """Record that the program or service no longer counts as lost."""
        self.loss = None

    def found_missing(self) -> None:
        """Record that the resource is gone."""
        self.missing = True

    def hook_succeeded(self) -> None:
        """Record that the resource is back, or no longer meant to be here."""
        self.missing = False

    def restore(self, *, missing: bool) -> None:
        """Take over the previous run's finding."""
        self.missing = missing
