"""The periodic work of the parts that have no timer of their own for it."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorTime

from flip.cluster.journal.journal import Journal
from flip.cluster.journal.writer import RETRY
from flip.cluster.membership.repeat import repeating
from flip.monitoring.history.alarm_registry import AlarmRegistry
from flip.monitoring.history.incidents import Incidents
from flip.process.part import Part
from flip.reconciler.checks.health import HealthChecks
from flip.reconciler.reconciler import Reconciler


class Maintenance(Part):
    """Does that work in one round, so that an idle node wakes up only once for it."""

    def __init__(
        self,
        clock: IReactorTime,
        journal: Journal,
        reconciler: Reconciler,
        alarms: AlarmRegistry,
        incidents: Incidents,
        health: HealthChecks,
    ) -> None:
        self._journal = journal
        self._reconciler = reconciler
        self._alarms = alarms
        self._incidents = incidents
        self._health = health
        self._loop = repeating(clock, self._run, "periodic maintenance")

    def start(self) -> None:
        """Begin the rounds."""
        self._loop.start(RETRY, now=False)

    def stop(self) -> None:
        """End the rounds."""
        self._loop.stop()

    def _run(self) -> None:
        self._journal.write_pending()  # retries failed writes
        if self._reconciler.former_holders.review():
            self._reconciler.reconsider()
        self._reconciler.failback.damping.update_crashes()
        self._alarms.publish()
        self._incidents.review()
        self._health.report_overdue()
