"""The invariant that compares the delivered alerts with the problems of ``flip health``.

Its times are those of docs/guarantees.md, so it imports none from `flip.monitoring.alerts`.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from enum import StrEnum

from flip.base.raised_alarm import OTHERS
from flip.monitoring.alerts.report import ReportedProblem
from flip.simulation.inbox import DeliveredReport, destination_names
from flip.simulation.invariants.invariant import Invariant
from flip.simulation.invariants.truth import GroundTruth
from flip.simulation.machine import Machine
from flip.simulation.world import World
from tests.simulated.oracles.critical_problems import CriticalProblem, HealthHistory, Occurrence

# All in seconds.
SAMPLE = 1.0
FIRST_SAMPLE = 0.4567  # so that no sample shares its instant with a fault
LASTING = 30.0
DEADLINE = 45.0
SENDING = DEADLINE - LASTING  # from the end of a permitted wait to the report
RECENT = 300.0
DAY = 86400.0
LONG_FAILURE = 480.0  # of a destination, after which a node may retry only every `RECENT`


class AlertCoverage(StrEnum):
    """What a run can have put to the test."""

    OBLIGATION = "a problem that had to be reported"
    RELAPSE = "... that had been reported before it began"
    EXPIRED_WAIT = "... that outlasted the 5 minutes of that report"
    DELIVERY_FAULT = "... while its node could not deliver"
    PEER_DELIVERY = "... and a peer delivered"
    LASTING_OUTAGE = "an outage that the latest report had to name"


@dataclass
class _Obligation:
    """What one destination must learn of one occurrence, if that lasts.

    :ivar senders: the nodes that can deliver the report, each with the time since when.
    :ivar was_hindered: whether the node itself has been unable to.
    """

    machine: Machine
    occurrence: Occurrence
    destination: str
    senders: dict[str, float] = field(default_factory=dict)
    was_hindered: bool = False

    def is_among(self, problems: Iterable[ReportedProblem], sender: str) -> bool:
        """Return whether a list of a report has the problem.

        Peers name a local problem by its node. Any problem with its code stands for `OTHERS`.
        """
        code, subject = self.occurrence.problem
        critical = (problem for problem in problems if problem.severity == "critical")
        return any(
            named.code == code
            and (named.subject in (subject, self.machine.id) or subject in (sender, OTHERS))
            for named in (CriticalProblem.of(problem.code, problem.subject) for problem in critical)
        )

    def last_report(self, messages: Sequence[DeliveredReport]) -> tuple[float, float]:
        """Return the time of the last report of the problem, and that of its withdrawal."""
        withdrawn = math.inf
        for time, destination, report in reversed(messages):
            if destination != self.destination:
                continue
            is_listed = self.is_among(report.problems, report.node)
            has_ended = not is_listed and self.is_among(report.ended, report.node)
            is_in_time = time <= self.occurrence.began + DEADLINE
            in_hindsight = time > self.occurrence.seen and (self.was_hindered or is_in_time)
            if (is_listed and report.severity == "critical") or (
                in_hindsight and (is_listed or has_ended)
            ):
                return time, withdrawn
            if has_ended:
                withdrawn = time
        return -math.inf, withdrawn


class CriticalReported(Invariant):
    """A problem that keeps a running node CRITICAL for 30 s is reported within 45 s, then daily.

    Each destination must get a critical report that names it, from any node. A relapse may wait
    while such a report is under 5 minutes old, and no report of its end has followed. After that
    wait, and after a day, the report gets `SENDING` seconds. A problem is no relapse if some node
    has had it ever since the report. These are all exceptions:

    - For 5 minutes, a cleanly started node that has not had quorum need not report that, or what is
      unserved. A start without a state directory counts as clean.
    - The obligations of a node end with its process. A frozen node has no problems.
    - The 45 s count from when one node has been able to deliver without a break: the node itself,
      or a running peer with a direct and lossless link to it. A frozen node has no such peers.
    - Once the problem is over, a report of any severity is enough, even one of its end, if it comes
      within the 45 s, or if the node itself has been unable to deliver.
    - A report from a peer that has no link to the node withdraws none from the node's own side.
    - A node whose deliveries have failed for `LONG_FAILURE` is unable for 5 more minutes.

    Health is sampled every second, and only once a configuration has `alert`.

    :ivar coverage: what the run has put to the test so far.
    :ivar after_sample: called whenever `histories` has been updated.
    """

    def __init__(self, world: World, truth: GroundTruth) -> None:
        super().__init__(world, truth)
        self.coverage: set[AlertCoverage] = set()
        self.histories: dict[Machine, HealthHistory] = {}
        self.after_sample: list[Callable[[], None]] = []
        self._obligations: list[_Obligation] = []
        # By node: the reports of the senders that were linked to it at that time.
        self._own_side = defaultdict[str, list[DeliveredReport]](list)
        self._sorted_reports = 0
        # Both by node and destination.
        self._failing_since: dict[tuple[str, str], float] = {}
        self._unable_until: dict[tuple[str, str], float] = {}

    def reconfigured(self, machine: Machine) -> None:
        """Start to sample a machine that has `alert`."""
        if machine.config.alert is None or machine in self.histories:
            return
        if not self.histories:
            self.world.agenda.after(FIRST_SAMPLE, self._sample)
        self.histories[machine] = HealthHistory(machine)

    def process_changed(self, machine: Machine) -> None:
        """Follow the runs of a machine."""
        self.reconfigured(machine)
        if machine in self.histories:
            self.histories[machine].process_changed()
        if machine.node is None:
            self._obligations = [
                obligation for obligation in self._obligations if obligation.machine is not machine
            ]

    def _sample(self) -> bool:
        self.world.agenda.after(SAMPLE, self._sample)
        self._sort_reports()
        ongoing = [
            occurrence
            for history in self.histories.values()
            for occurrence in history.present.values()
        ]
        for machine, history in self.histories.items():
            begun = history.sample(ongoing)
            for destination in destination_names(machine.config):
                self._note_delivery_fault(machine.id, destination)
                self._obligations += (
                    _Obligation(machine, occurrence, destination) for occurrence in begun
                )
        self._obligations = list(filter(self._check, self._obligations))
        for observer in self.after_sample:
            observer()
        return False

    def _sort_reports(self) -> None:
        messages = self.world.inbox.messages
        for message in messages[self._sorted_reports :]:
            sender = message.report.node
            for id in self.world.machines:
                if id == sender or self.truth.mutual(id, sender):
                    self._own_side[id].append(message)
        self._sorted_reports = len(messages)

    def _note_delivery_fault(self, id: str, destination: str) -> None:
        now = self.world.now
        route = id, destination
        if (self.world.inbox.refusing | self.world.inbox.hanging).isdisjoint(route):
            self._failing_since.pop(route, None)
            return
        is_long = now - self._failing_since.setdefault(route, now) >= LONG_FAILURE
        self._unable_until[route] = now + RECENT if is_long else now

    def can_deliver(self, id: str, destination: str) -> bool:
        """Return whether a node's attempts would succeed, and it can be expected to make one."""
        return self._unable_until.get((id, destination), -math.inf) < self.world.now

    def _senders(self, machine: Machine, destination: str) -> Iterator[str]:
        """Yield the nodes that can deliver a machine's problems now."""
        if not machine.running:
            return
        for sender in self.truth.running():
            pair = machine.id, sender.id
            is_linked = self.truth.mutual(*pair) and not self.truth.is_unreliable(*pair)
            is_able = self.can_deliver(sender.id, destination)
            is_configured = destination in destination_names(sender.config)
            if (sender is machine or is_linked) and is_able and is_configured:
                yield sender.id

    def _check(self, obligation: _Obligation) -> bool:
        """Return whether an obligation has to be checked again.

        :raises Violation: its report is overdue.
        """
        now = self.world.now
        machine, occurrence = obligation.machine, obligation.occurrence
        if obligation.destination not in destination_names(machine.config):
            return False
        senders = self._senders(machine, obligation.destination)
        obligation.senders = {id: obligation.senders.get(id, now) for id in senders}
        obligation.was_hindered |= machine.id not in obligation.senders
        is_present = occurrence.seen == now
        reported, withdrawn = obligation.last_report(self.world.inbox.messages)
        is_lasting = occurrence.seen - occurrence.began > LASTING - SAMPLE / 2
        if not is_lasting:
            return is_present
        covered_until = max(
            _covered_until(occurrence, reported, withdrawn),
            _covered_until(occurrence, *obligation.last_report(self._own_side[machine.id])),
        )
        self.coverage.update(self._reached(obligation, reported))
        if occurrence.seen < covered_until:
            return is_present
        able_since = min(obligation.senders.values(), default=math.inf)
        if now > max(able_since + DEADLINE, covered_until + SENDING) - SAMPLE / 2:
            since = f" since {reported:.1f} s" if reported > -math.inf else ""
            raise self.violated(
                f"{machine.id} has had {occurrence.problem} from {occurrence.began:.1f} s to"
                f" {occurrence.seen:.1f} s, but {obligation.destination} has had no critical report"
                f" of it{since}; {', '.join(obligation.senders)} can deliver"
            )
        return True

    def _reached(self, obligation: _Obligation, reported: float) -> Iterator[AlertCoverage]:
        now = self.world.now
        occurrence = obligation.occurrence
        yield AlertCoverage.OBLIGATION
        earlier = [
            message
            for message in self.world.inbox.messages
            if message.time < occurrence.origin - SAMPLE
        ]
        previous, withdrawn = obligation.last_report(earlier)
        if previous > -math.inf:
            yield AlertCoverage.RELAPSE
        if withdrawn == math.inf and occurrence.began < previous + RECENT < occurrence.seen:
            yield AlertCoverage.EXPIRED_WAIT
        failing_since = self._failing_since.get(
            (obligation.machine.id, obligation.destination), now
        )
        if failing_since < now and not occurrence.origin < reported < failing_since:
            yield AlertCoverage.DELIVERY_FAULT
            if reported > max(failing_since, occurrence.origin):
                yield AlertCoverage.PEER_DELIVERY


def _covered_until(occurrence: Occurrence, reported: float, withdrawn: float) -> float:
    """Return until when a report stands for an occurrence."""
    if reported >= occurrence.began - SAMPLE:
        return reported + DAY
    is_relapse = reported < occurrence.origin - SAMPLE
    return min(withdrawn, reported + (RECENT if is_relapse else DAY))
