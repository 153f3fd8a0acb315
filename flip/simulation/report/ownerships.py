"""The ownership history of each data point: owners, gaps, overlaps and moves."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from functools import lru_cache

from flip.allocation import plan
from flip.allocation.topology import TOPOLOGIES
from flip.config import Config
from flip.simulation.placement import Point
from flip.simulation.report.answers import Ownership
from flip.simulation.report.recording import Recording, Sharing
from flip.simulation.report.series import Interval, Series, common, union, without

Planned = Mapping[Point, str]
_Events = list[tuple[float, str, bool]]


class Ownerships:
    """An iterable of each data point's `Ownership`, computed from a recording."""

    def __init__(self, recording: Recording) -> None:
        self._recording = recording
        self._end = recording.end
        self._sound: defaultdict[str, list[Interval]] = defaultdict(list)
        for interval, ids in recording.sound.spans(recording.end):
            for id in ids:
                self._sound[id].append(interval)
        self._served = _by_point(recording.served)
        self._live = _by_point(recording.live)
        self._answering = _by_point(recording.answering)
        self._known: dict[tuple[str, frozenset[str], bytes], Planned] = {}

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
        answer = Ownership(name, datum)
        configured = self._configured(point)
        answer.added, answer.removed = configured[0].begin, configured[-1].end < end
        answer.owners = [id for id, series in self._served[point].items() if series.now]
        by_machine = self.live(point)
        answer.live_owners = [
            id for id, times in by_machine.items() if times and times[-1].end == end
        ]
        live = union(interval for times in by_machine.values() for interval in times)
        if live:
            answer.placed = live[0].begin
            since = Interval(answer.placed, end)
            gaps = without(since, live)
            unanswered = without(since, self._answered(point))
            nowhere = without(
                since,
                (
                    interval
                    for series in self._served[point].values()
                    for interval in series.when(True, end)
                ),
            )
            answer.gaps = common(gaps, configured)
            answer.unanswered = common(unanswered, configured)
            answer.nowhere = common(nowhere, configured)
        sharing = self._recording.sharing.get(point)
        if sharing is not None:
            answer.together = sharing.when(Sharing.TOGETHER, end)
            answer.apart = sharing.when(Sharing.APART, end)
            answer.leftover = sharing.when(Sharing.LEFTOVER, end)
        if TOPOLOGIES[self._recording.points[point].type].single_owner:
            self._count_moves(point, answer)
        return answer

    def _configured(self, point: Point) -> list[Interval]:
        """Return the intervals in which a data point was configured."""
        name, datum = point
        spans = self._recording.configs.spans(self._end)
        return union(
            interval
            for interval, config in spans
            if name in config.systems and datum in config.systems[name].points
        )

    def _answered(self, point: Point) -> Iterator[Interval]:
        """Yield the intervals in which the machine receiving a data point's traffic served it."""
        single = TOPOLOGIES[self._recording.points[point].type].single_owner
        asked = self._recording.asked.get(point)
        for id, series in self._answering[point].items():
            times = series.when(True, self._end)
            if single:
                times = common(times, asked.when(id, self._end)) if asked is not None else []
            yield from times

    def _count_moves(self, point: Point, answer: Ownership) -> None:
        """Count a data point's moves, and how many of them were unnecessary.

        A data point needs at most one move between two changes to the configuration or to the set
        of eligible nodes.
        """
        owner: str | None = None
        name = point[0]
        events = iter([*self._changes(point)])
        at, now = next(events, (self._end, None))
        for end, planned in self._plans(name):
            first = owner
            moves = 0
            while now is not None and at < end:
                moves += owner is not None and owner != now
                owner = now
                at, now = next(events, (self._end, None))
            answer.moves += moves
            expected = planned.get(point)
            needed = expected is not None and first is not None and expected != first
            answer.unnecessary += max(0, moves - needed)

    def _changes(self, point: Point) -> Iterator[tuple[float, str]]:
        """Yield the time and ID whenever a machine becomes a data point's latest live owner."""
        events: _Events = sorted(
            (at, id, live)
            for id, series in self._live[point].items()
            for at, live in series.changes[1:]
        )
        owners: list[str] = []
        for at, id, live in events:
            if live:
                owners.append(id)
                yield at, id
            else:
                owners.remove(id)
                if owners:
                    yield at, owners[-1]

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
        if name not in config.systems:
            return {}
        key = name, able, config.digest
        if key not in self._known:
            unavailable = {name: [id for id in config.servers_of(name) if id not in able]}
            self._known[key] = {
                (name, datum): id
                for id, data in plan(config, unavailable)[name].items()
                for datum in data
            }
        return self._known[key]


def _by_point(
    series: Mapping[tuple[str, Point], Series[bool]],
) -> defaultdict[Point, dict[str, Series[bool]]]:
    found: defaultdict[Point, dict[str, Series[bool]]] = defaultdict(dict)
    for (id, point), changes in series.items():
        found[point][id] = changes
    return found
