"""Compares the problems of a node with those last delivered, and reports the difference.

Each review finds the node's problems, updates the ledger of each destination, and sends what is
due. It follows each change of the cluster, but waits until the changes have settled, because it
would take time from a failover.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Sequence

from twisted.internet.defer import CancelledError, Deferred, gatherResults
from twisted.internet.task import deferLater
from twisted.python.failure import Failure

from flip.base.alarms import AlarmCode
from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.journal.store import Event
from flip.cluster.membership.member import Change, State
from flip.cluster.membership.service import Membership
from flip.cluster.wire.alerts import Notice, encode_notice
from flip.cluster.wire.messages import Status
from flip.monitoring.alerts import storage
from flip.monitoring.alerts.alert_problem import AlertProblem, absence
from flip.monitoring.alerts.channel import TIMEOUT, AlertChannel
from flip.monitoring.alerts.classification import REDISCOVERY, ProblemClassifier
from flip.monitoring.alerts.failure_events import (
    crash_of,
    critical_departure,
    failures_of,
    peer_failures,
)
from flip.monitoring.alerts.incident import fresh_incident
from flip.monitoring.alerts.last_stop import abandoned, owes_last_report
from flip.monitoring.alerts.marks import peer_marks
from flip.monitoring.alerts.notice import next_change, own_notice
from flip.monitoring.alerts.peers import LAST_RANK, AlertPeers
from flip.monitoring.alerts.repeated_outages import RepeatedOutages
from flip.monitoring.alerts.report import Destination
from flip.monitoring.alerts.situation import ClusterSituation, cluster_state
from flip.monitoring.alerts.wording import compose
from flip.monitoring.assessment.problems import Health
from flip.monitoring.assessment.verdict_cache import VerdictCache
from flip.monitoring.history.events import PAGE
from flip.monitoring.parts import NodeParts
from flip.monitoring.reports.availability import is_removed_node
from flip.monitoring.reports.status import health, health_steps

QUIET = 2.0  # seconds without a change before a review
LONGEST_DELAY = 4.0  # seconds from a change to its review, even if further changes follow
POLL = 30.0  # seconds between reviews while nothing changes
UNSETTLED_POLL = 4.0  # the same while the mere passing of time can make the node critical
EXIT_LIMIT = 5.0  # seconds by which alerts delay a stop at most
EXIT_TURN = 0.5  # seconds for each node that stops at the same time, and may report first
JUST_LEFT = 15.0  # seconds for which the marks of a peer count after it has left
_LATENESS = 0.01  # seconds; a timer may fire just before its time

_log = Logger()


class AlertService:
    """The alerts of one node. It is idle while it has no destinations.

    :param wall: returns Unix time.
    :ivar awaits_quorum_until: see `ProblemClassifier`.
    :ivar recovers_until: the same.
    """

    def __init__(self, node: NodeParts, wall: Callable[[], float]) -> None:
        self.awaits_quorum_until: float | None = None
        self.recovers_until: float | None = None
        self._node = node
        self._wall = wall
        self._timers = Timers(node.clock)
        self._channels: dict[str, AlertChannel] = {}  # by the hash of the destination
        self._setting = b""
        self._verdicts = VerdictCache()
        self._changed_at: float | None = None  # the first change that has not been reviewed
        self._assessing: Deferred[Health] | None = None  # for the review that is under way
        self._left_at: dict[str, float] = {}
        self._incident = b""  # its key, while one is open
        self._repeated = RepeatedOutages(node.clock, node.membership, lambda: node.config)
        self._milestones: object = None  # as they were last stored
        node.events.follow(self._event_recorded)
        node.membership.roster.subscribe(self._member_changed)

    def switch(self, destinations: Sequence[Destination]) -> None:
        """Use these destinations. One that stays keeps its history, and a new one is told all."""
        node = self._node
        wanted = {_digest(destination.identity): destination for destination in destinations}
        stored = storage.decode(node.journal.alerts)
        unfinished: list[AlertProblem] = []
        for id, channel in list(self._channels.items()):
            if id in wanted:
                channel.replace(wanted[id])
            else:
                self._channels.pop(id).cancel()
                unfinished += channel.ledger.open_problems()
                node.alarms.set(AlarmCode.ALERT_FAILED, None, detail=channel.destination.name)
        for id in wanted.keys() - self._channels.keys():
            state = stored.get(id, storage.StoredChannel())
            self._incident = self._incident or state.incident
            ledger = state.ledger(self._now(), self._wall() - self._now())
            for problem in unfinished:  # a new URL or file may lead to the same pager
                ledger.note_failure(problem, self._now())
            self._channels[id] = AlertChannel(
                node.clock, wanted[id], ledger, self._sent, state.error
            )
        self._channels = dict(sorted(self._channels.items()))
        self._setting = bytes.fromhex(_digest("".join(self._channels)))
        self._timers.clear()
        self._changed_at = None
        self._publish()
        self._changed()
        servers = node.config.servers
        for channel in self._channels.values():
            channel.phase = sum(id < node.config.id for id in servers) / len(servers)
            channel.prepare()

    def note_downtime(self) -> None:
        """Report critical problems anew, because this node has not been running for a while."""
        for channel in self._channels.values():
            channel.ledger.doubt_critical_reports()
        self._publish()

    def note_crash(self) -> None:
        """Report that the previous run has crashed, unless a peer does."""
        self._note_failure(crash_of(self._node.config.id))

    def stop(self) -> None:
        """Abandon the running attempts, whose reports the next run sends."""
        self._timers.stop()
        if self._assessing is not None:
            self._assessing.cancel()
        for channel in self._channels.values():
            channel.cancel()
        self._store()

    async def send_test(self) -> dict[str, str | None]:
        """Send a test report; return the error of each destination by its name, or None."""
        situation = self._situation(health(self._node), self._peers())
        tests = {}
        for channel in self._channels.values():
            report = compose(channel.ledger.draft(self._now()), situation, is_test=True)
            tests[channel.destination.name] = Deferred.fromCoroutine(channel.test(report))
        return {name: await test for name, test in sorted(tests.items())}

    async def send_last(self, held: Sequence[str]) -> None:
        """Report what no peer will, after this node has left. This takes `EXIT_LIMIT` at most.

        :param held: the systems that this node has released for its stop.
        """
        if not self._channels:
            return
        self.stop()
        me = self._node.config.id
        deadline = self._now() + EXIT_LIMIT
        outages = self._abandoned(held)
        if outages:  # nodes that stop together all find them
            rank = sorted(self._node.config.servers).index(me)
            await deferLater(self._node.clock, min(rank, LAST_RANK) * EXIT_TURN)
            outages = self._abandoned(held)
        for outage in outages:  # so that the next run reports it, if this one cannot
            self._note_failure(outage)
        peers = self._peers()
        assessed = health(self._node)
        self._observe(assessed, self._take_changes(), peers, outages)
        situation = self._situation(assessed, peers)
        attempts = []
        for place, channel in enumerate(self._channels.values()):
            has_successor = bool(peers.senders(place))
            if owes_last_report(channel.ledger, outages, me, has_successor=has_successor):
                attempts.append(self._send(channel, situation, deadline - self._now()))
        await gatherResults(attempts)
        if attempts:
            self._node.membership.push_to_all()

    def _abandoned(self, held: Sequence[str]) -> list[AlertProblem]:
        if self.awaits_quorum_until is not None or is_removed_node(self._node):
            return []  # no peer has counted on this node
        return list(abandoned(self._node.config, self._node.membership, self._peers(), held))

    def _event_recorded(self, event: Event) -> None:
        if event.kind == "in-touch":
            self.awaits_quorum_until = None
            for channel in self._channels.values():
                channel.rejoined()
        self._repeated.event_recorded(event)
        if event.kind == "drift" and self._channels:  # so that peers count it before a failover
            self._timers.by(self._now(), self._publish)
        for failure in failures_of(event, self._node.config, self._node.membership.roster):
            self._note_failure(failure)
        self._changed()

    def _note_failure(self, failure: AlertProblem) -> None:
        if not self._node.membership.has_quorum:
            failure = failure._replace(summed_up_by=absence(self._node.config.id))
        for channel in self._channels.values():
            channel.ledger.note_failure(failure, self._now())

    def _member_changed(self, change: Change) -> None:
        self._repeated.member_changed(change)
        if change.member != self._node.config.id:
            self._note_peer_failures(change)
        has_just_left = change.state is State.LEFT and change.state_before is not State.LEFT
        if has_just_left and change.record_before is not None:
            self._left_at[change.member] = self._now()
            self._timers.start(JUST_LEFT, self._changed)
        self._changed()

    def _note_peer_failures(self, change: Change) -> None:
        failures = list(peer_failures(change))
        departure = critical_departure(change)
        for channel in self._channels.values():
            ledger = channel.ledger
            for failure in failures:
                # If the destination is down for both nodes, the peer will report it itself.
                if not (failure.is_hearsay and channel.is_failing):
                    ledger.note_failure(failure, self._now())
            # If this node knows of the problem, the report of its end says who serves.
            if departure is not None and not ledger.has_open_critical_problem:
                ledger.note_failure(departure, self._now())

    def _changed(self) -> None:
        if not self._channels:
            return
        now = self._now()
        if self._changed_at is None:
            self._changed_at = now
        self._timers.start(min(QUIET, self._changed_at + LONGEST_DELAY - now), self._poll)

    def _poll(self) -> None:
        """Review. This timer gives way to changes, unlike that of a deadline."""
        self._review()

    def _review(self) -> None:
        self._timers.cancel(self._review)
        self._timers.start(POLL, self._poll)  # first, so that no error ends the reviews
        if self._assessing is not None and not self._assessing.called:
            self._changed()  # that review may have missed the reason for this one
            return
        began = self._take_changes()
        steps = health_steps(self._node, self._verdicts)
        self._assessing = self._node.stepper.run(steps, queue="alerts")
        self._assessing.addCallback(self._report, began).addErrback(_review_failed)

    def _report(self, assessed: Health, began: float) -> None:
        """End a review: update the ledgers, and send the reports that are due."""
        peers = self._peers()
        self._observe(assessed, began, peers)
        if _is_unsettled(self._node.membership, assessed):
            self._timers.by(self._now() + UNSETTLED_POLL, self._poll)
        situation = None
        for place, channel in enumerate(self._channels.values()):
            due = channel.due(peers.turn(place, channel.ledger))
            if due <= self._now():
                situation = situation or self._situation(assessed, peers)
                self._send(channel, situation)
            else:
                # A problem can heal before this node's turn, and the peers may have missed it.
                next_review = min(due, channel.ledger.next_critical_news())
                self._timers.by(next_review + _LATENESS, self._review)
        self._publish()

    def _take_changes(self) -> float:
        """Count all changes so far as reviewed, and return when a new problem may have begun."""
        now = self._now()
        began = now if self._changed_at is None else max(self._changed_at, now - LONGEST_DELAY)
        self._changed_at = None
        return began

    def _observe(
        self, assessed: Health, began: float, peers: AlertPeers, extra: Sequence[AlertProblem] = ()
    ) -> None:
        """Update the ledgers with the node's health; see `_take_changes` for `began`."""
        now = self._now()
        classifier = ProblemClassifier(
            self._node, assessed, peers, self.awaits_quorum_until, self.recovers_until
        )
        problems = [*classifier.problems(), *self._repeated.problems(), *extra]
        if not self._has_open_problem():
            self._incident = peers.incident() or fresh_incident(self._node.config)
        # A destination that is down for all nodes learns that from the report that reaches it.
        if_failing = [
            problem for problem in problems if problem.alarm.code != AlarmCode.ALERT_FAILED
        ]
        for place, channel in enumerate(self._channels.values()):
            ledger = channel.ledger
            delivering = peers.delivering(place)
            candidates = if_failing if channel.is_failing else problems
            found = [
                problem
                for problem in candidates
                if not (problem.is_hearsay and problem.node in delivering)
            ]
            # First, because a peer's report has not named an outage that this review finds.
            for marks in channel.peer_reports.new(peers, place):
                ledger.peer_delivered(peer_marks(ledger, marks), now)
            ledger.observe(found, began=began, now=now, is_hidden=classifier.is_hidden)
            ledger.drop_hearsay(delivering)
            ledger.hear(peer_marks(ledger, peers.marks(place)), now)
            ledger.adopt(peer_marks(ledger, peers.marks_of_forgetful(place)), now)

    def _has_open_problem(self) -> bool:
        return any(channel.ledger.open_problems() for channel in self._channels.values())

    def _send(
        self, channel: AlertChannel, situation: ClusterSituation, timeout: float = TIMEOUT
    ) -> Deferred[None]:
        draft = channel.ledger.draft(self._now())
        report = compose(draft, situation, channel.error)
        return channel.send(draft, report, has_quorum=situation.cluster.has_quorum, timeout=timeout)

    def _sent(self) -> None:
        self._publish()
        self._changed()

    def _publish(self) -> None:
        """Bring the alarms, the notice and the state database up to date."""
        node = self._node
        channels = list(self._channels.values())
        for channel in channels:
            name = channel.destination.name
            message = channel.error and f"this node cannot deliver alerts ({name}): {channel.error}"
            node.alarms.set(AlarmCode.ALERT_FAILED, message, detail=name)
        incident = self._incident if self._has_open_problem() else b""
        basis = Notice(
            self._setting,
            incident=incident,
            is_forgetful=bool(node.journal.error),
            repair=self._repeated.repair,
        )
        notice = own_notice(channels, basis, node.config.id, self._now())
        node.membership.own.amend(alerts=encode_notice(notice) if channels else b"")
        self._timers.by(next_change(channels, self._now()) + _LATENESS, self._publish)
        self._store()

    def _store(self) -> None:
        channels = self._channels.items()
        milestones = [
            (id, channel.error, storage.milestones(channel.ledger)) for id, channel in channels
        ]
        if milestones == self._milestones:
            return
        self._milestones = milestones
        wall_offset = self._wall() - self._now()
        stored = {
            id: storage.StoredChannel.of(channel.ledger, channel.error, wall_offset, self._incident)
            for id, channel in channels
        }
        self._node.journal.remember_alerts(storage.encode(stored))

    def _peers(self) -> AlertPeers:
        earliest = self._now() - JUST_LEFT
        left = self._node.membership.roster.left
        self._left_at = {
            id: time for id, time in self._left_at.items() if id in left and time >= earliest
        }
        return AlertPeers(self._node.membership, self._setting, self._left_at)

    def _situation(self, assessed: Health, peers: AlertPeers) -> ClusterSituation:
        node = self._node
        return ClusterSituation(
            cluster_state(node.membership, node.reconciler, assessed.data),
            self._wall(),
            f"flip-{(self._incident or fresh_incident(node.config)).hex()}",
            node.events.last(PAGE),
            peers.troubled(),
        )

    def _now(self) -> float:
        return self._node.clock.seconds()


def _review_failed(failure: Failure) -> None:
    if not failure.check(CancelledError):  # by `stop`
        _log.failure("unexpected error while reviewing the alerts", failure)


def _is_unsettled(membership: Membership, assessed: Health) -> bool:
    """Return whether the node can become critical without an event or a change of a member."""
    is_active = membership.own.record.status == Status.ACTIVE
    is_ready = membership.has_quorum and membership.ready and is_active
    is_moving = any(system["moving"] for system in assessed.data.values())
    return not is_ready or is_moving or assessed.uptime < REDISCOVERY


def _digest(text: str) -> str:
    """Return a short hash in hexadecimal, which reveals no secret."""
    return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:8]
