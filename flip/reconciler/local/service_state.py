"""The service of one data point: its units, or its hooks beside the provider; a part of `Holding`.

Only `vip_first` reads the `Condition`, but it is followed in every system, because a change may
turn that setting on. Each event leads from the condition on the left to the one in its column:

============  ================  ============  =============  ===========
condition     started, stopped  begin_stop    found_missing  begin_start
============  ================  ============  =============  ===========
DOUBTFUL      INTACT            DOUBTFUL      DOUBTFUL       DOUBTFUL
INTACT        INTACT            HALF_STOPPED  DOUBTFUL       DOUBTFUL
HALF_STOPPED  RECOVERED         HALF_STOPPED  HALF_STOPPED   DOUBTFUL
RECOVERED     RECOVERED         HALF_STOPPED  HALF_STOPPED   DOUBTFUL
============  ================  ============  =============  ===========
"""

from __future__ import annotations

import enum
from dataclasses import dataclass


class ServiceRepair(enum.Enum):
    """What the next `alive` does to the service of a data point that is held."""

    NONE = enum.auto()
    START = enum.auto()
    RESTART = enum.auto()  # its units are active, but it does not work


class Condition(enum.Enum):
    """What this run knows of a service."""

    DOUBTFUL = enum.auto()  # any part of it may be running without its VIPs
    INTACT = enum.auto()  # seen to start, or to stop for a restart, and undisturbed since
    # A release of the intact service has begun. What it has left had its VIPs when it started.
    HALF_STOPPED = enum.auto()
    RECOVERED = enum.auto()  # intact again, but `vip_first` has begun no start since that release


@dataclass(slots=True)
class ServiceState:
    """The condition of a service, and the repair that is due.

    :ivar first_start: a start began while the resource was `LiveEvidence.fresh`, and none has
        succeeded. Unlike `fresh`, this outlasts an attempt that was killed.
    """

    condition: Condition = Condition.DOUBTFUL
    repair: ServiceRepair = ServiceRepair.NONE
    first_start: bool = False

    @property
    def intact(self) -> bool:
        """True if no part of the service can be running without its VIPs."""
        return self.condition in (Condition.INTACT, Condition.RECOVERED)

    @property
    def half_stopped(self) -> bool:
        """True if a release of the intact service has begun, and no start has since."""
        return self.condition in (Condition.HALF_STOPPED, Condition.RECOVERED)

    def begin_start(self, *, fresh: bool) -> None:
        """Record that `vip_first` is about to start the service.

        :param fresh: `LiveEvidence.fresh`.
        """
        self.condition = Condition.DOUBTFUL
        if fresh:
            self.first_start = True

    def started(self) -> None:
        """Record that `alive` has succeeded, and has left nothing to repair."""
        self._become_intact()
        self.repair = ServiceRepair.NONE
        self.first_start = False

    def begin_stop(self) -> None:
        """Record that a release is about to stop the service, or to try that again."""
        if self.intact:
            self.condition = Condition.HALF_STOPPED

    def stopped(self) -> None:
        """Record that the service has stopped for a restart."""
        self._become_intact()

    def _become_intact(self) -> None:
        self.condition = Condition.RECOVERED if self.half_stopped else Condition.INTACT

    def found_missing(self) -> None:
        """Record that verification has found a fault."""
        self.condition = Condition.HALF_STOPPED if self.half_stopped else Condition.DOUBTFUL

    def need_repair(self, repair: ServiceRepair) -> None:
        """Record the remedy for a service that has failed, or may have been stopped."""
        self.repair = repair

    def forget_repair(self) -> None:
        """Record that the next `alive` of the held data point leaves the service alone."""
        self.repair = ServiceRepair.NONE

    def alive_replaced(self) -> None:
        """Let a new `alive` program start the service, unless a repair is due anyway."""
        if self.repair is ServiceRepair.NONE:
            self.repair = ServiceRepair.START
