"""The numeric results of a run, as defined in docs/reference/simulation.md.

A node is *sound* while it is running, is not leaving, and actually reaches a quorum.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass, field
from typing import Any

from flip.simulation.report.series import Interval


@dataclass
class NodeFailure:
    """A failure of one node while others stayed sound; durations are in seconds.

    :ivar at: the time of the failure, on the world's clock.
    :ivar how: "killed", "left", "restarted", "frozen" or "cut off".
    :ivar lasted: the time until the node was sound again; None if it never recovered.
    :ivar suspected: the time until a sound node knew of the first failure vote against it.
    :ivar down: the time until the first sound node saw it as down or left.
    :ivar down_everywhere: the time until all sound nodes did so at once.
    :ivar back: the time from its recovery until all sound nodes saw it as alive.
    """

    node: str
    at: float
    how: str
    lasted: float | None = None
    suspected: float | None = None
    down: float | None = None
    down_everywhere: float | None = None
    back: float | None = None


@dataclass
class Ownership:
    """The ownership history of one data point; times are in seconds.

    :ivar placed: when it first had a live owner; None if it never had one.
    :ivar gaps: the intervals after `placed` without a live owner.
    :ivar unanswered: the intervals after `placed` in which clients got no answer, because the
        machine that received their traffic did not serve it, whether or not flip ran there.
    :ivar nowhere: the intervals after `placed` in which no machine could have answered them.
    :ivar together: the intervals with two owners that were running and connected.
    :ivar apart: the intervals with two owners that could not reach each other (split brain).
    :ivar leftover: the intervals in which a machine without a process served it alongside an owner.
    :ivar moves: the number of ownership changes.
    :ivar unnecessary: the number of moves beyond those that the topology required.
    :ivar owners: the machines that serve it at the end of the run.
    :ivar live_owners: the live owners among `owners`.
    :ivar added: when it was added to the configuration.
    :ivar removed: whether it was removed from the configuration.
    :ivar failing: the parts of `unanswered` in which it was active on a machine, but the service
        there failed.
    :ivar failing_at_end: whether the run ends in such an interval.
    :ivar disabled: the intervals in which its system was disabled, which count as no outage.
    :ivar disabled_at_end: whether the run ends in such an interval.
    """

    system: str
    datum: str
    placed: float | None = None
    gaps: list[Interval] = field(default_factory=list)
    unanswered: list[Interval] = field(default_factory=list)
    nowhere: list[Interval] = field(default_factory=list)
    together: list[Interval] = field(default_factory=list)
    apart: list[Interval] = field(default_factory=list)
    leftover: list[Interval] = field(default_factory=list)
    moves: int = 0
    unnecessary: int = 0
    owners: list[str] = field(default_factory=list)
    live_owners: list[str] = field(default_factory=list)
    added: float = 0.0
    removed: bool = False
    failing: list[Interval] = field(default_factory=list)
    failing_at_end: bool = False
    disabled: list[Interval] = field(default_factory=list)
    disabled_at_end: bool = False

    @property
    def ends_ownerless(self) -> bool:
        """True if the data point should have a live owner at the end of the run, and has none."""
        return not (self.live_at_end or self.removed or self.disabled_at_end)

    @property
    def live_at_end(self) -> bool:
        """True if the data point has a live owner at the end of the run."""
        return bool(self.live_owners)


@dataclass
class Traffic:
    """One node's average send rate per second; bytes exclude the IP and UDP headers."""

    packets: float
    bytes: float


@dataclass
class Answers:
    """The results of one run.

    :ivar false_downs: how often a sound node came to see another sound node as down.
    :ivar false_suspicions: how often a sound node came to see another as probably down.
    :ivar violation: the report of the safety violation; None if there was none.
    :ivar gossip_interface: the interface assumed to carry gossip as well as addresses.
    """

    seed: int
    duration: float
    failures: list[NodeFailure]
    data: list[Ownership]
    traffic: dict[str, Traffic]
    false_downs: int
    false_suspicions: int
    violation: str | None = None
    gossip_interface: str | None = None

    @property
    def moves(self) -> int:
        return sum(point.moves for point in self.data)

    @property
    def unnecessary(self) -> int:
        return sum(point.unnecessary for point in self.data)

    @property
    def longest_gap(self) -> float:
        """The longest time that any data point had no live owner."""
        return max((gap.length for point in self.data for gap in point.gaps), default=0.0)

    @property
    def longest_unanswered(self) -> float:
        """The longest time that clients of any data point got no answer."""
        gaps = (gap for point in self.data for gap in point.unanswered)
        return max((gap.length for gap in gaps), default=0.0)

    @property
    def ownerless(self) -> list[Ownership]:
        """The data points that end without a live owner."""
        return [point for point in self.data if point.ends_ownerless]

    @property
    def failing(self) -> list[Ownership]:
        """The data points that end with an owner whose service fails."""
        return [point for point in self.data if point.failing_at_end]

    def as_json(self) -> dict[str, Any]:
        """Return all results as JSON data; an interval is a pair of its start and end."""
        fields: dict[str, Any] = _rounded(asdict(self))
        return fields | {"moves": self.moves, "unnecessary": self.unnecessary}


def _rounded(value: Any) -> Any:
    """Return `value` with all floats rounded to six decimals (microseconds, for times)."""
    if isinstance(value, float):
        return round(value, 6)
    if isinstance(value, dict):
        return {key: _rounded(member) for key, member in value.items()}
    if isinstance(value, list | tuple):
        return [_rounded(element) for element in value]
    return value
