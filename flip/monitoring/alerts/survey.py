"""Turns the problems of ``flip health`` into findings, and decides how soon each is news."""

from __future__ import annotations

from collections.abc import Iterator

from flip.base.abbreviation import NAMED, few
from flip.base.alarm_traits import Category, News
from flip.base.alarms import Alarm, AlarmCode, traits_of
from flip.base.durations import PLANNED_WORK
from flip.cluster.wire.eligibility import ExclusionCause, check_penalty, exclusion_cause
from flip.cluster.wire.impairments import reported
from flip.cluster.wire.messages import Status
from flip.monitoring.alerts.findings import (
    DOUBTFUL,
    LASTING,
    PROMPT,
    TRANSITION,
    Finding,
    Key,
    absence,
    outage,
    repeated_outage,
    service_failure,
    unwritable_state,
)
from flip.monitoring.alerts.peers import AlertPeers
from flip.monitoring.alerts.repeated_outages import QUIET
from flip.monitoring.assessment.data_problems import describe_doubt
from flip.monitoring.assessment.status_queries import doubtful_data, failing_data
from flip.monitoring.assessment.status_types import NodeStatus, TroubleFields
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import is_removed_node

REDISCOVERY = 30.0  # seconds for a new run to find the problems of the previous one again

PATIENCE = {
    News.PROMPTLY: PROMPT,
    News.IF_IT_LASTS: DOUBTFUL,
    News.AFTER_PLANNED_WORK: PLANNED_WORK,
}
# The causes for which a peer's record shows that its service, link or hook has failed.
FAILED_CAUSES = (
    ExclusionCause.CHECK,
    ExclusionCause.LINK,
    ExclusionCause.VANISHING,
    ExclusionCause.ALIVE_FAILED,
)
# The causes of ineligibility that follow from this node's absence, or that of its peers.
ABSENCE_CAUSES = (ExclusionCause.NOT_READY, ExclusionCause.NO_VOTERS)


class ProblemSurvey:
    """The findings of one node at one moment.

    :param awaits_quorum_until: for a cleanly started node that has never had quorum, the time from
        which that is news.
    :param recovers_until: after a crash, the time until which a peer that this node has not seen
        counts as failed with it, rather than as awaited.
    """

    def __init__(
        self,
        node: NodeParts,
        status: NodeStatus,
        peers: AlertPeers,
        awaits_quorum_until: float | None,
        recovers_until: float | None,
    ) -> None:
        self._node = node
        self._me = node.config.id
        self._status = status
        self._peers = peers
        self._awaits_quorum_until = awaits_quorum_until
        self._is_recovering = recovers_until is not None and node.clock.seconds() < recovers_until
        self._alarms = {
            (alarm["code"], alarm["subject"]): alarm for alarm in status["active_alarms"]
        }
        self._overdue = {
            id for code, id in self._alarms if traits_of(code).category is Category.ABSENCE
        }
        self._doubts = {finding.key: finding for finding in _doubtful_outages(status)}
        self._risks = {(risk["code"], risk["subject"], risk["message"]) for risk in status["risks"]}

    def findings(self) -> list[Finding]:
        """Return the present problems, most severe first."""
        found: dict[Key, Finding] = {}
        for problem in self._status["troubles"]:
            for finding in self._classify(problem):
                _add(found, finding)
        for finding in (*self._unlisted_outages(), *self._silent_peers()):
            _add(found, finding)
        for finding in self._doubts.values():
            _add(found, finding)
        own = frozenset(found)
        for finding in (*self._of_peers(own), *self._mute_peers(), *self._forgetful_peers()):
            _add(found, finding)
        for finding in self._hearsay(own):
            found.setdefault(finding.key, finding)
        findings = list(found.values())
        if any(traits_of(key.code).is_cause for key in found) or self._has_impaired_member():
            findings = list(map(_unless_consequence, findings))
        if not self._status["in_touch"]:
            findings = list(map(self._without_quorum, findings))
        return findings

    def is_hidden(self, finding: Finding) -> bool:
        """Return whether this node cannot tell if a problem that it does not find has ended."""
        key = finding.key
        is_ready = self._status["in_touch"] and self._status["settled"]
        is_cause = traits_of(key.code).is_cause
        if self._status["uptime"] < REDISCOVERY and not (is_ready and is_cause):
            return True
        if key == repeated_outage(key.subject):
            return self._status["uptime"] < QUIET  # a new run counts from zero
        if key.code == AlarmCode.NO_QUORUM and not key.subject:
            return not self._status["in_touch"]  # the health of a stopping node omits it
        if key.is_local or key.is_critical or finding.node == self._me:
            return False
        is_about_peer = finding.node in self._status["members"]
        return not is_ready or (is_about_peer and finding.node not in self._peers.records)

    def _classify(self, problem: TroubleFields) -> Iterator[Finding]:
        code = problem["code"]
        subject = problem["subject"]
        is_critical = problem["severity"] == "critical"
        traits = traits_of(code)
        key = Key(code, subject, is_critical, is_local=not traits.is_cluster_wide)
        finding = Finding(key, code, problem["text"], problem["cure"], self._patience(key))
        if traits.category is Category.OUTAGE:
            if subject in self._status["data"]:  # otherwise it only counts further alarms
                yield self._outage(finding)
        elif traits.category is Category.ABSENCE or code == AlarmCode.NODE_CONFIRMED_DOWN:
            yield from (self._absence(finding, id) for id in subject.split(","))
        elif key.is_local and (code, subject, problem["text"]) in self._risks:
            yield self._of_peer(finding)
        elif code == AlarmCode.SERVICE_DOUBTFUL:
            yield self._doubts[outage(subject)]
        elif code == AlarmCode.CHECK_FAILED:
            yield from self._failed_check(finding)
        elif traits.category is Category.SERVICE_FAILURE and subject in self._status["systems"]:
            yield self._failed_service(finding)
        elif code == AlarmCode.ALERT_FAILED:
            yield finding._replace(key=Key(code, self._me), node=self._me)
        elif code in (AlarmCode.STATE_UNWRITABLE, AlarmCode.GRANTS_UNWRITABLE):
            yield finding._replace(key=unwritable_state(self._me), node=self._me)
        else:
            yield finding

    def _patience(self, key: Key) -> float | None:
        if key.is_critical:
            return PROMPT
        traits = traits_of(key.code)
        if traits.news is News.NEVER:
            return None
        if key.code == AlarmCode.FLAPPING and not key.subject:
            return None  # it follows from this node's absences, which its peers have reported
        if self._is_expected(key):
            return PLANNED_WORK
        if traits.category is Category.RISK:
            return self._risk_patience(key.subject)
        return PATIENCE[traits.news]

    def _is_expected(self, key: Key) -> bool:
        fields = self._alarms.get((key.code, key.subject))
        if fields is None:
            return False
        alarm = Alarm(AlarmCode(key.code), fields["message"], key.subject, fields["system"])
        return self._node.alarms.is_explained(alarm)

    def _risk_patience(self, system: str) -> float | None:
        """Return how soon lost redundancy is news, if no failure explains it."""
        records = [self._node.membership.own.record, *self._peers.records.values()]
        if any(system in record.ineligible for record in records):
            return None  # a drain, or a problem that its node reports
        is_settled = all(record.status == Status.ACTIVE for record in records)
        return DOUBTFUL if is_settled and self._status["uptime"] > PLANNED_WORK else PLANNED_WORK

    def _has_impaired_member(self) -> bool:
        """Return whether a node has an alarm of its own that explains lost redundancy."""
        records = (self._node.membership.own.record, *self._peers.records.values())
        return any(faults.no_witness or faults.no_grants for faults in map(reported, records))

    def _outage(self, finding: Finding) -> Finding:
        """Give a failover that waits for a lease or a slow start the time to finish."""
        name = finding.key.subject
        system = self._status["data"][name]
        known = [*system["unserved"], *failing_data(system)] or system["moving"]
        configured = self._node.config.systems.get(name)
        data = known or (configured.data if configured else ())
        finding = finding._replace(key=outage(name), data=tuple(data))
        starting = system["starting"]
        claimed = {datum for data in starting.values() for datum in data}
        is_acquired = finding.code == AlarmCode.UNSERVED and claimed >= {*system["unserved"]}
        if is_acquired and self._status["in_touch"]:
            return finding._replace(patience=TRANSITION, next_owners=tuple(starting))
        return finding

    def _absence(self, finding: Finding, id: str) -> Finding:
        member = self._status["members"].get(id)
        is_overdue = id in self._overdue
        is_planned = member is None or member["status"] in (None, "left")
        is_unseen = member is not None and member["status"] is None
        patience: float | None = PROMPT
        if is_removed_node(self._node):  # so its peers ignore it
            patience = None
        elif is_unseen and self._is_recovering and not is_overdue:
            patience = TRANSITION
        elif is_planned and not is_overdue:
            patience = PLANNED_WORK
        elif finding.code == AlarmCode.NODE_UNREACHABLE:
            patience = DOUBTFUL
        return finding._replace(key=absence(id), patience=patience, node=id)

    def _failed_check(self, finding: Finding) -> Iterator[Finding]:
        subject = finding.key.subject
        system, name = subject, ""
        if subject not in self._status["systems"]:
            system, _, name = subject.rpartition("/")
        for check, results in self._node.health.results(system):
            if check.name != name:
                continue
            if results.routine or results.presumed:
                finding = finding._replace(patience=PLANNED_WORK)
            if not check.penalty:
                finding = finding._replace(key=service_failure(self._me, system), node=self._me)
            elif outage(system) in self._doubts:
                finding = finding._replace(patience=None, summed_up_by=outage(system))
            elif self._all_servers_have(system, check.penalty):
                shared = finding._replace(key=finding.key._replace(is_local=False))
                yield shared
                finding = finding._replace(patience=None, summed_up_by=shared.key)
        yield finding

    def _all_servers_have(self, system: str, penalty: int) -> bool:
        """Return whether a check that fails here may do so on all peers too, for one cause."""
        peers = self._peers.records.keys() & self._node.config.servers_of(system)
        penalties = [check_penalty(self._peers.records[id], system) for id in peers]
        return bool(penalties) and min(penalties) >= penalty

    def _failed_service(self, finding: Finding) -> Finding:
        system = finding.key.subject
        finding = finding._replace(key=service_failure(self._me, system), node=self._me)
        if finding.code != AlarmCode.NOT_ELIGIBLE:
            return finding
        cause = exclusion_cause(self._node.membership.own.record, system)
        is_in_maintenance = self._node.reconciler.eligibility.is_in_maintenance(system)
        is_joining = self._node.invited and self._status["uptime"] < PLANNED_WORK
        if cause is ExclusionCause.RESTARTING or is_in_maintenance or is_joining:
            return finding._replace(patience=PLANNED_WORK)
        if cause in ABSENCE_CAUSES:  # under a key of its own, so that it explains no consequence
            key = Key(AlarmCode.NOT_READY, system, is_local=True)
            return finding._replace(key=key, patience=None)
        if self._status["uptime"] < REDISCOVERY:  # the network may come up after flip
            return finding._replace(patience=DOUBTFUL)
        return finding

    def _of_peer(self, finding: Finding) -> Finding:
        """Classify a problem of which a peer has a more detailed alarm."""
        id = finding.key.subject.rpartition("/")[2]
        patience = finding.patience
        if finding.key.is_critical:
            patience = LASTING
        elif self._peers.reports_itself(id):
            patience = None
        key = finding.key._replace(is_local=False)
        return finding._replace(key=key, patience=patience, node=id)

    def _unlisted_outages(self) -> Iterator[Finding]:
        """Yield the failing services, because the status lists only the first of their alarms."""
        code = AlarmCode.SERVICE_DOWN
        for name, system in self._status["data"].items():
            if data := failing_data(system):
                message = f"{name}: the service of {few(data, NAMED)} fails its check"
                yield Finding(outage(name), code, message, code.remedy, data=tuple(data))

    def _silent_peers(self) -> Iterator[Finding]:
        """Yield the peers that `no-quorum` stands for, so that their return is no further news."""
        if self._status["in_touch"] or is_removed_node(self._node):
            return
        for id, member in self._status["members"].items():
            if member["reachable"] is False and member["status"] not in (None, "left"):
                message = f"{id} does not respond to this node"
                code = AlarmCode.NODE_UNREACHABLE
                yield Finding(absence(id), code, message, patience=None, is_symptom=True, node=id)

    def _of_peers(self, own: frozenset[Key]) -> Iterator[Finding]:
        """Yield the problems of peers that this node's health does not show."""
        for id, record in self._peers.records.items():
            for system in record.ineligible:
                cause = exclusion_cause(record, system)
                if cause in FAILED_CAUSES and self._is_enabled(system):
                    is_symptom = outage(system) in own
                    yield self._peer_failure(id, system, cause)._replace(is_symptom=is_symptom)

    def _is_enabled(self, system: str) -> bool:
        return system in self._node.config.systems and not self._node.config.is_disabled(system)

    def _peer_failure(self, id: str, system: str, cause: ExclusionCause) -> Finding:
        """Describe a peer's failed service. Only that peer knows whether it is planned."""
        notice = self._peers.notices.get(id)
        patience: float | None = PLANNED_WORK
        if self._peers.reports_itself(id):
            patience = None
        elif notice is not None and (notice.undelivered or notice.severity):
            patience = PROMPT  # the peer takes it for news, but its report may not have arrived
        message = f"{system}: {cause.message} on {id}"
        key = service_failure(id, system)
        return Finding(key, key.code, message, f"See 'flip status' on {id}", patience, node=id)

    def _mute_peers(self) -> Iterator[Finding]:
        """Yield each peer's failure to deliver."""
        for id, notice in self._peers.notices.items():
            if notice.failing:
                key = Key(AlarmCode.ALERT_FAILED, id)
                message = f"{id} cannot deliver alerts"
                yield Finding(key, key.code, message, _details_on(id), DOUBTFUL, node=id)

    def _forgetful_peers(self) -> Iterator[Finding]:
        """Yield each peer's failure to store its reports, which it would repeat at each start."""
        for id, notice in self._peers.notices.items():
            if notice.is_forgetful:
                key = unwritable_state(id)
                message = f"{id} cannot write its state database"
                yield Finding(key, key.code, message, _details_on(id), DOUBTFUL, node=id)

    def _hearsay(self, own: frozenset[Key]) -> Iterator[Finding]:
        """Yield the problems that peers cannot report, unless this node sees them too."""
        shared_codes = {
            key.code
            for key in own
            if traits_of(key.code).is_cluster_wide or traits_of(key.code).is_cause
        }
        for id, notice in self._peers.notices.items():
            if not notice.undelivered:
                continue
            record = self._peers.records[id]
            causes = {exclusion_cause(record, system) for system in record.ineligible}
            for code, is_critical in notice.undelivered:
                if code == AlarmCode.NOT_ELIGIBLE and not causes.isdisjoint(FAILED_CAUSES):
                    continue  # `_peer_failure` has the details
                message = f"{id} has the problem '{code}', and cannot report it itself"
                key = Key(code, id, is_critical)
                if code not in shared_codes and key != absence(id):
                    yield Finding(key, code, message, _details_on(id), node=id, is_hearsay=True)

    def _without_quorum(self, finding: Finding) -> Finding:
        """Give a finding more time, because a lack of quorum is often short or planned."""
        finding = finding._replace(summed_up_by=absence(self._me))
        if finding.patience is None:
            return finding
        patience = max(finding.patience, self._quorum_patience(finding.key))
        return finding._replace(patience=patience)

    def _quorum_patience(self, key: Key) -> float:
        membership = self._node.membership
        if self._awaits_quorum_until is not None:
            is_waiting = self._node.clock.seconds() < self._awaits_quorum_until
            if traits_of(key.code).awaits_quorum:
                return PLANNED_WORK if is_waiting else PROMPT
            return TRANSITION
        failed = {*membership.quorum_tracker.unreachable()} - membership.roster.left
        if not failed or self._status["uptime"] < REDISCOVERY:
            return TRANSITION
        # Peers that have quorum report a short partition, and know whether clients are served.
        others_may_have_quorum = len(failed) >= membership.quorum_tracker.needed(witnessed=True)
        return LASTING if others_may_have_quorum else PROMPT


def _doubtful_outages(status: NodeStatus) -> Iterator[Finding]:
    """Yield the systems with data points whose owners all fail their checks."""
    for name, system in status["data"].items():
        if data := tuple(doubtful_data(system)):
            alarm = describe_doubt(name, system)
            yield Finding(
                outage(name), alarm.code, alarm.message, alarm.action, TRANSITION, data=data
            )


def _add(found: dict[Key, Finding], finding: Finding) -> None:
    """Add a finding. Of two with the same key, keep the first, unless the second is more urgent."""
    first = found.setdefault(finding.key, finding)
    is_more_urgent = finding.patience is not None and (
        first.patience is None or finding.patience < first.patience
    )
    data = tuple(dict.fromkeys((*first.data, *finding.data)))
    found[finding.key] = (finding if is_more_urgent else first)._replace(data=data)


def _unless_consequence(finding: Finding) -> Finding:
    return finding._replace(patience=None) if traits_of(finding.code).is_consequence else finding


def _details_on(id: str) -> str:
    return f"Run 'flip health' on {id}"
