"""Gives each problem of ``flip health`` its key, and decides how soon it is news."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from flip.base.abbreviation import NAMED, few
from flip.base.alarm_traits import Category, News
from flip.base.alarms import AlarmCode, Severity
from flip.base.durations import PLANNED_WORK
from flip.base.raised_alarm import NO_REMEDY, OTHERS, Alarm
from flip.cluster.wire.eligibility import ExclusionCause, check_penalty, exclusion_cause
from flip.cluster.wire.impairments import reported
from flip.cluster.wire.messages import Status
from flip.monitoring.alerts import peer_problems
from flip.monitoring.alerts.alert_problem import (
    DOUBTFUL,
    DOUBTS,
    LASTING,
    PROMPT,
    TRANSITION,
    AlertProblem,
    Key,
    absence,
    outage,
    service_failure,
    unwritable_state,
)
from flip.monitoring.alerts.peers import AlertPeers
from flip.monitoring.alerts.repeated_outages import QUIET
from flip.monitoring.assessment.data_problems import describe_doubt
from flip.monitoring.assessment.problems import Health
from flip.monitoring.assessment.status_queries import doubtful_data, failing_data
from flip.monitoring.assessment.status_types import DataStatus
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import is_removed_node

REDISCOVERY = 30.0  # seconds for a new run to find the problems of the previous one again

PATIENCE = {
    News.PROMPTLY: PROMPT,
    News.IF_IT_LASTS: DOUBTFUL,
    News.AFTER_PLANNED_WORK: PLANNED_WORK,
}
# The causes of ineligibility that follow from this node's absence, or that of its peers.
ABSENCE_CAUSES = (ExclusionCause.NOT_READY, ExclusionCause.NO_VOTERS)


class ProblemClassifier:
    """Classifies the problems of one node at one moment.

    :param awaits_quorum_until: for a cleanly started node that has never had quorum, the time from
        which that is news.
    :param recovers_until: after a crash, the time until which a peer that this node has not seen
        counts as failed with it, rather than as awaited.
    """

    def __init__(
        self,
        node: NodeParts,
        health: Health,
        peers: AlertPeers,
        awaits_quorum_until: float | None,
        recovers_until: float | None,
    ) -> None:
        self._node = node
        self._me = node.config.id
        self._membership = node.membership
        self._health = health
        self._peers = peers
        self._awaits_quorum_until = awaits_quorum_until
        self._is_recovering = recovers_until is not None and node.clock.seconds() < recovers_until
        self._overdue = {
            id
            for alarm in health.alarms
            if alarm.code.traits.category is Category.ABSENCE
            for id in _absent_nodes(alarm)
        }
        self._doubts = {problem.key: problem for problem in _doubtful_outages(health.data)}

    def problems(self) -> list[AlertProblem]:
        """Return the present problems, most severe first."""
        found: dict[Key, AlertProblem] = {}
        for alarm in self._health.problems:
            _add(found, self._classify(alarm))
        _add(found, _unlisted_outages(self._health.data))
        _add(found, self._silent_peers())
        _add(found, self._doubts.values())
        _add(found, self._own_overloads())
        own = frozenset(found)
        _add(found, peer_problems.failed_services(self._node.config, self._peers, own))
        _add(found, peer_problems.failed_deliveries(self._peers))
        _add(found, peer_problems.unwritable_states(self._peers))
        for problem in peer_problems.hearsay(self._peers, own):
            found.setdefault(problem.key, problem)
        problems = list(found.values())
        if any(key.code.traits.is_cause for key in found) or self._has_impaired_member():
            problems = list(map(_unless_consequence, problems))
        if not self._membership.has_quorum:
            problems = list(map(self._without_quorum, problems))
        return problems

    def is_hidden(self, problem: AlertProblem) -> bool:
        """Return whether this node cannot tell if a problem that it does not find has ended."""
        key = problem.key
        is_ready = self._membership.has_quorum and self._membership.ready
        if self._health.uptime < REDISCOVERY and not (is_ready and key.code.traits.is_cause):
            return True
        if key.is_repeated_outage:
            return self._health.uptime < QUIET  # a new run counts from zero
        if key.code is AlarmCode.NO_QUORUM and not key.subject:
            return not self._membership.has_quorum  # the health of a stopping node omits it
        if key.is_local or key.is_critical or problem.node == self._me:
            return False
        is_about_peer = problem.node in self._membership.roster.others
        return not is_ready or (is_about_peer and problem.node not in self._peers.records)

    def _classify(self, alarm: Alarm) -> Iterator[AlertProblem]:
        code = alarm.code
        category = code.traits.category
        problem = AlertProblem(alarm, Key.of(alarm), self._patience(alarm))
        if alarm.origin is not None and code is AlarmCode.LINK_CUT:
            return  # `failed_services` has it, under the key that the peer itself uses
        if alarm.origin is not None:
            yield self._of_peer(problem, alarm.origin)
        elif category is Category.ABSENCE or code is AlarmCode.NODE_CONFIRMED_DOWN:
            yield from (self._absence(problem, id) for id in _absent_nodes(alarm))
        elif alarm.system is not None:
            yield from self._of_system(problem, alarm.system)
        elif code is AlarmCode.ALERT_FAILED:
            yield problem._replace(key=Key(code, self._me), node=self._me)
        elif code in (AlarmCode.STATE_UNWRITABLE, AlarmCode.GRANTS_UNWRITABLE):
            yield problem._replace(key=unwritable_state(self._me), node=self._me)
        elif category is not Category.OUTAGE:  # without a system, that only counts further ones
            yield problem

    def _of_system(self, problem: AlertProblem, system: str) -> Iterator[AlertProblem]:
        code = problem.alarm.code
        category = code.traits.category
        if category is Category.OUTAGE:
            if system in self._health.data:
                yield self._outage(problem, system)
        elif code in DOUBTS:
            yield self._doubts[outage(system)]
        elif code is AlarmCode.CHECK_FAILED:
            yield from self._failed_check(problem, system)
        elif category is Category.SERVICE_FAILURE and system in self._node.reconciler.systems:
            yield self._failed_service(problem, system)
        else:
            yield problem

    def _patience(self, alarm: Alarm) -> float | None:
        if alarm.severity is Severity.CRITICAL:
            return PROMPT
        traits = alarm.code.traits
        if traits.news is News.NEVER:
            return None
        if alarm.code is AlarmCode.FLAPPING and not alarm.subject:
            return None  # it follows from this node's absences, which its peers have reported
        if self._node.alarms.is_explained(alarm):
            return PLANNED_WORK
        if traits.category is Category.RISK:
            return self._risk_patience(alarm.system)
        return PATIENCE[traits.news]

    def _risk_patience(self, system: str | None) -> float | None:
        """Return how soon lost redundancy is news, if no failure explains it."""
        records = [self._membership.own.record, *self._peers.records.values()]
        if any(system in record.ineligible for record in records):
            return None  # a drain, or a problem that its node reports
        is_settled = all(record.status == Status.ACTIVE for record in records)
        return DOUBTFUL if is_settled and self._health.uptime > PLANNED_WORK else PLANNED_WORK

    def _has_impaired_member(self) -> bool:
        """Return whether a node has an alarm of its own that explains lost redundancy."""
        records = (self._membership.own.record, *self._peers.records.values())
        return any(faults.no_witness or faults.no_grants for faults in map(reported, records))

    def _outage(self, problem: AlertProblem, name: str) -> AlertProblem:
        """Give a failover that waits for a lease or a slow start the time to finish."""
        system = self._health.data[name]
        known = [*system["unserved"], *failing_data(system)] or system["moving"]
        configured = self._node.config.systems.get(name)
        data = known or (configured.data if configured else ())
        problem = problem._replace(key=outage(name)).with_data(data)
        starting = system["starting"]
        claimed = {datum for data in starting.values() for datum in data}
        is_acquired = problem.alarm.code == AlarmCode.UNSERVED and claimed >= {*system["unserved"]}
        if is_acquired and self._membership.has_quorum:
            return problem._replace(patience=TRANSITION, next_owners=tuple(starting))
        return problem

    def _absence(self, problem: AlertProblem, id: str) -> AlertProblem:
        roster = self._membership.roster
        record = roster[id].record if id in roster else None
        is_overdue = id in self._overdue
        is_planned = record is None or record.status == Status.LEFT
        is_unseen = id in roster and record is None
        patience: float | None = PROMPT
        if is_removed_node(self._node):  # so its peers ignore it
            patience = None
        elif is_unseen and self._is_recovering and not is_overdue:
            patience = TRANSITION
        elif is_planned and not is_overdue:
            patience = PLANNED_WORK
        elif problem.alarm.code == AlarmCode.NODE_UNREACHABLE:
            patience = DOUBTFUL
        return problem._replace(key=absence(id), patience=patience, node=id)

    def _failed_check(self, problem: AlertProblem, system: str) -> Iterator[AlertProblem]:
        for check, results in self._node.health.results(system):
            if check.name != problem.alarm.check:
                continue
            if results.routine or results.presumed:
                problem = problem._replace(patience=PLANNED_WORK)
            if not check.penalty:
                problem = problem._replace(key=service_failure(self._me, system), node=self._me)
            elif outage(system) in self._doubts:
                problem = problem._replace(patience=None, summed_up_by=outage(system))
            elif self._all_servers_have(system, check.penalty):
                shared = problem._replace(key=problem.key._replace(is_local=False))
                yield shared
                problem = problem._replace(patience=None, summed_up_by=shared.key)
        yield problem

    def _own_overloads(self) -> Iterator[AlertProblem]:
        """Yield this node's part in each stay, so that its timeouts are no news of their own."""
        stays = self._node.reconciler.failback.stays
        for name, system in self._health.data.items():
            if not system.get("overloaded") or not stays.is_relieved(name):
                continue
            message = f"{name}: the health check has timed out on {self._me} under the load"
            alarm = Alarm(AlarmCode.CHECK_FAILED, message, name, NO_REMEDY, nodes=(self._me,))
            key = service_failure(self._me, name)
            yield AlertProblem(alarm, key, None, node=self._me, summed_up_by=outage(name))

    def _all_servers_have(self, system: str, penalty: int) -> bool:
        """Return whether a check that fails here may do so on all peers too, for one cause."""
        peers = self._peers.records.keys() & self._node.config.servers_of(system)
        penalties = [check_penalty(self._peers.records[id], system) for id in peers]
        return bool(penalties) and min(penalties) >= penalty

    def _failed_service(self, problem: AlertProblem, system: str) -> AlertProblem:
        problem = problem._replace(key=service_failure(self._me, system), node=self._me)
        if problem.alarm.code != AlarmCode.NOT_ELIGIBLE:
            return problem
        cause = exclusion_cause(self._membership.own.record, system)
        is_in_maintenance = self._node.reconciler.eligibility.is_in_maintenance(system)
        is_joining = self._node.invited and self._health.uptime < PLANNED_WORK
        if cause is ExclusionCause.RESTARTING or is_in_maintenance or is_joining:
            return problem._replace(patience=PLANNED_WORK)
        if cause in ABSENCE_CAUSES:  # under a key of its own, so that it explains no consequence
            key = Key(AlarmCode.NOT_READY, system, is_local=True)
            return problem._replace(key=key, patience=None)
        if self._health.uptime < REDISCOVERY:  # the network may come up after flip
            return problem._replace(patience=DOUBTFUL)
        return problem

    def _of_peer(self, problem: AlertProblem, id: str) -> AlertProblem:
        """Classify a problem of which a peer has a more detailed alarm."""
        patience = problem.patience
        if problem.key.is_critical:
            patience = LASTING
        elif self._peers.reports_itself(id):
            patience = None
        key = problem.key._replace(is_local=False)
        return problem._replace(key=key, patience=patience, node=id)

    def _silent_peers(self) -> Iterator[AlertProblem]:
        """Yield the peers that `no-quorum` stands for, so that their return is no further news."""
        if self._membership.has_quorum or is_removed_node(self._node):
            return
        reachable = self._membership.quorum_tracker.reachable
        for id in self._membership.roster.others:
            record = self._membership.roster[id].record
            if reachable.get(id) is False and record is not None and record.status != Status.LEFT:
                message = f"{id} does not respond to this node"
                alarm = Alarm(AlarmCode.NODE_UNREACHABLE, message, nodes=(id,))
                yield AlertProblem(alarm, absence(id), patience=None, is_symptom=True, node=id)

    def _without_quorum(self, problem: AlertProblem) -> AlertProblem:
        """Give a problem more time, because a lack of quorum is often short or planned."""
        problem = problem._replace(summed_up_by=absence(self._me))
        if problem.patience is None:
            return problem
        patience = max(problem.patience, self._quorum_patience(problem.key))
        return problem._replace(patience=patience)

    def _quorum_patience(self, key: Key) -> float:
        membership = self._membership
        if self._awaits_quorum_until is not None:
            is_waiting = self._node.clock.seconds() < self._awaits_quorum_until
            if key.code.traits.awaits_quorum:
                return PLANNED_WORK if is_waiting else PROMPT
            return TRANSITION
        failed = {*membership.quorum_tracker.unreachable()} - membership.roster.left
        if not failed or self._health.uptime < REDISCOVERY:
            return TRANSITION
        # Peers that have quorum report a short partition, and know whether clients are served.
        others_may_have_quorum = len(failed) >= membership.quorum_tracker.needed(witnessed=True)
        return LASTING if others_may_have_quorum else PROMPT


def _absent_nodes(alarm: Alarm) -> tuple[str, ...]:
    """Return the nodes of an absence. Those that an alarm only counts are treated as one."""
    return (OTHERS,) if alarm.is_count else alarm.nodes


def _unlisted_outages(systems: Mapping[str, DataStatus]) -> Iterator[AlertProblem]:
    """Yield the failing services, because a node lists only the first of their alarms."""
    for name, system in systems.items():
        if data := tuple(failing_data(system)):
            message = f"{name}: the service of {few(data, NAMED)} fails its check"
            yield AlertProblem(
                Alarm(AlarmCode.SERVICE_DOWN, message, name, data=data), outage(name)
            )


def _doubtful_outages(systems: Mapping[str, DataStatus]) -> Iterator[AlertProblem]:
    """Yield the systems with data points whose owners all fail their checks."""
    for name, system in systems.items():
        if doubtful_data(system):
            patience = PROMPT if system.get("overloaded") else TRANSITION  # its moves are over
            yield AlertProblem(describe_doubt(name, system), outage(name), patience)


def _add(found: dict[Key, AlertProblem], problems: Iterable[AlertProblem]) -> None:
    """Add problems. Of two with the same key, keep the first, unless the second is more urgent."""
    for problem in problems:
        first = found.setdefault(problem.key, problem)
        is_more_urgent = problem.patience is not None and (
            first.patience is None or problem.patience < first.patience
        )
        data = dict.fromkeys((*first.alarm.data, *problem.alarm.data))
        found[problem.key] = (problem if is_more_urgent else first).with_data(data)


def _unless_consequence(problem: AlertProblem) -> AlertProblem:
    return problem._replace(patience=None) if problem.alarm.code.traits.is_consequence else problem
