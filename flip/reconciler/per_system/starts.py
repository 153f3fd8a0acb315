"""The starts that no verification has confirmed yet, and the schedule of their early verifications.

A successful `alive` does not show that a service works: a daemon may fork and then reject its
settings. An early failure does not show that it is broken either, because a database may be
recovering. An unconfirmed start is therefore only reported, and causes no repair.
"""

from __future__ import annotations

from msgspec import field
from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.wire.claims import Phase
from flip.process.memories import Memory
from flip.reconciler.local.hook_queue import PassScheduler
from flip.reconciler.local.resource_table import ResourceTable

SURVIVAL = 1.0  # seconds after a start from which a verification can confirm it
SHORTEST_GAP = 1.0  # seconds between early verifications
GAP_SHARE = 0.1  # least gap as a share of the start's age, so a broken service costs little
OVERDUE = 5.0  # seconds after a start from which repeated failures raise an alarm
ROUNDING = 1e-6  # seconds by which a timer may fire before its deadline

_log = Logger()


class UnconfirmedStart(Memory, frozen=True):
    """A start of one data point.

    :ivar since: when `alive` succeeded.
    :ivar due: the time of the next early verification.
    :ivar failed: whether a verification has failed.
    :ivar overdue: whether another one has failed after `OVERDUE`.
    """

    since: float
    due: float
    failed: bool = False
    overdue: bool = False


class StartsMemory(Memory, frozen=True):
    """The state of `Starts`."""

    starts: dict[str, UnconfirmedStart] = field(default_factory=dict)


class Starts:
    """The unconfirmed starts of one system."""

    def __init__(
        self, resource_table: ResourceTable, clock: IReactorTime, scheduler: PassScheduler
    ) -> None:
        self._resource_table = resource_table
        self._clock = clock
        self._scheduler = scheduler
        self._starts: dict[str, UnconfirmedStart] = {}
        self._timers = Timers(clock)

    def memory(self) -> StartsMemory:
        """Return the state for the next run."""
        return StartsMemory(dict(self._starts))

    def resume(self, memory: StartsMemory) -> None:
        """Continue to confirm what the previous run has started."""
        self._starts = dict(memory.starts)

    def stop(self) -> None:
        """Cancel the timer."""
        self._timers.stop()

    def unconfirmed(self) -> dict[str, UnconfirmedStart]:
        """Return the starts by data point; none during a pause, in which nothing is verified."""
        table = self._resource_table
        if table.paused or not table.system.confirms_starts:
            return {}
        return {
            datum: start
            for datum, start in self._starts.items()
            if datum in table.holdings and table.holdings[datum].phase is Phase.HELD
        }

    def add(self, datum: str, *, repair: bool) -> None:
        """Record that `alive` has succeeded; a repair does not end an alarm."""
        if not self._resource_table.system.confirms_starts:
            return
        now = self._clock.seconds()
        overdue = repair and datum in self._starts and self._starts[datum].overdue
        self._starts[datum] = UnconfirmedStart(now, now + SURVIVAL, overdue=overdue)

    def passed(self, datum: str, began: float) -> None:
        """Record the success of a verification that began at the given time."""
        start = self._starts.get(datum)
        if start is None or self._resource_table.paused:
            return
        if began >= start.since + SURVIVAL - ROUNDING:
            del self._starts[datum]

    def failed(self, datum: str, reason: str) -> None:
        """Record the failure of a verification."""
        start = self._starts.get(datum)
        if start is None or start.overdue:
            return
        overdue = start.failed and self._clock.seconds() >= start.since + OVERDUE
        self._starts[datum] = replace(start, failed=True, overdue=overdue)
        if overdue:
            # With `verify`, the alarm `service-down` follows unless the start was planned.
            log = _log.info if self._resource_table.system.has_verify else _log.warn
            log(
                "{system}: {datum} has started, but has not passed a verification yet ({reason})",
                system=self._resource_table.system.name,
                datum=datum,
                reason=reason,
            )

    def age(self, datum: str) -> float:
        """Return the age in seconds of a start that no verification has confirmed, or 0."""
        start = self._starts.get(datum)
        return 0.0 if start is None else self._clock.seconds() - start.since

    def take_due(self) -> list[str]:
        """Return the data points to verify early now, and schedule a pass for the next ones.

        They are sorted, because peers learn only of the first few that are unconfirmed.
        """
        if not self._starts or self._resource_table.paused:
            return []
        self._starts = self.unconfirmed()
        now = self._clock.seconds()
        due = sorted(datum for datum, start in self._starts.items() if start.due <= now + ROUNDING)
        for datum in due:
            start = self._starts[datum]
            gap = max(SHORTEST_GAP, GAP_SHARE * (now - start.since))
            self._starts[datum] = replace(start, due=now + gap)
        if self._starts:
            self._timers.by(min(start.due for start in self._starts.values()), self._scheduler.ask)
        return due
