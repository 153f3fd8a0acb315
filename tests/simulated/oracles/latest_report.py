"""The invariant that the latest report at each destination names every lasting outage.

Its times are those of docs/guarantees.md, so it imports none from `flip.monitoring.alerts`.
"""

from __future__ import annotations

from collections.abc import Iterable

from flip.simulation.inbox import DeliveredReport, destination_names
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.alerts import DEADLINE, SAMPLE, AlertCoverage, CriticalReported
from tests.simulated.oracles.critical_problems import HealthHistory

# Both in seconds.
CORRECTION = 20.0  # from a report that omits a lasting outage to the one that names it again
HEARING = 5.0  # for which a sender must stay linked, so that a node learns of its report

_Known = tuple[str, str, str]  # a node, a destination and a data point


class LatestReportTrue(Invariant):
    """Once a node has known of an outage for 45 s, the latest report names that data point.

    This holds at each destination that the node has reached for as long, for the reports of all
    nodes together. If a report omits the outage, a further one follows within `CORRECTION`. These
    are all exceptions:

    - For 5 minutes, a cleanly started node that has not had quorum knows of no outage.
    - A frozen or exiting node knows of none, and a new run starts afresh.
    - A report that omits the outage does not count if its sender is not running and linked to the
      node, without loss, for `HEARING` after it.
    - A node whose deliveries have failed for long is unable to deliver for 5 more minutes.

    :param alerts: samples the health of the nodes, and knows who can deliver.
    """

    def __init__(self, world: World, truth: GroundTruth, alerts: CriticalReported) -> None:
        super().__init__(world, truth)
        self._alerts = alerts
        self._since: dict[_Known, float] = {}
        self._unheard: set[tuple[str, int]] = set()  # a node, and a report's place in the inbox
        alerts.after_sample.append(self._check)

    def _check(self) -> None:
        now = self.world.now
        self._note_unheard_reports()
        self._since = {
            known: self._since.get(known, now)
            for machine, history in self._alerts.histories.items()
            for known in self._known_outages(machine, history)
        }
        for (id, destination, datum), since in self._since.items():
            if now - since < DEADLINE - SAMPLE / 2:
                continue
            self._alerts.coverage.add(AlertCoverage.LASTING_OUTAGE)
            omissions = self._omissions(id, destination, datum)
            if omissions is None or (omissions and now > omissions[0].time + CORRECTION):
                latest = f"says '{omissions[-1].report.subject}'" if omissions else "is missing"
                raise self.violated(
                    f"{id} has known since {since:.1f} s that {datum} is not served, but the latest"
                    f" report to {destination} {latest}"
                )

    def _known_outages(self, machine: Machine, history: HealthHistory) -> Iterable[_Known]:
        data = history.outages()
        if not data:
            return ()
        return (
            (machine.id, destination, datum)
            for destination in destination_names(machine.config)
            if self._alerts.can_deliver(machine.id, destination)
            for datum in data
        )

    def _note_unheard_reports(self) -> None:
        messages = self.world.inbox.messages
        for place in reversed(range(len(messages))):
            if messages[place].time < self.world.now - HEARING - SAMPLE:
                return
            sender = messages[place].report.node
            for id in self.world.machines.keys() - {sender}:
                is_linked = self.truth.mutual(id, sender) and not self.truth.is_unreliable(
                    id, sender
                )
                if not (is_linked and self.world[sender].running):
                    self._unheard.add((id, place))

    def _omissions(self, id: str, destination: str, datum: str) -> list[DeliveredReport] | None:
        """Return the reports since the last one that names a data point; None if there is none."""
        omissions: list[DeliveredReport] = []
        for place, message in reversed(list(enumerate(self.world.inbox.messages))):
            report = message.report
            if message.destination != destination or report.is_test:
                continue
            if datum in report.unserved and report.served != "yes":
                return omissions
            if (id, place) not in self._unheard:
                omissions.insert(0, message)
        return omissions or None
