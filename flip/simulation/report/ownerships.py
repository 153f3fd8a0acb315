"""The ownership history of each data point: owners, gaps, overlaps and moves.

A machine is a live owner while the data point is certainly active on it and its node is sound:
running, not leaving, and in reach of a quorum. `answers.Ownership` defines the results.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import NamedTuple

from flip.allocation import plan
from flip.allocation.topology import TOPOLOGIES
from flip.base.points import Point
from flip.config import Config
from flip.simulation.report.answers import Ownership
from flip.simulation.report.events import Sharing
from flip.simulation.report.recording import Recording
from flip.simulation.report.series import Interval, Series, common, union, without

Planned = Mapping[Point, str]  # the expected owner of each data point
_Events = list[tuple[float, str, bool]]  # time, machine, and whether it is live from then


class _OwnerChange(NamedTuple):
    at: float
    owner: str


class Ownerships:
    """An iterable of each data point's `Ownership`, computed from a recording."""

    def __init__(self, recording: Recording) -> None:
        self._recording = recording
        self._end = recording.end
        self._sound: defaultdict[str, list[Interval]] = defaultdict(list)
        for interval, ids in recording.sound.spans(recording.end):
            for id in ids:
                self._sound[id].append(interval)
        # By data point, then by machine; `Recording` defines them.
        self._served = _by_point(recording.availability.served)
        self._live = _by_point(recording.availability.live)
        self._answering = _by_point(recording.availability.answering)
        self._failing = _by_point(recording.availability.failing)
        self._plan_cache: dict[tuple[str, frozenset[str], bytes], Planned] = {}

    def __iter__(self) -> Iterator[Ownership]:
        for name, datum in self._recording.points:
            yield self._ownership(name, datum)

    def live(self, point: Point) -> dict[str, list[Interval]]:
        """Return, by machine, the intervals in which it was a live owner of a data point."""
        return {
            id: common(series.when(True, self._end), self._sound[id])
            for id, series in self._live[point].items()
        }

    def _ownership(self, name: str, datum: str) -> Ownership:
        point = (name, datum)
        end = self._end
        ownership = Ownership(name, datum)
        configured = self._configured(point)
        ownership.added = configured[0].begin
        ownership.removed = configured[-1].end < end
        ownership.disabled = common(self._disabled(name), configured)
        ownership.disabled_at_end = any(interval.end == end for interval in ownership.disabled)
        wanted = common(without(Interval(0.0, end), ownership.disabled), configured)
        ownership.owners = [id for id, series in self._served[point].items() if series.now]
        by_machine = self.live(point)
        ownership.live_owners = [
            id for id, times in by_machine.items() if times and times[-1].end == end
        ]
        live = union(interval for times in by_machine.values() for interval in times)
        if live:
            ownership.placed = live[0].begin
            since = Interval(ownership.placed, end)
            gaps = without(since, live)
            unanswered = without(since, self._while_asked(point, self._answering[point]))
            served = (
                interval
                for series in self._answering[point].values()
                for interval in series.when(True, end)
            )
            nowhere = without(since, served)
            ownership.gaps = common(gaps, wanted)
            ownership.unanswered = common(unanswered, wanted)
            ownership.nowhere = common(nowhere, wanted)
            failing = self._while_asked(point, self._failing[point])
            ownership.failing = common(failing, ownership.unanswered)
            ownership.failing_at_end = any(interval.end == end for interval in ownership.failing)
        sharing = self._recording.sharing.get(point)
        if sharing is not None:
            ownership.together = sharing.when(Sharing.TOGETHER, end)
            ownership.apart = sharing.when(Sharing.APART, end)
            ownership.leftover = sharing.when(Sharing.LEFTOVER, end)
        if TOPOLOGIES[self._recording.points[point].type].single_owner:
            self._count_moves(point, ownership)
        return ownership

    def _configured(self, point: Point) -> list[Interval]:
        """Return the intervals in which a data point was configured."""
        name, datum = point
        spans = self._recording.configs.spans(self._end)
        return union(
            interval
            for interval, config in spans
            if name in config.systems and datum in config.systems[name].points
        )

    def _disabled(self, name: str) -> list[Interval]:
        """Return the intervals in which a system was disabled."""
        return union(
            interval
            for interval, config in self._recording.configs.spans(self._end)
            if name in config.systems and config.systems[name].disabled
        )

    def _while_asked(self, point: Point, flags: Mapping[str, Series[bool]]) -> Iterator[Interval]:
        """Yield the intervals in which a machine had its flag set, and received the traffic."""
        single = TOPOLOGIES[self._recording.points[point].type].single_owner
        asked = self._recording.availability.asked.get(point)
        for id, series in flags.items():
            times = series.when(True, self._end)
            if single:  # only the machine that has announced it last receives the traffic
                times = common(times, asked.when(id, self._end)) if asked is not None else []
            yield from times

    def _count_moves(self, point: Point, answer: Ownership) -> None:
        """Count a data point's moves, and how many of them were unnecessary.

        A data point needs at most one move between two changes to the configuration or to the set
        of eligible nodes.
        """
        owner: str | None = None
        name, _ = point
        changes = deque(self._changes(point))  # consumed period by period
        for end, planned in self._plans(name):
            first_owner = owner
            moves = 0
            while changes and changes[0].at < end:
                next_owner = changes.popleft().owner
                if owner is not None and owner != next_owner:
                    moves += 1
                owner = next_owner
            answer.moves += moves
            expected = planned.get(point)
            must_move = expected is not None and first_owner is not None and expected != first_owner
            necessary = 1 if must_move else 0
            answer.unnecessary += max(0, moves - necessary)

    def _changes(self, point: Point) -> Iterator[_OwnerChange]:
        """Yield the time and ID whenever a machine becomes a data point's latest live owner."""
        events: _Events = sorted(
            (at, id, live)
            for id, series in self._live[point].items()
            for at, live in series.changes[1:]  # without the initial value
        )
        owners: list[str] = []
        for at, id, live in events:
            if live:
                owners.append(id)
                yield _OwnerChange(at, id)
            else:
                owners.remove(id)
                if owners:
                    yield _OwnerChange(at, owners[-1])

    @lru_cache(maxsize=64)  # noqa: B019 - needed only while the results are computed
    def _plans(self, name: str) -> list[tuple[float, Planned]]:
        """Return a system's expected placements in order, each with its end time."""
        able = self._recording.able[name]
        configs = self._recording.configs
        times = sorted({at for at, _ in (*able.changes, *configs.changes)})
        return [
            (end, self._planned(name, able.at(begin), configs.at(begin)))
            for begin, end in zip(times, [*times[1:], self._end], strict=True)
        ]

    def _planned(self, name: str, able: frozenset[str], config: Config) -> Planned:
        """Return a system's placement if only the servers in `able` are available."""
        if name not in config.systems:
            return {}
        key = name, able, config.digest
        if key not in self._plan_cache:
            unavailable = {name: [id for id in config.servers_of(name) if id not in able]}
            self._plan_cache[key] = {
                (name, datum): id
                for id, data in plan(config, unavailable)[name].items()
                for datum in data
            }
        return self._plan_cache[key]


def _by_point(
    series: Mapping[tuple[str, Point], Series[bool]],
) -> defaultdict[Point, dict[str, Series[bool]]]:
    by_point: defaultdict[Point, dict[str, Series[bool]]] = defaultdict(dict)
    for (id, point), changes in series.items():
        by_point[point][id] = changes
    return by_point
