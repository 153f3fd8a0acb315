"""The timeline of a run, with similar events merged into one line.

Each event in a `Recording` becomes a sentence of subjects, a `Verb` and objects, such as "flip1
holds 192.168.0.1". Events that are close in time are merged if they differ only in their subjects,
and then if they differ only in their objects. Nothing is merged across the start or end of a fault.

The first entry of a series' `changes` is its initial value, which is no event and is skipped.
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from flip.base.points import Point
from flip.cluster.membership.member import State
from flip.cluster.wire.eligibility import EligibilityState
from flip.cluster.wire.roles import ServiceRole
from flip.simulation.report.events import ProcessState, Sharing, View
from flip.simulation.report.recording import Recording
from flip.simulation.services import UnitState

APART = 1.0  # maximum seconds between two events that are merged into one line
BRIEF = 0.1  # seconds below which an overlap or a view change is omitted
NAMED = 4  # maximum number of names listed in a line
ALIKE = 5  # maximum number of consecutive lines that differ only in their names


class Tone(enum.Enum):
    """The category of a line, which determines its style."""

    FAULT = "fault"
    BAD = "bad"
    GOOD = "good"
    PLAIN = "plain"


class Verb(NamedTuple):
    """The singular and plural wording of an event; ``{what}`` stands for its objects."""

    one: str
    many: str
    tone: Tone = Tone.PLAIN


class Line(NamedTuple):
    """One line of the timeline: a time range, its text and its tone."""

    begin: float
    end: float
    text: str
    tone: Tone

    @property
    def when(self) -> str:
        """The time or time range, in seconds with two decimals."""
        begin = f"{self.begin:.2f}"
        end = f"{self.end:.2f}"
        return f"{begin} s" if begin == end else f"{begin}-{end} s"

    def as_json(self) -> dict[str, Any]:
        """Return the line as JSON data."""
        times = {"begin": round(self.begin, 6), "end": round(self.end, 6)}
        return times | {"text": self.text, "tone": self.tone.value}


STARTS = Verb("starts", "start")
LEFT = Verb("has left", "have left")
RESTARTS = Verb("exits for a graceful restart", "exit for a graceful restart")
ENDS = Verb("exits unexpectedly", "exit unexpectedly", Tone.BAD)
RESET = Verb("is reset by its watchdog device", "are reset by their watchdog devices", Tone.BAD)
GAINS_QUORUM = Verb("has quorum", "have quorum", Tone.GOOD)
LOSES_QUORUM = Verb("loses quorum", "lose quorum", Tone.BAD)
SEES = {
    State.PROBABLY_DOWN: Verb("suspects {what}", "suspect {what}"),
    State.DOWN: Verb("sees {what} down", "see {what} down", Tone.BAD),
    State.LEFT: Verb("sees that {what} left", "see that {what} left"),
    State.ALIVE: Verb("sees {what} alive again", "see {what} alive again", Tone.GOOD),
}
HOLDS = Verb("holds {what}", "hold {what}", Tone.GOOD)
SERVICE_FAILS = Verb(
    "holds {what}, but its service fails", "hold {what}, but their services fail", Tone.BAD
)
SERVICE_RECOVERS = Verb("serves {what} again", "serve {what} again", Tone.GOOD)
RELEASES = Verb("releases {what}", "release {what}")
LINK_DOWN = Verb("loses the link on {what}", "lose the link on {what}", Tone.BAD)
LINK_UP = Verb("regains the link on {what}", "regain the link on {what}", Tone.GOOD)
APPLIES = Verb("applies the new configuration", "apply the new configuration", Tone.GOOD)
REFUSES = Verb(
    "rejects the new configuration: {what}", "reject the new configuration: {what}", Tone.BAD
)
LAPSES = Verb("loses {what}: kernel lease expired", "lose {what}: kernel lease expired")
ELIGIBILITY = {
    EligibilityState.FIT: Verb("is eligible for {what}", "are eligible for {what}", Tone.GOOD),
    EligibilityState.RETURNED: Verb("awaits failback of {what}", "await failback of {what}"),
    EligibilityState.DRAINED: Verb("is drained for {what}", "are drained for {what}"),
    EligibilityState.FAILING: Verb("cannot serve {what}", "cannot serve {what}", Tone.BAD),
    EligibilityState.UNFIT: Verb("is unhealthy for {what}", "are unhealthy for {what}", Tone.BAD),
    EligibilityState.UNKNOWN: Verb(
        "awaits a check result for {what}", "await a check result for {what}"
    ),
    EligibilityState.EXCLUDED: Verb("is no candidate for {what}", "are no candidates for {what}"),
}
ROLES = {
    ServiceRole.STANDBY: Verb("is a standby of {what}", "are standbys of {what}"),
    ServiceRole.PRIMARY: Verb("is a primary of {what}", "are primaries of {what}"),
    ServiceRole.STALE: Verb(
        "is a stale primary of {what}", "are stale primaries of {what}", Tone.BAD
    ),
    ServiceRole.BARRED: Verb("is barred from {what}", "are barred from {what}", Tone.BAD),
}
PENALTY = Verb("has a penalty of {what}", "have a penalty of {what}", Tone.BAD)
NO_PENALTY = Verb("has no penalty for {what}", "have no penalty for {what}", Tone.GOOD)
UNITS = {
    UnitState.ACTIVE: Verb("has started {what}", "have started {what}"),
    UnitState.INACTIVE: Verb("has stopped {what}", "have stopped {what}"),
    UnitState.FAILED: Verb("has a failed unit: {what}", "have a failed unit: {what}", Tone.BAD),
    # `UnitChange.state` is None for a hang.
    None: Verb("has a hung unit: {what}", "have a hung unit: {what}", Tone.BAD),
}
FAILS = {
    "alive": Verb(
        "cannot acquire {what}: alive failed", "cannot acquire {what}: alive failed", Tone.BAD
    ),
    "down": Verb(
        "cannot release {what}: down failed", "cannot release {what}: down failed", Tone.BAD
    ),
    "check": Verb(
        "is missing {what}: verify failed", "are missing {what}: verify failed", Tone.BAD
    ),
}
SHARED = {
    Sharing.TOGETHER: Verb(
        "has two owners that can reach each other: {what}",
        "have two owners that can reach each other: {what}",
        Tone.BAD,
    ),
    Sharing.APART: Verb(
        "has two owners that cannot reach each other (split brain): {what}",
        "have two owners that cannot reach each other (split brain): {what}",
        Tone.BAD,
    ),
    Sharing.LEFTOVER: Verb(
        "is also still active on a killed node's host; active on: {what}",
        "are also still active on a killed node's host; active on: {what}",
    ),
}


@dataclass(frozen=True)
class _Event:
    """One sentence of the timeline, which may stand for several merged events.

    :ivar phase: the number of fault starts and ends so far; only events of one phase merge.
    :ivar subjects: unique names, in order of first appearance, as are `objects`.
    """

    begin: float
    end: float
    phase: int
    subjects: tuple[str, ...]
    verb: Verb
    objects: tuple[str, ...]
    is_summary: bool = False  # not every subject applies to every object

    def joined(self, other: _Event) -> _Event:
        """Return the two events merged into one."""
        return _Event(
            min(self.begin, other.begin),
            max(self.end, other.end),
            self.phase,
            tuple(dict.fromkeys(self.subjects + other.subjects)),
            self.verb,
            tuple(dict.fromkeys(self.objects + other.objects)),
        )


def timeline(recording: Recording) -> list[Line]:
    """Return the lines of a run's timeline, ordered by start time."""
    fault_edges = sorted(mark.at for mark in recording.faults)  # their starts and their ends
    naming = _Naming(recording)
    events = []
    by_time = sorted(_events(recording, naming), key=lambda event: event[0])
    for at, subject, verb, objects in by_time:
        phase = sum(edge <= at for edge in fault_edges)
        events.append(
            _Event(begin=at, end=at, phase=phase, subjects=(subject,), verb=verb, objects=objects)
        )
    events = _fold(events, lambda event: (event.verb, event.objects))
    events = _fold(events, lambda event: (event.verb, event.subjects))
    events = _fold_long(events)
    lines = [
        Line(event.begin, event.end, naming.sentence(event), event.verb.tone) for event in events
    ]
    lines += [
        Line(mark.at, mark.at, f"{mark.word} {mark.what}", Tone.FAULT) for mark in recording.faults
    ]
    # A fault precedes the events at the same time, which it may have caused.
    return sorted(lines, key=lambda line: (line.begin, line.tone is not Tone.FAULT))


_RawEvent = tuple[float, str, Verb, tuple[str, ...]]  # time, subject, verb and objects


def _events(recording: Recording, naming: _Naming) -> Iterator[_RawEvent]:
    """Yield all events; simultaneous ones appear in the timeline in this order."""
    yield from _of_views(recording)
    yield from _of_processes(recording)
    yield from _of_quorum(recording)
    yield from _of_units_and_hooks(recording, naming)
    yield from _of_ownership(recording, naming)
    yield from _of_services(recording, naming)
    yield from _of_kernels(recording, naming)
    yield from _of_reconfigurations(recording)
    yield from _of_eligibility(recording)
    yield from _of_overlaps(recording, naming)


def _of_views(recording: Recording) -> Iterator[_RawEvent]:
    for view in _lasting(recording.views):
        if view.by != view.member:
            yield view.at, view.by, SEES[view.after], (view.member,)


def _of_units_and_hooks(recording: Recording, naming: _Naming) -> Iterator[_RawEvent]:
    for change in recording.units:
        if change.state in UNITS:  # not the transitional states
            yield change.at, change.id, UNITS[change.state], (change.unit,)
    for run in recording.hooks:
        if run.good is False:  # None marks the start of a hook
            yield run.at, run.id, FAILS[run.event], (naming.point(run.point),)


def _of_ownership(recording: Recording, naming: _Naming) -> Iterator[_RawEvent]:
    for (id, point), live in recording.availability.live.items():
        for at, is_live in live.changes[1:]:
            if is_live:
                yield at, id, HOLDS, (naming.point(point),)
    for (id, point), served in recording.availability.served.items():
        for at, serves in served.changes[1:]:
            if not serves:
                yield at, id, RELEASES, (naming.point(point),)


def _of_services(recording: Recording, naming: _Naming) -> Iterator[_RawEvent]:
    for (id, point), failing in recording.availability.failing.items():
        answering = recording.availability.answering.get((id, point))
        for at, fails in failing.changes[1:]:
            if fails:
                yield at, id, SERVICE_FAILS, (naming.point(point),)
            elif answering is not None and answering.at(at):
                yield at, id, SERVICE_RECOVERS, (naming.point(point),)


def _of_kernels(recording: Recording, naming: _Naming) -> Iterator[_RawEvent]:
    for mark in recording.links:
        yield mark.at, mark.id, LINK_UP if mark.up else LINK_DOWN, (mark.interface,)
    for lapse in recording.lapses:
        yield lapse.at, lapse.id, LAPSES, (naming.point(lapse.point),)


def _of_reconfigurations(recording: Recording) -> Iterator[_RawEvent]:
    for answer in recording.answers:
        if answer.refusal is None:
            yield answer.at, answer.id, APPLIES, ()
        else:
            yield answer.at, answer.id, REFUSES, (answer.refusal,)


def _of_overlaps(recording: Recording, naming: _Naming) -> Iterator[_RawEvent]:
    for point, sharing in recording.sharing.items():
        for interval, how in sharing.spans(recording.end):
            if how is not Sharing.NONE and interval.length >= BRIEF:
                owners = recording.availability.owners(point, interval.begin)
                yield interval.begin, naming.point(point), SHARED[how], tuple(owners)


def _of_eligibility(recording: Recording) -> Iterator[_RawEvent]:
    for change in recording.eligibility_changes:
        yield change.at, change.id, ELIGIBILITY[change.standing], (change.system,)
    for at, id, system, role in recording.roles:
        yield at, id, ROLES[role], (system,)
    for at, id, system, penalty in recording.penalties:
        if penalty:
            yield at, id, PENALTY, (f"{penalty} for {system}",)
        else:
            yield at, id, NO_PENALTY, (system,)


def _lasting(views: Iterable[View]) -> Iterator[View]:
    """Yield the view changes, omitting those that were reverted within `BRIEF`."""
    by_pair: dict[tuple[str, str], list[View]] = {}
    for view in views:
        kept = by_pair.setdefault((view.by, view.member), [])
        if kept and view.after is kept[-1].before and view.at - kept[-1].at < BRIEF:
            kept.pop()
        else:
            kept.append(view)
    for kept in by_pair.values():
        yield from kept


def _of_processes(recording: Recording) -> Iterator[_RawEvent]:
    yield from ((at, id, RESET, ()) for at, id in sorted(recording.resets))
    # An exit at one of these times is explained by the line of its fault or reset.
    killed = {mark.at for mark in recording.faults if mark.began}
    killed |= {at for at, _ in recording.resets}
    for id, series in recording.process_states.items():
        before = ProcessState.STOPPED
        for at, state in series.changes[1:]:
            if before is ProcessState.STOPPED:
                yield at, id, STARTS, ()
            elif (at, id) in recording.restarts:
                yield at, id, RESTARTS, ()
            elif state is ProcessState.STOPPED and at not in killed:
                yield at, id, LEFT if before is ProcessState.LEAVING else ENDS, ()
            before = state


def _of_quorum(recording: Recording) -> Iterator[_RawEvent]:
    for id, quorum_series in recording.has_quorum.items():
        for at, has_quorum in quorum_series.changes[1:]:
            if recording.process_states[id].at(at) is not ProcessState.STOPPED:
                yield at, id, GAINS_QUORUM if has_quorum else LOSES_QUORUM, ()


def _fold(events: Iterable[_Event], key: Callable[[_Event], Hashable]) -> list[_Event]:
    """Merge events with the same key, unless a fault or more than `APART` separates them."""
    latest_index: dict[Hashable, int] = {}
    folded: list[_Event] = []
    for event in events:
        index = latest_index.get((event.phase, key(event)))
        if index is not None and event.begin - folded[index].end <= APART:
            folded[index] = folded[index].joined(event)
        else:
            latest_index[event.phase, key(event)] = len(folded)
            folded.append(event)
    return folded


def _fold_long(events: Sequence[_Event]) -> list[_Event]:
    """Summarize each run of more than `ALIKE` events that differ only in their names."""
    by_verb = _fold(events, lambda event: event.verb)
    folded: list[_Event] = []
    for whole in by_verb:
        parts = [
            event
            for event in events
            if event.verb is whole.verb
            and event.phase == whole.phase
            and whole.begin <= event.begin <= whole.end
        ]
        if len(parts) > ALIKE:
            folded.append(replace(whole, is_summary=True))
        else:
            folded += parts
    return folded


class _Naming:
    """The formatting of node and data point names in one cluster's timeline."""

    def __init__(self, recording: Recording) -> None:
        self._servers = set(recording.process_states)
        self._has_one_system = len({name for name, _ in recording.points}) == 1
        self._points = set(map(self.point, recording.points))

    def point(self, point: Point) -> str:
        """Return a data point's name, prefixed with its system if there are several systems."""
        system, datum = point
        return datum if self._has_one_system else f"{system} {datum}"

    def sentence(self, event: _Event) -> str:
        """Return the text of an event."""
        verb = event.verb.one if len(event.subjects) == 1 else event.verb.many
        subjects = self._names(event.subjects, others=event.objects)
        objects = self._names(event.objects, others=event.subjects) if event.objects else ""
        if event.is_summary and event.verb in SEES.values():
            objects = f"some of {objects}"
        return f"{subjects} {verb}".replace("{what}", objects)

    def _names(self, names: Sequence[str], others: Sequence[str]) -> str:
        """List a few names, or count many; `others` are the names opposite the verb."""
        if len(names) <= NAMED:
            return ", ".join(names)
        if set(names) <= self._servers:
            if set(names) == self._servers:
                return f"all {len(names)} nodes"
            if set(names) == self._servers - set(others):
                return f"all {len(names)} others"
            return f"{len(names)} nodes"
        if set(names) == self._points:
            return f"all {len(names)} data points"
        return f"{len(names)} {'units' if self._points.isdisjoint(names) else 'data points'}"
