"""The Prometheus metrics of connection draining, for the systems that have that setting."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Any

from flip.control.web.metric_catalog import Metric
from flip.control.web.metric_families import empty_family
from flip.monitoring.assessment.status_types import FinishingStatus, NodeStatus

_IDLE = FinishingStatus(vips=[], connections=0, left=0.0)


def draining_metrics(status: NodeStatus) -> Iterator[Any]:
    """Yield this node's part in connection draining; nothing if no system has it."""
    if "connection_draining" not in status:
        return
    vips = empty_family(Metric.DRAINING_VIPS)
    connections = empty_family(Metric.DRAINING_CONNECTIONS)
    forwarded = empty_family(Metric.DRAINING_FORWARDED_VIPS)
    remaining = empty_family(Metric.DRAINING_REMAINING_SECONDS)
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
