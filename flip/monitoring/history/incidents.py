"""The marks with which a lasting failure is told once, although its events keep coming.

Every event is recorded and delivered. One that is neither `routine` nor `repeated` is *told*: it is
meant for people. An *incident* collects the events of one scope, such as a system. A condition
lasts from one event to another, as from `down` to `alive`.

These rules keep the last told event true:

- The end of a condition is told exactly if its beginning was.
- The third occurrence of a failure is `repeated`, and a `repeating` event says so. From then on,
  only the first occurrence of anything in that scope is told, until `repeating-ended`. Critical
  failures get their second occurrence and their own notice all the same.
- An *echo* is `repeated` without that notice: a known failure of a resource while `quarantined` is
  raised, or just after a similar one, as when many data points fail together.
- An untold condition that lasts much longer than its predecessors is told, as `persists`. A
  critical one waits for `PATIENCE` at most.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar

from msgspec import Struct, field
from msgspec.structs import replace
from twisted.internet.interfaces import IReactorTime

from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.plurals import quantity
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.config import Config
from flip.monitoring.history import event_roles
from flip.monitoring.history.event_roles import ATTEMPTS, CHECK, FAILED
from flip.monitoring.history.wording import exit_status
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part

REPEATING: EventKind = "repeating"
REPEATING_ENDED: EventKind = "repeating-ended"
PERSISTS: EventKind = "persists"

TOLD = 2  # occurrences of a failure that are told
WORDINGS = 3  # different texts per signature, because a program's output may differ on each run
REMEMBERED = 3600.0  # seconds after which an occurrence is the first one again
REMEMBERED_IN_INCIDENT = 86400.0  # the same, while the failure is known to last
QUIET = 120.0  # the fewest seconds without a failure that end the repetition
QUIET_GAPS = 3  # the same, in multiples of the longest time between two failures
ECHO = 10.0  # seconds within which a similar failure of a resource is an echo
PATIENCE = 300.0  # the fewest seconds after which an untold condition persists
CRITICAL_PATIENCE = 30.0  # the same, if it may be an outage
PATIENCE_LENGTHS = 3  # the same, in multiples of its longest earlier length

_log = Logger()


class _Tally(Struct):
    """The occurrences of one signature, by wording and data point; "*" stands for any."""

    kind: str  # a different version may have written the restart ticket
    last: float
    counts: dict[str, dict[str, int]] = field(default_factory=dict)

    def knows(self, wording: str) -> bool:
        """Return whether a wording has occurred, or counts as one that has."""
        return self._key(wording) in self.counts

    def _key(self, wording: str) -> str:
        """Return the wording or, beyond `WORDINGS`, only how a program has ended."""
        if wording in self.counts or len(self.counts) < WORDINGS:
            return wording
        return exit_status(wording) or "*"

    def add(self, wording: str, data: tuple[str, ...]) -> int:
        """Count an event; return how often it has occurred for the rarest of its data points."""
        counts = self.counts.setdefault(self._key(wording), {})
        names = data or ("*",)
        for name in names:
            counts[name] = counts.get(name, 0) + 1
        return min(counts[name] for name in names)


class _Condition(Struct):
    """A condition that has not ended, with the event that began it."""

    since: float
    kind: str  # as in `_Tally`
    text: str
    about: EventDetails
    told: bool


class _Incident(Struct):
    """The recent events of one scope. Restart tickets store it; see `Memory`.

    :ivar tallies: by signature.
    :ivar lengths: by the name of a condition, the most seconds that it has lasted.
    :ivar repeats: the repeated failures since the `repeating` event; 0 outside a repetition.
    :ivar longest_gap: the most seconds from a failure to a recurring one. It outlasts
        `repeating-ended`, so that a failure that comes in bursts becomes one incident too.
    """

    scope: EventDetails
    tallies: dict[str, _Tally] = field(default_factory=dict)
    conditions: dict[str, _Condition] = field(default_factory=dict)
    lengths: dict[str, float] = field(default_factory=dict)
    repeats: int = 0
    recurring: str = ""  # the text of the failure that the last notice named
    is_critical: bool = False  # whether that failure is
    has_repeated: bool = False
    last_failure: float | None = None
    longest_gap: float = 0.0

    @property
    def is_quarantined(self) -> bool:
        return event_roles.quarantine_condition(self.scope.system) in self.conditions

    def last_similar(self, kind: EventKind, text: str, about: EventDetails) -> float | None:
        """Return when an event last occurred for any data point; None if it is new."""
        tally = self.tallies.get(event_roles.signature(kind, about))
        if tally is None or not tally.knows(event_roles.wording(kind, text, about)):
            return None
        return tally.last

    def count(self, kind: EventKind, text: str, about: EventDetails, now: float) -> int:
        """Count an event, and return how often it has occurred."""
        tally = self.tallies.setdefault(event_roles.signature(kind, about), _Tally(kind, now))
        tally.last = now
        wording = event_roles.wording(kind, text, about)
        return tally.add(wording, () if about.routine else about.data)

    def note_failure(self, now: float, *, recurs: bool) -> None:
        if self.last_failure is not None and (recurs or self.has_repeated):
            self.longest_gap = max(self.longest_gap, now - self.last_failure)
        self.last_failure = now

    def end_conditions(self, names: tuple[str, ...], now: float) -> list[_Condition]:
        """End the conditions with these names, and return those that had begun."""
        was_quarantined = self.is_quarantined
        ended = {name: self.conditions.pop(name) for name in names if name in self.conditions}
        for name, condition in ended.items():
            self.lengths[name] = max(self.lengths.get(name, 0.0), now - condition.since)
        if was_quarantined and not self.is_quarantined and not self.repeats:
            # The resource has worked, so its next failure is no retry.
            tallies = self.tallies.items()
            self.tallies = {key: tally for key, tally in tallies if tally.kind not in ATTEMPTS}
        return list(ended.values())

    def follow_checks(self, names: set[str]) -> None:
        """After a change of the checks, keep only the told failures of those that remain."""
        for name, condition in list(self.conditions.items()):
            remains = (condition.about.subject or "") in names
            if name.startswith(CHECK) and not (remains and condition.told):
                del self.conditions[name]

    def follow_disabling(self) -> None:
        """When the system is disabled or enabled, keep only the conditions whose end is awaited."""
        self.tallies.clear()
        for name, condition in list(self.conditions.items()):
            if name == FAILED or (name.startswith(CHECK) and not condition.told):
                del self.conditions[name]

    def has_calmed(self, now: float) -> bool:
        """Return whether a repetition is over."""
        if not self.repeats or self.last_failure is None:
            return False
        required = min(max(QUIET, QUIET_GAPS * self.longest_gap), REMEMBERED)
        return now - self.last_failure >= required

    def forget_old(self, now: float) -> None:
        for signature, tally in list(self.tallies.items()):
            is_kept_longer = self.repeats or (tally.kind in ATTEMPTS and self.is_quarantined)
            if now - tally.last >= (REMEMBERED_IN_INCIDENT if is_kept_longer else REMEMBERED):
                del self.tallies[signature]
        if self.last_failure is None or now - self.last_failure >= REMEMBERED:
            self.last_failure = None
            self.has_repeated = False
            self.longest_gap = 0.0
            self.lengths.clear()


class IncidentsMemory(Memory, frozen=True):
    """The incidents of the previous run."""

    lasting: ClassVar[bool] = True

    incidents: tuple[_Incident, ...] = ()


class Incidents(Part):
    """The part of a node that marks each event before it is recorded.

    :param on_news: called for each operator's action, and each told failure or recovery.
    """

    def __init__(
        self, config: Config, clock: IReactorTime, journal: Journal, on_news: Callable[[], None]
    ) -> None:
        self._config = config
        self._clock = clock
        self._journal = journal
        self._on_news = on_news
        self._incidents: dict[EventDetails, _Incident] = {}  # by scope
        self._timers = Timers(clock)
        journal.mark_events(self._mark)

    def review(self) -> None:
        """Tell what has become true with time; call this every few seconds."""
        now = self._clock.seconds()
        for incident in list(self._incidents.values()):
            self._tell_persisting(incident, now)
            if incident.has_calmed(now):
                self._end_repetition(incident)
            incident.forget_old(now)
            if not (incident.tallies or incident.conditions or incident.has_repeated):
                del self._incidents[incident.scope]

    def retry(self, system: str | None) -> None:
        """Tell the next failure of a system, or of anything, because an operator awaits it."""
        self._on_news()
        for incident in self._incidents.values():
            if system in (None, incident.scope.system):
                incident.tallies.clear()

    def switch(self, config: Config) -> None:
        """Forget the conditions that no event will end, because their subject was removed."""
        before = self._config
        self._config = config
        for scope, incident in self._incidents.items():
            if scope.source is not None and scope.source not in config.servers:
                incident.conditions.clear()
            if scope.system is None:
                continue
            system = config.systems.get(scope.system)
            former = before.systems.get(scope.system)
            if config.is_disabled(scope.system) != before.is_disabled(scope.system):
                incident.follow_disabling()
            if system is None:
                incident.conditions.clear()
            elif former is not None and former.checks != system.checks:
                incident.follow_checks({check.name for check in system.checks})

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"incidents": self}

    def memory(self) -> IncidentsMemory:
        """Return the state for the next run."""
        return IncidentsMemory(tuple(self._incidents.values()))

    def resume(self, memory: IncidentsMemory) -> None:
        """Continue the previous run's incidents."""
        self._incidents |= {incident.scope: incident for incident in memory.incidents}

    def stop(self) -> None:
        """Record no further notices."""
        self._timers.stop()

    def _mark(self, kind: EventKind, text: str, about: EventDetails) -> EventDetails:
        if kind in (REPEATING, REPEATING_ENDED, PERSISTS):
            return about
        now = self._clock.seconds()
        scope = event_roles.scope(about)
        incident = self._incidents.setdefault(scope, _Incident(scope))
        ended = incident.end_conditions(event_roles.ended_conditions(kind, about), now)
        if any(condition.told for condition in ended):
            self._on_news()
            return replace(about, routine=False)
        if event_roles.is_requested(kind, about):
            self._on_news()
            return about
        if event_roles.is_failure(kind, about):
            return self._mark_failure(incident, kind, text, about)
        if ended:
            return replace(about, repeated=True)
        if event_roles.is_recovery(kind):
            about = replace(about, routine=True)
        return replace(about, repeated=incident.count(kind, text, about, now) > TOLD)

    def _mark_failure(
        self, incident: _Incident, kind: EventKind, text: str, about: EventDetails
    ) -> EventDetails:
        now = self._clock.seconds()
        last_similar = incident.last_similar(kind, text, about)
        occurrences = incident.count(kind, text, about, now)
        incident.note_failure(now, recurs=occurrences > 1)
        is_echo = False
        if kind in ATTEMPTS and last_similar is not None:
            fails_together = occurrences <= TOLD and now - last_similar < ECHO
            is_echo = fails_together or incident.is_quarantined
        is_critical = event_roles.is_critical(kind, about)
        has_notice = bool(incident.repeats) and (incident.is_critical or not is_critical)
        told = not is_echo and occurrences <= (1 if has_notice else TOLD)
        if (name := event_roles.begun_condition(kind, about)) is not None:
            begun = _Condition(now, kind, text, about, told)
            incident.conditions.setdefault(name, begun).told |= told
        if told:
            self._on_news()
        elif has_notice:
            incident.repeats += 1
        elif not is_echo:
            self._give_notice(incident, text, is_critical=is_critical)
        return replace(about, repeated=not told)

    def _give_notice(self, incident: _Incident, text: str, *, is_critical: bool) -> None:
        incident.repeats += 1
        incident.is_critical = is_critical
        incident.recurring = text
        incident.has_repeated = True
        notice = f"a failure keeps recurring, and is not reported each time: {text}"
        # The notice follows the event, which is not recorded yet.
        about = replace(incident.scope, severity="critical" if is_critical else "warning")
        self._timers.ensure(0, self._warn, REPEATING, notice, about)

    def _tell_persisting(self, incident: _Incident, now: float) -> None:
        for name, condition in incident.conditions.items():
            if condition.told or name == FAILED:  # a hook can succeed without an event
                continue
            length = now - condition.since
            is_critical = event_roles.is_critical(condition.kind, condition.about)
            shortest = CRITICAL_PATIENCE if is_critical else PATIENCE
            patience = max(shortest, PATIENCE_LENGTHS * incident.lengths.get(name, 0.0))
            if is_critical:
                patience = min(patience, PATIENCE)
            if length >= patience or incident.has_calmed(now):
                condition.told = True
                text = f"a recurring failure has now lasted for {length:.0f} s: {condition.text}"
                self._warn(PERSISTS, text, condition.about)

    def _end_repetition(self, incident: _Incident) -> None:
        repeats = quantity(incident.repeats, "repetition")
        text = f"a failure no longer recurs, after {repeats}: {incident.recurring}"
        conditions = incident.conditions.items()
        lasting = [condition.text for name, condition in conditions if name != FAILED]
        if lasting:
            text = f"a failure no longer recurs, after {repeats}, but this lasts: {lasting[-1]}"
        incident.repeats = 0
        incident.tallies.clear()
        _log.info("{text}", text=text)
        self._journal.note_event(REPEATING_ENDED, text, incident.scope)

    def _warn(self, kind: EventKind, text: str, about: EventDetails) -> None:
        self._on_news()
        _log.warn("{text}", text=text)
        self._journal.note_event(kind, text, about)
