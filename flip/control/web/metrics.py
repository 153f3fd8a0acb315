"""The Prometheus metrics of a node.

The names follow https://prometheus.io/docs/practices/naming/ and are listed in
docs/reference/http-api.md.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from copy import copy
from itertools import accumulate, product
from typing import Any

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    InfoMetricFamily,
)

from flip.base.alarms import Severity
from flip.base.durations import BOUNDS, Durations
from flip.cluster.journal.store import Event
from flip.cluster.membership.member import State
from flip.cluster.wire.eligibility import ExclusionCause
from flip.control.web.draining_metrics import draining_metrics
from flip.control.web.owner_metrics import owner_metrics
from flip.control.web.response import Response, Steps
from flip.errors import WireError
from flip.monitoring.assessment.status_queries import failing_data
from flip.monitoring.assessment.status_types import MemberStatus, NodeStatus
from flip.monitoring.history.events import EventSubscriber
from flip.monitoring.movement.handovers import PLANNED
from flip.monitoring.movement.move_messages import UNSERVED, is_takeover
from flip.monitoring.parts import NodeParts, RunningNode

# prometheus_client has no constant with this value in all supported versions.
TEXT_FORMAT = b"text/plain; version=0.0.4; charset=utf-8"
STEP = 2000  # samples that are formatted before the event loop gets a turn; about 15 ms
DROPPED = "dropped_"  # prefix of the counters of rejected packets
# The counters of the other lost packets: socket errors in sending and in receiving, packets that
# were read too late, and those that a stopping node ignores.
LOST = ("unsent", "unreceived", "passed_over", "unheard")

# Every counter is exported from zero: increase() misses the first sample of a new series.
DROP_COUNTERS = (*LOST, *(DROPPED + error.__name__ for error in WireError.__subclasses__()))
HOOK_OUTCOMES = tuple(product(("alive", "down"), (True, False)))  # (hook, whether it succeeded)
# The values of `reason` in events; one that is missing here is exported from its first move on.
MOVE_REASONS = (
    "back", "check", "configuration", "confirmed-down", "disabled", "division", "double", "down",
    "drained", "enabled", "failing", "fit", "isolated", "lapsed", "link", "not-ready", "penalty",
    "restarted", "restarting", "returned", "role", "stopped", "undrained", "unfit", "unguarded",
    "vacant",
)  # fmt: skip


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
        """Yield the counters, including those of `systems` that are still zero."""
        for system in systems:
            self._unserved.setdefault(system, 0.0)
            for reason in MOVE_REASONS:
                self._moves.setdefault((system, reason), 0)
        moves = CounterMetricFamily(
            "flip_moves",
            "Data points acquired by any node, as seen by this node.",
            labels=["system", "reason"],
        )
        for labels, count in self._moves.items():
            moves.add_metric(labels, count)
        yield moves
        unserved = CounterMetricFamily(
            "flip_unserved_seconds",
            "Time that moved data points were unserved, summed over them; excludes planned moves.",
            labels=["system"],
        )
        for system, seconds in self._unserved.items():
            unserved.add_metric([system], seconds)
        yield unserved


class _FamilyPart:
    """A collector of up to `STEP` samples of a family, beginning at the index `start`."""

    def __init__(self, family: Any, start: int) -> None:
        self._family = copy(family)
        self._family.samples = family.samples[start : start + STEP]
        self._is_first = start == 0
        self.size = len(self._family.samples)

    def collect(self) -> list[Any]:
        return [self._family]

    def text(self) -> bytes:
        """Format the samples; only the first part has the lines HELP and TYPE."""
        text = generate_latest(self)
        if self._is_first:
            return text
        _help, _type, samples = text.split(b"\n", 2)
        return samples


class Metrics:
    """The Prometheus collector behind ``/metrics``.

    :param status: returns the node's status document.
    """

    def __init__(self, running: RunningNode, status: Callable[[], NodeStatus]) -> None:
        self._node = running
        self._status = status
        self._moves = MoveCounter()
        self._subscriber: EventSubscriber | None = None
        self._registry = CollectorRegistry(auto_describe=False)
        self._registry.register(self)
        ProcessCollector(registry=self._registry)  # registers itself; adds CPU time and memory

    def steps(self) -> Steps:
        """Return all metrics in the Prometheus text format.

        They are formatted in steps, because each system adds about 100 samples.
        """
        families = list(self._registry.collect())  # in one step, so that they are consistent
        texts = []
        formatted = 0
        for family in families:
            for start in range(0, max(1, len(family.samples)), STEP):
                if formatted >= STEP:
                    formatted = 0
                    yield
                part = _FamilyPart(family, start)
                texts.append(part.text())
                formatted += part.size
        return Response(b"".join(texts), type=TEXT_FORMAT)

    def begin(self) -> None:
        """Start counting moves."""
        self._subscriber = self._node.parts.events.follow(self._moves.count)

    def stop(self) -> None:
        """Stop counting moves."""
        if self._subscriber is not None:
            self._subscriber.stop()

    def describe(self) -> Iterable[Any]:
        """Return no descriptions, so that registration does not trigger a collection."""
        return ()

    def collect(self) -> Iterator[Any]:
        """Yield all metric families; prometheus_client calls this on each scrape."""
        status = self._status()
        node = self._node.parts
        yield InfoMetricFamily(
            "flip", "Version of the running node.", {"version": status["version"]}
        )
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
        yield _histogram(
            "flip_probe_round_trip_seconds",
            "Round-trip time of direct probes.",
            {(): node.membership.quorum_tracker.round_trips},
        )
        yield _histogram(
            "flip_event_loop_lag_seconds",
            "Event loop lag, sampled at least twice a second.",
            {(): node.membership.lag_monitor.lateness},
        )
        no_runs = dict.fromkeys(HOOK_OUTCOMES, Durations())
        yield _histogram(
            "flip_hook_duration_seconds",
            "Duration of completed hook runs.",
            {
                (name, event, "ok" if succeeded else "failed"): durations
                for name, reconciler in node.reconciler.systems.items()
                for (event, succeeded), durations in {**no_runs, **reconciler.durations}.items()
            },
            ("system", "event", "result"),
        )


def _node_metrics(status: NodeStatus) -> Iterator[Any]:
    gauges = (
        ("flip_uptime_seconds", "Time since the node started.", status["uptime"]),
        ("flip_in_touch", "1 if the node has quorum, otherwise 0.", status["in_touch"]),
        ("flip_settled", "1 if the node is ready, otherwise 0.", status["settled"]),
        ("flip_quorum", "Failure votes required to mark a node down.", status["quorum"]),
        ("flip_health", "Local health score, from 0 (healthy) to 3 (slow).", status["health"]),
        ("flip_alarms", "Active alarms raised by this node.", len(status["alarms"])),
        (
            "flip_revision",
            "Active configuration revision; 0 if the node runs from its file.",
            status["config"]["revision"],
        ),
    )
    for name, help_text, value in gauges:
        yield GaugeMetricFamily(name, help_text, value=float(value))
    # "troubles" has all problems that this node sees, and "alarms" only those that it has raised.
    counts = Counter[str](problem["severity"] for problem in status["troubles"])
    yield GaugeMetricFamily(
        "flip_verdict",
        "The exit status of 'flip health': 0 is OK, 1 is WARNING, 2 is CRITICAL.",
        value=max((Severity[name.upper()] for name in counts), default=Severity.OK),
    )
    problems = GaugeMetricFamily(
        "flip_troubles", "Current problems by severity.", labels=["severity"]
    )
    for severity in Severity:
        if severity is not Severity.OK:
            label = severity.name.lower()
            problems.add_metric([label], counts[label])
    yield problems
    labels = ["code", "severity", "subject"]
    active = GaugeMetricFamily("flip_alarm", "1 while the alarm is active.", labels=labels)
    for problem in status["troubles"]:
        active.add_metric([problem["code"], problem["severity"], problem["subject"]], 1)
    yield active


def _member_metrics(members: Mapping[str, MemberStatus]) -> Iterator[Any]:
    states = [member["state"] for member in members.values()]
    family = GaugeMetricFamily("flip_members", "Nodes by membership state.", labels=["state"])
    for state in State:
        family.add_metric([state.value], states.count(state.value))
    yield family
    votes = GaugeMetricFamily(
        "flip_member_votes", "Failure votes against the node.", labels=["member"]
    )
    for id, member in members.items():
        votes.add_metric([id], len(member["votes"]))
    yield votes


def _maintenance_metrics(node: NodeParts, status: NodeStatus) -> Iterator[Any]:
    drained = GaugeMetricFamily(
        "flip_member_drained", "1 if any system is drained on the node.", labels=["member"]
    )
    paused = GaugeMetricFamily(
        "flip_member_paused", "1 if any system is paused on the node.", labels=["member"]
    )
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
    for name, help_text, values in (
        (
            "flip_wanted",
            "Data points that the placement assigns to this node.",
            {system: len(fields["wanted"]) for system, fields in local},
        ),
        (
            "flip_held",
            "Data points that this node holds.",
            {system: len(fields["held"]) for system, fields in local},
        ),
        (
            "flip_failed",
            "Data points whose last hook failed on this node.",
            {system: len(fields["failed"]) for system, fields in local},
        ),
        (
            "flip_penalty",
            "Sum of the penalties of this node's failing health checks.",
            {system: fields["penalty"] for system, fields in local},
        ),
        (
            "flip_pause_remaining_seconds",
            "Time until the operator's pause on this node ends; 0 without one.",
            {system: fields["paused"] or 0 for system, fields in local},
        ),
        (
            "flip_unserved",
            "Data points without an owner, except in a planned move.",
            {system: len(fields["unserved"]) for system, fields in cluster},
        ),
        (
            "flip_service_down",
            "Data points that have an owner, but whose service works on no node.",
            {system: len(failing_data(fields)) for system, fields in cluster},
        ),
        (
            "flip_moving",
            "Data points that are not served because of a planned move that is on schedule.",
            {system: len(fields["moving"]) for system, fields in cluster},
        ),
        (
            "flip_disabled",
            "1 if the system is disabled, otherwise 0.",
            {system: int(fields["disabled"]) for system, fields in cluster},
        ),
        (
            "flip_served_twice",
            "Data points with more than one owner (split brain).",
            {system: len(fields["twice"]) for system, fields in cluster},
        ),
        (
            "flip_data_points",
            "Configured data points.",
            {system: fields["points"] for system, fields in cluster},
        ),
    ):
        family = GaugeMetricFamily(name, help_text, labels=["system"])
        for system, count in values.items():
            family.add_metric([system], count)
        yield family


def _check_metric(status: NodeStatus) -> Any:
    family = GaugeMetricFamily(
        "flip_check_passing",
        "1 if the health check passes on this node, 0 if it fails.",
        labels=["system", "check"],
    )
    for name, system in status["systems"].items():
        for check in system["checks"]:
            if check["fit"] is not None:  # None before the first result
                family.add_metric([name, check["name"]], check["fit"])
    return family


def _traffic_metrics(traffic: Mapping[str, int]) -> Iterator[Any]:
    for name, help_text, key in (
        ("flip_datagrams_sent", "Datagrams sent to peers.", "sent"),
        ("flip_datagrams_received", "Datagrams received from peers.", "received"),
        ("flip_sent_bytes", "Bytes sent to peers in datagrams.", "sent_bytes"),
    ):
        yield CounterMetricFamily(name, help_text, value=traffic.get(key, 0))
    family = CounterMetricFamily(
        "flip_datagrams_dropped", "Datagrams dropped, by reason.", labels=["reason"]
    )
    for key, count in {**dict.fromkeys(DROP_COUNTERS, 0), **traffic}.items():
        if key.startswith(DROPPED) or key in LOST:
            family.add_metric([_snake(key.removeprefix(DROPPED))], count)
    yield family


def _snake(name: str) -> str:
    """Convert CamelCase to snake_case: ``UnknownSender`` becomes ``unknown_sender``."""
    return "".join(f"_{char.lower()}" if char.isupper() else char for char in name).lstrip("_")


def _histogram(
    name: str,
    help_text: str,
    histograms: Mapping[tuple[str, ...], Durations],
    labels: tuple[str, ...] = (),
) -> Any:
    """Return a histogram family; `histograms` has the durations for each set of label values."""
    family = HistogramMetricFamily(name, help_text, labels=labels)
    limits = [*map(str, BOUNDS), "+Inf"]
    for values, durations in histograms.items():
        # A Prometheus bucket also counts the values of all lower ones.
        buckets = list(zip(limits, accumulate(durations.counts), strict=True))
        family.add_metric(values, buckets, durations.total)
    return family
