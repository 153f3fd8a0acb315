"""The collector of a node's Prometheus metrics, which `metric_catalog` declares."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from copy import copy
from itertools import product
from typing import Any, get_args

from prometheus_client import ProcessCollector, generate_latest

from flip.base.alarms import Severity
from flip.base.durations import Durations
from flip.base.event_kinds import MoveReason
from flip.base.steps import Steps
from flip.cluster.journal.store import Event
from flip.cluster.membership.member import State
from flip.cluster.wire.eligibility import ExclusionCause
from flip.control.web.draining_metrics import draining_metrics
from flip.control.web.metric_catalog import Metric
from flip.control.web.metric_families import by_label, empty_family, histogram, single_value
from flip.control.web.owner_metrics import owner_metrics
from flip.control.web.response import Response
from flip.errors import WireError
from flip.monitoring.assessment.status_queries import failing_data
from flip.monitoring.assessment.status_types import MemberStatus, NodeStatus
from flip.monitoring.history.events import EventSubscriber
from flip.monitoring.movement.handovers import PLANNED
from flip.monitoring.movement.move_causes import REANNOUNCED
from flip.monitoring.movement.move_messages import UNSERVED, is_takeover
from flip.monitoring.parts import NodeParts, RunningNode
from flip.reconciler.per_system.system import SystemReconciler

# prometheus_client has no constant with this value in all supported versions.
TEXT_FORMAT = b"text/plain; version=0.0.4; charset=utf-8"
STEP = 500  # samples that are formatted in one step; about 5 ms
HISTOGRAM_SYSTEMS = 8  # systems whose hook durations have about that many samples
DROPPED = "dropped_"  # prefix of the counters of rejected packets
# The counters of the other lost packets: socket errors in sending and in receiving, packets that
# were read too late, and those that a stopping node ignores.
LOST = ("unsent", "unreceived", "passed_over", "unheard")

# Every counter is exported from zero: increase() misses the first sample of a new series.
DROP_COUNTERS = (*LOST, *(DROPPED + error.__name__ for error in WireError.__subclasses__()))
HOOK_OUTCOMES = tuple(product(("alive", "down"), (True, False)))  # (hook, whether it succeeded)
MOVE_REASONS = sorted({*get_args(MoveReason)} - {REANNOUNCED.reason})


class MoveCounter:
    """Counters of moves and of time without an owner, derived from the node's events.

    A planned move adds no time, unless it was so late that an `unserved` event reported it.
    """

    def __init__(self) -> None:
        self._moves: Counter[tuple[str, str]] = Counter()  # by system and reason
        self._unserved: defaultdict[str, float] = defaultdict(float)  # seconds, by system
        self._reported: defaultdict[str, set[str]] = defaultdict(set)  # as unserved, by system

    def count(self, event: Event) -> None:
        """Count an event if it reports an acquisition."""
        about = event.about
        if about.system is None:
            return
        reported = self._reported[about.system]
        if event.kind == UNSERVED:
            reported.update(about.data)
        elif event.kind == "disabled":
            reported.clear()
        elif is_takeover(event):
            self._moves[about.system, about.reason or ""] += len(about.data)
            outages = reported.intersection(about.data) if about.reason in PLANNED else about.data
            self._unserved[about.system] += (about.unserved or 0.0) * len(outages)
            reported.difference_update(about.data)

    def retain(self, systems: Container[str]) -> None:
        """Forget the counters of all other systems."""
        for system, reason in list(self._moves):
            if system not in systems:
                del self._moves[system, reason]
        for by_system in (self._unserved, self._reported):
            for system in list(by_system):
                if system not in systems:
                    del by_system[system]

    def families(self, systems: Iterable[str] = ()) -> Iterator[Any]:
        """Yield the counters in parts, including those of `systems` that are still zero."""
        for system in systems:
            self._unserved.setdefault(system, 0.0)
            for reason in MOVE_REASONS:
                self._moves.setdefault((system, reason), 0)
        counts = list(self._moves.items())  # a copy, because moves are counted between the parts
        unserved = by_label(Metric.UNSERVED_SECONDS, self._unserved)
        for part in _parts(counts, STEP):
            moves = empty_family(Metric.MOVES)
            for labels, count in part:
                moves.add_metric(labels, count)
            yield moves
        yield unserved


def _parts[Item](items: Sequence[Item], size: int) -> Iterator[Sequence[Item]]:
    """Yield slices of up to `size` items; one even without items, so that a family is declared."""
    for start in range(0, max(1, len(items)), size):
        yield items[start : start + size]


class _FamilyPart:
    """A collector of some samples of a family."""

    def __init__(self, family: Any, samples: Sequence[Any]) -> None:
        self._family = copy(family)
        self._family.samples = samples

    def collect(self) -> list[Any]:
        return [self._family]

    def text(self, *, is_first: bool) -> bytes:
        """Format the samples; only the first part has the lines HELP and TYPE."""
        text = generate_latest(self)
        if is_first:
            return text
        _help, _type, samples = text.split(b"\n", 2)
        return samples


class Metrics:
    """The Prometheus collector behind ``/metrics``."""

    def __init__(self, running: RunningNode) -> None:
        self._node = running
        self._moves = MoveCounter()
        self._subscriber: EventSubscriber | None = None
        self._process = ProcessCollector(registry=None)  # CPU time and memory

    def steps(self, status: NodeStatus) -> Steps[Response]:
        """Return all metrics in the Prometheus text format.

        They are collected and formatted in steps, because each system adds about 100 samples.
        """
        texts = []
        previous = None  # the name of the last part's family
        formatted = 0
        for family in self._families(status):
            for samples in _parts(family.samples, STEP):
                if formatted >= STEP:
                    formatted = 0
                    yield
                texts.append(_FamilyPart(family, samples).text(is_first=family.name != previous))
                previous = family.name
                formatted += len(samples)
        return Response(b"".join(texts), type=TEXT_FORMAT)

    def begin(self) -> None:
        """Start counting moves."""
        self._subscriber = self._node.parts.events.follow(self._moves.count)

    def stop(self) -> None:
        """Stop counting moves."""
        if self._subscriber is not None:
            self._subscriber.stop()

    def _families(self, status: NodeStatus) -> Iterator[Any]:
        """Yield all metric families, the largest in consecutive parts with the same name.

        The gauges all come from `status`, so they agree. A counter may be newer.
        """
        node = self._node.parts
        yield by_label(Metric.INFO, {status["version"]: 1})
        yield from _node_metrics(status)
        yield from _member_metrics(status["members"])
        yield from _maintenance_metrics(node, status)
        yield from _system_metrics(status)
        yield from owner_metrics(status)
        yield from draining_metrics(status)
        yield _check_metric(status)
        self._moves.retain(node.config.systems)
        yield from self._moves.families(node.config.systems)
        yield from _traffic_metrics(status["traffic"])
        # A histogram without labels has the single key ().
        round_trips = node.membership.quorum_tracker.round_trips
        yield histogram(Metric.PROBE_ROUND_TRIP_SECONDS, {(): round_trips})
        yield histogram(Metric.EVENT_LOOP_LAG_SECONDS, {(): node.membership.lag_monitor.lateness})
        yield from _hook_metrics(list(node.reconciler.systems.items()))
        yield from self._process.collect()


def _hook_metrics(systems: Sequence[tuple[str, SystemReconciler]]) -> Iterator[Any]:
    no_runs = dict.fromkeys(HOOK_OUTCOMES, Durations())
    for part in _parts(systems, HISTOGRAM_SYSTEMS):
        yield histogram(
            Metric.HOOK_DURATION_SECONDS,
            {
                (name, event, "ok" if succeeded else "failed"): durations
                for name, reconciler in part
                for (event, succeeded), durations in {**no_runs, **reconciler.durations}.items()
            },
        )


def _node_metrics(status: NodeStatus) -> Iterator[Any]:
    yield single_value(Metric.UPTIME_SECONDS, status["uptime"])
    yield single_value(Metric.IN_TOUCH, status["in_touch"])
    yield single_value(Metric.SETTLED, status["settled"])
    yield single_value(Metric.QUORUM, status["quorum"])
    yield single_value(Metric.HEALTH, status["health"])
    yield single_value(Metric.ALARMS, len(status["alarms"]))
    yield single_value(Metric.REVISION, status["config"]["revision"])
    # "troubles" has all problems that this node sees, and "alarms" only those that it has raised.
    counts = Counter[str](problem["severity"] for problem in status["troubles"])
    verdict = max((Severity[name.upper()] for name in counts), default=Severity.OK)
    yield single_value(Metric.VERDICT, verdict)
    severities = (severity.name.lower() for severity in Severity if severity is not Severity.OK)
    yield by_label(Metric.TROUBLES, {severity: counts[severity] for severity in severities})
    active = empty_family(Metric.ALARM)
    for problem in status["troubles"]:
        active.add_metric([problem["code"], problem["severity"], problem["subject"]], 1)
    yield active


def _member_metrics(members: Mapping[str, MemberStatus]) -> Iterator[Any]:
    states = [member["state"] for member in members.values()]
    yield by_label(Metric.MEMBERS, {state.value: states.count(state.value) for state in State})
    yield by_label(
        Metric.MEMBER_VOTES, {id: len(member["votes"]) for id, member in members.items()}
    )


def _maintenance_metrics(node: NodeParts, status: NodeStatus) -> Iterator[Any]:
    drained = empty_family(Metric.MEMBER_DRAINED)
    paused = empty_family(Metric.MEMBER_PAUSED)
    for id, member in status["members"].items():
        if id == status["id"]:  # a failing check hides the drain in the state that peers see
            eligibility = node.reconciler.eligibility
            drains = (eligibility.has(ExclusionCause.DRAINED, name) for name in status["systems"])
            drained.add_metric([id], status["drained"] or any(drains))
        else:
            standings = [system["standing"] for system in member["systems"].values()]
            drained.add_metric([id], "drained" in standings)
        paused.add_metric([id], member["paused"] and State(member["state"]).present)
    yield drained
    yield paused


def _system_metrics(status: NodeStatus) -> Iterator[Any]:
    local = status["systems"].items()  # this node's state in its own systems
    cluster = status["data"].items()  # the cluster-wide state of all systems
    yield by_label(Metric.WANTED, {name: len(fields["wanted"]) for name, fields in local})
    yield by_label(Metric.HELD, {name: len(fields["held"]) for name, fields in local})
    yield by_label(Metric.FAILED, {name: len(fields["failed"]) for name, fields in local})
    yield by_label(Metric.PENALTY, {name: fields["penalty"] for name, fields in local})
    yield by_label(
        Metric.PAUSE_REMAINING_SECONDS, {name: fields["paused"] or 0 for name, fields in local}
    )
    yield by_label(Metric.UNSERVED, {name: len(fields["unserved"]) for name, fields in cluster})
    yield by_label(
        Metric.SERVICE_DOWN, {name: len(failing_data(fields)) for name, fields in cluster}
    )
    yield by_label(Metric.MOVING, {name: len(fields["moving"]) for name, fields in cluster})
    yield by_label(Metric.DISABLED, {name: int(fields["disabled"]) for name, fields in cluster})
    yield by_label(Metric.SERVED_TWICE, {name: len(fields["twice"]) for name, fields in cluster})
    yield by_label(Metric.DATA_POINTS, {name: fields["points"] for name, fields in cluster})


def _check_metric(status: NodeStatus) -> Any:
    family = empty_family(Metric.CHECK_PASSING)
    for name, system in status["systems"].items():
        for check in system["checks"]:
            if check["fit"] is not None:  # None before the first result
                family.add_metric([name, check["name"]], check["fit"])
    return family


def _traffic_metrics(traffic: Mapping[str, int]) -> Iterator[Any]:
    yield single_value(Metric.DATAGRAMS_SENT, traffic.get("sent", 0))
    yield single_value(Metric.DATAGRAMS_RECEIVED, traffic.get("received", 0))
    yield single_value(Metric.SENT_BYTES, traffic.get("sent_bytes", 0))
    family = empty_family(Metric.DATAGRAMS_DROPPED)
    for key, count in {**dict.fromkeys(DROP_COUNTERS, 0), **traffic}.items():
        if key.startswith(DROPPED) or key in LOST:
            family.add_metric([_snake(key.removeprefix(DROPPED))], count)
    yield family


def _snake(name: str) -> str:
    """Convert CamelCase to snake_case: ``UnknownSender`` becomes ``unknown_sender``."""
    return "".join(f"_{char.lower()}" if char.isupper() else char for char in name).lstrip("_")
