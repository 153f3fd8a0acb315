"""The timeline of a run, with similar events merged into one line."""

from __future__ import annotations

import enum
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from flip.membership.roster import State
from flip.simulation.placement import Point
from flip.simulation.report.recording import ProcessState, Recording, Sharing, View
from flip.simulation.services import UnitState
from flip.wire.eligibility import EligibilityState
from flip.wire.roles import ServiceRole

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
    """An event with subjects, a verb and objects; `phase` counts the preceding fault marks.

    Names are unique and in order of first appearance.
    """

    begin: float
    end: float
    phase: int
    who: tuple[str, ...]
    verb: Verb
    what: tuple[str, ...]
    is_summary: bool = False  # not every subject applies to every object

    def joined(self, other: _Event) -> _Event:
        """Return the two events merged into one."""
        return _Event(
            min(self.begin, other.begin),
            max(self.end, other.end),
            self.phase,
            tuple(dict.fromkeys(self.who + other.who)),
            self.verb,
            tuple(dict.fromkeys(self.what + other.what)),
        )


def timeline(recording: Recording) -> list[Line]:
    """Return the lines of a run's timeline, ordered by start time."""
    starts = sorted(mark.at for mark in recording.faults)
    naming = _Naming(recording)
    events = [
        _Event(at, at, sum(start <= at for start in starts), (who,), verb, what)
        for at, who, verb, what in sorted(_events(recording, naming), key=lambda event: event[0])
    ]
    events = _fold(events, lambda event: (event.verb, event.what))
    events = _fold(events, lambda event: (event.verb, event.who))
    events = _fold_long(events)
    lines = [
        Line(event.begin, event.end, naming.sentence(event), event.verb.tone) for event in events
    ]
    lines += [
        Line(mark.at, mark.at, f"{mark.word} {mark.what}", Tone.FAULT) for mark in recording.faults
    ]
    return sorted(lines, key=lambda line: (line.begin, line.tone is not Tone.FAULT))


_RawEvent = tuple[float, str, Verb, tuple[str, ...]]


def _events(recording: Recording, naming: _Naming) -> Iterator[_RawEvent]:
    for view in _lasting(recording.views):
        if view.by != view.member:
            yield view.at, view.by, SEES[view.after], (view.member,)
    yield from _of_processes(recording)
    for change in recording.units:
        if change.state in UNITS:
            yield change.at, change.id, UNITS[change.state], (change.unit,)
    for run in recording.hooks:
        if run.good is False:
            yield run.at, run.id, FAILS[run.event], (naming.point(run.point),)
    for (id, point), live in recording.live.items():
        for at, is_live in live.changes[1:]:
            if is_live:
                yield at, id, HOLDS, (naming.point(point),)
    for (id, point), served in recording.served.items():
        for at, serves in served.changes[1:]:
            if not serves:
                yield at, id, RELEASES, (naming.point(point),)
    for mark in recording.links:
        yield mark.at, mark.id, LINK_UP if mark.up else LINK_DOWN, (mark.interface,)
    for lapse in recording.lapses:
        yield lapse.at, lapse.id, LAPSES, (naming.point(lapse.point),)
    for answer in recording.answers:
        if answer.refusal is None:
            yield answer.at, answer.id, APPLIES, ()
        else:
            yield answer.at, answer.id, REFUSES, (answer.refusal,)
    yield from _of_eligibility(recording)
    for point, sharing in recording.sharing.items():
        for interval, how in sharing.spans(recording.end):
            if how is not Sharing.NONE and interval.length >= BRIEF:
                owners = recording.owners(point, interval.begin)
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
    killed = {mark.at for mark in recording.faults if mark.began}
    yield from ((at, id, RESET, ()) for at, id in sorted(recording.resets))
    killed |= {at for at, _ in recording.resets}
    for id, series in recording.process_states.items():
        before = ProcessState.STOPPED
        for at, state in series.changes[1:]:
            if before is ProcessState.STOPPED:
                yield at, id, STARTS, ()
            elif (at, id) in recording.restarts:
                yield at, id, RESTARTS, ()
            elif (
                before is ProcessState.LEAVING
                and state is ProcessState.STOPPED
                and at not in killed
            ):
                yield at, id, LEFT, ()
            elif state is ProcessState.STOPPED and at not in killed:
                yield at, id, ENDS, ()
            before = state
    for id, quorum_series in recording.has_quorum.items():
        for at, has_quorum in quorum_series.changes[1:]:
            if recording.process_states[id].at(at) is not ProcessState.STOPPED:
                yield at, id, GAINS_QUORUM if has_quorum else LOSES_QUORUM, ()


def _fold(events: Iterable[_Event], key: Callable[[_Event], Hashable]) -> list[_Event]:
    """Merge events with the same key, unless a fault or more than `APART` separates them."""
    open_: dict[Hashable, int] = {}
    folded: list[_Event] = []
    for event in events:
        at = open_.get((event.phase, key(event)))
        if at is not None and event.begin - folded[at].end <= APART:
            folded[at] = folded[at].joined(event)
        else:
            open_[event.phase, key(event)] = len(folded)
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
        folded += [replace(whole, is_summary=True)] if len(parts) > ALIKE else parts
    return folded


class _Naming:
    """The formatting of node and data point names in one cluster's timeline."""

    def __init__(self, recording: Recording) -> None:
        self._servers = set(recording.process_states)
        self._is_single = len({name for name, _ in recording.points}) == 1
        self._points = set(map(self.point, recording.points))

    def point(self, point: Point) -> str:
        """Return a data point's name, prefixed with its system if there are several systems."""
        system, datum = point
        return datum if self._is_single else f"{system} {datum}"

    def sentence(self, event: _Event) -> str:
        """Return the text of an event."""
        verb = event.verb.one if len(event.who) == 1 else event.verb.many
        who = self._names(event.who, others=event.what)
        what = self._names(event.what, others=event.who) if event.what else ""
        if event.is_summary and event.verb in SEES.values():
            what = f"some of {what}"
        return f"{who} {verb}".replace("{what}", what)

    def _names(self, names: Sequence[str], others: Sequence[str]) -> str:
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
