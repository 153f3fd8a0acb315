"""The interface for reporting the demo's progress, and its machine-readable result."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Protocol

from flip.demo.scenario import Observation, Row


@dataclass(frozen=True)
class DemoEvent:
    """An action or observation of a node, `after` seconds into a step."""

    after: float
    node: str
    text: str


class DemoReporter(Protocol):
    """A receiver of the demo's progress reports."""

    def step(self, title: str, text: str) -> None:
        """Announce a step with its action and expected result."""

    def waiting(self, text: str, seconds: float) -> None:
        """Report that the step has been waiting for `seconds`; called repeatedly."""

    def moments(self, moments: list[DemoEvent]) -> None:
        """Report the events that occurred during the step."""

    def row(self, row: Row, seen: Observation) -> None:
        """Report that the cluster has reached the expected state."""

    def remark(self, text: str) -> None:
        """Report an additional observation."""


@dataclass
class Result:
    """The demo's measurements for ``--json``, with times in seconds."""

    rows: list[dict[str, Any]] = field(default_factory=list)
    handoffs: list[dict[str, Any]] = field(default_factory=list)
    stops: dict[str, float] = field(default_factory=dict)
    datagrams_dropped: int = 0

    def note(self, row: Row, seen: Observation, seconds: float | None) -> None:
        """Record a verified state, and the `seconds` needed to reach it if measured."""
        self.rows.append(
            {
                "row": row.name,
                "seconds": None if seconds is None else round(seconds, 3),
                "expected": _plain(row.holds),
                "reported": _plain({id: seen.held(id) for id in row.holds}),
                "files": _plain(seen.files),
            }
        )


def _plain(holds: Mapping[str, frozenset[str] | None]) -> dict[str, list[str] | None]:
    return {id: None if data is None else sorted(data) for id, data in holds.items()}
