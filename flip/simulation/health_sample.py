"""The health of a simulated node at one moment.

Computing a node's status is expensive, so the invariants of alerts share one sample per second.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from flip.monitoring.assessment.status_queries import failing_data
from flip.monitoring.assessment.status_types import NodeStatus


@dataclass(frozen=True)
class HealthSample:
    """What ``flip health`` finds in one status document."""

    status: NodeStatus

    def critical_problems(self, further_code: str) -> list[tuple[str, str]]:
        """Return the code and the subject of each problem that is critical, or has a given code."""
        return [
            (problem["code"], problem["subject"])
            for problem in self.status["troubles"]
            if problem["severity"] == "critical" or problem["code"] == further_code
        ]

    def outages(self, systems: Iterable[str]) -> list[str]:
        """Return the data points of some systems that count as not served."""
        states = self.status["data"]
        found = [states[name] for name in systems if name in states]
        return [datum for state in found for datum in (*state["unserved"], *failing_data(state))]
