"""The Prometheus metrics of connection draining, for the systems that have that setting."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

from prometheus_client.core import GaugeMetricFamily

from flip.monitoring.assessment.status_types import FinishingStatus, NodeStatus

_IDLE = FinishingStatus(vips=[], connections=0, left=0.0)


def draining_metrics(status: NodeStatus) -> Iterator[Any]:
    """Yield this node's part in connection draining; nothing if no system has it."""
    if "connection_draining" not in status:
        return
    vips = _gauge("vips", "Released VIPs whose connections are finishing on this node.")
    connections = _gauge("connections", "Open connections to released VIPs; NaN if unknown.")
    forwarded = _gauge("forwarded_vips", "VIPs whose earlier connections this node forwards.")
    remaining = _gauge("remaining_seconds", "Time until no such connection needs this node.")
    for name, system in status["connection_draining"].items():
        finishing = system["finishing"] or _IDLE
        forwards = system["forwarding"].values()
        count = finishing["connections"]
        times = [finishing["left"], *(forward["left"] for forward in forwards)]
        vips.add_metric([name], len(finishing["vips"]))
        connections.add_metric([name], math.nan if count is None else count)
        forwarded.add_metric([name], sum(len(forward["vips"]) for forward in forwards))
        remaining.add_metric([name], max(times))
    yield from (vips, connections, forwarded, remaining)


def _gauge(name: str, help_text: str) -> Any:
    return GaugeMetricFamily(f"flip_draining_{name}", help_text, labels=["system"])
