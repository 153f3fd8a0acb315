"""A node in figures, for Prometheus.

The names follow https://prometheus.io/docs/practices/naming/; docs/reference/http-api.md has them all.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import accumulate, product
from typing import Any

from prometheus_client import CollectorRegistry, ProcessCollector, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    InfoMetricFamily,
)

from flip.alarms import Severity
from flip.durations import BOUNDS, Durations
from flip.errors import WireError
from flip.journal.journal import Event
from flip.membership.roster import State
from flip.monitoring.events import EventSubscriber
from flip.monitoring.move_messages import is_takeover
from flip.monitoring.parts import NodeParts
from flip.monitoring.status_types import MemberStatus, NodeStatus
from flip.web.response import Response

Status = NodeStatus  # alias for the released name
# prometheus_client has no name for it that means the same in all supported versions.
TEXT_FORMAT = b"text/plain; version=0.0.4; charset=utf-8"
DROPPED = "dropped_"  # begins the counters of packets that were refused
LOST = ("unsent", "unreceived", "passed_over", "unheard")  # for other reasons

# Every counter is exported from zero: increase() misses the first sample of a new series.
DROP_COUNTERS = (*LOST, *(DROPPED + error.__name__ for error in WireError.__subclasses__()))
HOOK_OUTCOMES = tuple(product(("alive", "down"), (True, False)))
MOVE_REASONS = (
    "back", "check", "configuration", "confirmed-down", "division", "double", "down", "drained",
    "failing", "fit", "isolated", "link", "restarted", "returned", "stopped", "undrained", "unfit",
    "vacant",
)  # fmt: skip


class MoveCounter:
    """Counts what moves, from the node's events."""

    def __init__(self) -> None:
        self._moves: Counter[tuple[str, str]] = Counter()
        self._unserved: defaultdict[str, float] = defaultdict(float)

    def heed(self, event: Event) -> None:
        """Something happened."""
        about = event.about
        if is_takeover(event) and about.system is not None:
            self._moves[about.system, about.reason or ""] += len(about.data)
            self._unserved[about.system] += (about.unserved or 0.0) * len(about.data)

    def families(self, systems: Iterable[str] = ()) -> Iterator[Any]:
        """Yield the counters, including those of `systems` that are still zero."""
        for system in systems:
            self._unserved.setdefault(system, 0.0)
            for reason in MOVE_REASONS:
                self._moves.setdefault((system, reason), 0)
        moves = CounterMetricFamily(
            "flip_moves", "Data points that a server took.", labels=["system", "reason"]
        )
        for labels, count in self._moves.items():
            moves.add_metric(labels, count)
        yield moves
        unserved = CounterMetricFamily(
            "flip_unserved_seconds",
            "For how long data points that moved had no owner, at most, added up.",
            labels=["system"],
        )
        for system, seconds in self._unserved.items():
            unserved.add_metric([system], seconds)
        yield unserved


class Metrics:
    """Makes the page.

    :param status: what the node answers to ``flip status``.
    """

    def __init__(self, running: Callable[[], NodeParts], status: Callable[[], NodeStatus]) -> None:
        self._running = running
        self._status = status
        self._moves = MoveCounter()
        self._follower: EventSubscriber | None = None
        self._registry = CollectorRegistry(auto_describe=False)
        self._registry.register(self)
        ProcessCollector(registry=self._registry)

    def page(self) -> Response:
        """All of them as text."""
        body = generate_latest(self._registry)
        return Response(body, type=TEXT_FORMAT)

    def begin(self) -> None:
        """Count what moves from now on."""
        self._follower = self._running().events.follow(self._moves.heed)

    def stop(self) -> None:
        """Count no more."""
        if self._follower is not None:
            self._follower.stop()

    def describe(self) -> Iterable[Any]:
        """Nothing before it is asked for."""
        return ()

    def collect(self) -> Iterator[Any]:
        """All families of metrics, as prometheus_client wants them."""
        status, node = self._status(), self._running()
        yield InfoMetricFamily("flip", "The build that runs.", {"version": status["version"]})
        yield from _node(status)
        yield from _members(status["members"])
        yield from _data(status)
        yield from self._moves.families(node.config.systems)
        yield from _traffic(status["traffic"])
        yield _durations(
            "flip_probe_round_trip_seconds",
            "From a ping to the answer of whom it asked.",
            {(): node.membership.quorum_tracker.round_trips},
        )
        yield _durations(
            "flip_event_loop_lag_seconds",
            "By how much the node's own timer was late, which rings at least twice a second.",
            {(): node.membership.lag_monitor.lateness},
        )
        no_runs = dict.fromkeys(HOOK_OUTCOMES, Durations())
        yield _durations(
            "flip_hook_duration_seconds",
            "Hooks that have ended.",
            {
                (name, event, "ok" if well else "failed"): took
                for name, reconciler in node.reconciler.systems.items()
                for (event, well), took in {**no_runs, **reconciler.durations}.items()
            },
            ("system", "event", "result"),
        )


def _node(status: NodeStatus) -> Iterator[Any]:
    gauges = (
        ("flip_uptime_seconds", "Since the node started.", status["uptime"]),
        ("flip_in_touch", "1 while the node reaches a quorum.", status["in_touch"]),
        ("flip_settled", "1 while it has heard the others out, and acts.", status["settled"]),
        ("flip_quorum", "How many votes make a member down.", status["quorum"]),
        ("flip_health", "0 is well, to 3: the node is slow itself.", status["health"]),
        ("flip_alarms", "What somebody has to do something about.", len(status["alarms"])),
        (
            "flip_revision",
            "Of the configuration that all agreed on, 0 if a file's.",
            status["config"]["revision"],
        ),
    )
    for name, meaning, value in gauges:
        yield GaugeMetricFamily(name, meaning, value=float(value))
    found = Counter[str](trouble["severity"] for trouble in status["troubles"])
    told = GaugeMetricFamily("flip_troubles", "What is not well.", labels=["severity"])
    for severity in Severity:
        if severity is not Severity.OK:
            word = severity.name.lower()
            told.add_metric([word], found[word])
    yield told
    labels = ["code", "severity", "subject"]
    active = GaugeMetricFamily("flip_alarm", "1 while the alarm is active.", labels=labels)
    for trouble in status["troubles"]:
        active.add_metric([trouble["code"], trouble["severity"], trouble["subject"]], 1)
    yield active


def _members(members: Mapping[str, MemberStatus]) -> Iterator[Any]:
    states = [member["state"] for member in members.values()]
    family = GaugeMetricFamily("flip_members", "Members by their state.", labels=["state"])
    for state in State:
        family.add_metric([state.value], states.count(state.value))
    yield family
    votes = GaugeMetricFamily("flip_member_votes", "Who cannot reach it.", labels=["member"])
    for id, member in members.items():
        votes.add_metric([id], len(member["votes"]))
    yield votes


def _data(status: NodeStatus) -> Iterator[Any]:
    local, cluster = status["systems"].items(), status["data"].items()
    for name, meaning, found in (
        (
            "flip_wanted",
            "Data points that this node should have.",
            {system: len(one["wanted"]) for system, one in local},
        ),
        (
            "flip_held",
            "Data points that it has.",
            {system: len(one["held"]) for system, one in local},
        ),
        (
            "flip_failed",
            "Data points whose last hook failed here.",
            {system: len(one["failed"]) for system, one in local},
        ),
        (
            "flip_unserved",
            "Data points that nobody has.",
            {system: len(one["unserved"]) for system, one in cluster},
        ),
        (
            "flip_served_twice",
            "Data points that two nodes have.",
            {system: len(one["twice"]) for system, one in cluster},
        ),
        (
            "flip_data_points",
            "Data points that there are.",
            {system: one["points"] for system, one in cluster},
        ),
    ):
        family = GaugeMetricFamily(name, meaning, labels=["system"])
        for system, count in found.items():
            family.add_metric([system], count)
        yield family


def _traffic(traffic: Mapping[str, int]) -> Iterator[Any]:
    for name, meaning, key in (
        ("flip_datagrams_sent", "Datagrams to members.", "sent"),
        ("flip_datagrams_received", "Datagrams of members.", "received"),
        ("flip_sent_bytes", "Bytes of datagrams to members.", "sent_bytes"),
    ):
        yield CounterMetricFamily(name, meaning, value=traffic.get(key, 0))
    family = CounterMetricFamily(
        "flip_datagrams_dropped", "Datagrams that came to nothing.", labels=["reason"]
    )
    for key, count in {**dict.fromkeys(DROP_COUNTERS, 0), **traffic}.items():
        if key.startswith(DROPPED) or key in LOST:
            family.add_metric([_snake(key.removeprefix(DROPPED))], count)
    yield family


def _snake(name: str) -> str:
    """``UnknownSender`` as ``unknown_sender``."""
    return "".join(f"_{sign.lower()}" if sign.isupper() else sign for sign in name).lstrip("_")


def _durations(
    name: str,
    meaning: str,
    found: Mapping[tuple[str, ...], Durations],
    labels: tuple[str, ...] = (),
) -> Any:
    family = HistogramMetricFamily(name, meaning, labels=labels)
    limits = [*map(str, BOUNDS), "+Inf"]
    for values, took in found.items():
        buckets = list(zip(limits, accumulate(took.counts), strict=True))
        family.add_metric(values, buckets, took.total)
    return family
