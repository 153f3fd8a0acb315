"""The picture's data model: the states of each node and data point over time.

A `Scene` arranges a `Recording` for the drawing modules. A node is sound while it runs, is not
leaving and reaches a quorum. A live owner is a sound node on which a data point is certainly
active.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from flip.base.points import Point
from flip.simulation.faults import read
from flip.simulation.report.answers import Answers, Ownership
from flip.simulation.report.events import ProcessState
from flip.simulation.report.failures import Opinion, detect
from flip.simulation.report.recording import Recording
from flip.simulation.report.series import Interval, Series, common

NOTABLE = 0.15  # seconds without a live owner from which a gap is more than a handover
_STARTUP = 5  # seconds within which an acquisition is part of the start


class Bar(NamedTuple):
    """An interval in which a machine served a data point, possibly after its process exited."""

    interval: Interval
    point: Point


class FaultSpan(NamedTuple):
    """A fault and the interval in which it was active.

    :ivar named: the nodes that the fault names.
    """

    interval: Interval
    is_moment: bool
    what: str
    named: tuple[str, ...]


@dataclass
class Lane:
    """The lane of one node.

    :ivar states: intervals of "running", "stopped", "frozen", "cut" or "leaving".
    :ivar rows: the bars of the data points it served; overlapping bars are in different rows.
    """

    id: str
    states: list[tuple[Interval, str]]
    opinions: list[tuple[Interval, Opinion]]
    rows: list[list[Bar]] = field(default_factory=list)

    @property
    def is_eventful(self) -> bool:
        """True if the lane shows any change after startup."""
        states = [state for _, state in self.states]
        if states[:1] == ["stopped"]:  # the time before the first start
            states = states[1:]
        last_interval, _ = self.states[-1]  # ends with the run
        ownership_changes = any(
            bar.interval.begin > _STARTUP or bar.interval.end < last_interval.end
            for row in self.rows
            for bar in row
        )
        return len(states) > 1 or len(self.opinions) > 1 or ownership_changes


class Scene:
    """A run, organized into the elements of the picture.

    :ivar points: the index of each data point, which determines its colour.
    """

    def __init__(self, recording: Recording, answers: Answers) -> None:
        self.recording = recording
        self.answers = answers
        self.end = recording.end
        self.points: Mapping[Point, int] = {
            point: number for number, point in enumerate(recording.points)
        }
        self._named_systems = len({name for name, _ in recording.points}) > 1
        self._sound: defaultdict[str, list[Interval]] = defaultdict(list)
        for interval, ids in recording.sound.spans(self.end):
            for id in ids:
                self._sound[id].append(interval)
        opinions = detect(recording).opinions
        self.lanes = [
            Lane(
                id,
                list(self._states(id)),
                list(opinions[id].spans(self.end)),
                _rows(sorted(self._bars(id), key=lambda bar: (bar.interval.begin, bar.point))),
            )
            for id in sorted(recording.process_states, key=_natural)
        ]
        self.faults = list(self._faults())

    def name(self, point: Point) -> str:
        """Return a data point's label, prefixed with its system if there are several systems."""
        system, datum = point
        return f"{system} {datum}" if self._named_systems else datum

    def live_spans(self, ownership: Ownership) -> list[tuple[Interval, str]]:
        """Return each interval in which a data point had a live owner, with the owner's ID."""
        point = ownership.system, ownership.datum
        return [
            (interval, id)
            for (id, live_point), series in self.recording.availability.live.items()
            if live_point == point
            for interval in common(series.when(True, self.end), self._sound[id])
        ]

    def original_owners(self, spans: Sequence[tuple[Interval, str]]) -> set[str]:
        """Return the live owners at the time of the first fault, or else the first owner."""
        first = min((fault.interval.begin for fault in self.faults), default=self.end)
        before = {id for interval, id in spans if interval.begin < first <= interval.end}
        return before or {id for _, id in sorted(spans)[:1]}

    def _states(self, id: str) -> Iterator[tuple[Interval, str]]:
        """Return a lane's states: those of the process, but "cut" if it runs without quorum."""
        combined: Series[str] = Series("stopped")
        process = self.recording.process_states[id]
        sound = self.recording.sound
        # No node counts as isolated until a quorum has first formed.
        first_quorum_at = next((at for at, ids in sound.changes if ids), self.end)
        for at in sorted({at for at, _ in process.changes} | {at for at, _ in sound.changes}):
            is_cut = at >= first_quorum_at and id not in sound.at(at)
            state = process.at(at)
            combined.set(at, "cut" if is_cut and state is ProcessState.RUNNING else state.value)
        return combined.spans(self.end)

    def _bars(self, id: str) -> Iterator[Bar]:
        for (server, point), series in self.recording.availability.served.items():
            if server == id:
                yield from (Bar(interval, point) for interval in series.when(True, self.end))

    def _faults(self) -> Iterator[FaultSpan]:
        ends = {mark.text: mark.at for mark in self.recording.faults if not mark.began}
        for mark in self.recording.faults:
            if mark.began:
                fault = read(mark.text)
                # Without a recorded end, it lasts until the run ends, or is momentary.
                end = ends.get(mark.text, self.end if fault.lasts else mark.at)
                yield FaultSpan(
                    Interval(mark.at, end),
                    is_moment=end == mark.at,
                    what=fault.what,
                    named=tuple(fault.named),
                )


def _natural(id: str) -> list[tuple[bool, int, str]]:
    """Return a natural sort key for an ID, so that n9 precedes n10."""
    return [
        (part.isdecimal(), int(part) if part.isdecimal() else 0, part)
        for part in re.split(r"(\d+)", id)
    ]


def _rows(bars: list[Bar]) -> list[list[Bar]]:
    """Assign bars to rows without overlaps, reusing a data point's first row if it is free."""
    rows: list[list[Bar]] = []
    first_row: dict[Point, int] = {}
    for bar in bars:
        wanted = first_row.get(bar.point)
        free = [
            number
            for number, row in enumerate(rows)
            if all(other.interval.end <= bar.interval.begin for other in row)
        ]
        if wanted is not None and wanted in free:
            number = wanted
        elif free:
            number = free[0]
        else:
            number = len(rows)
            rows.append([])
        rows[number].append(bar)
        first_row.setdefault(bar.point, number)
    return rows
