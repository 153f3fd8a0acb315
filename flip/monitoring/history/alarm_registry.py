"""The active alarms of a node, with a log line and an event when each is raised and cleared."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import ClassVar

from twisted.internet.interfaces import IReactorTime

from flip.base.abbreviation import LISTED
from flip.base.alarm_traits import Category
from flip.base.alarms import AlarmCode, Severity
from flip.base.event_kinds import EventKind
from flip.base.log import Logger
from flip.base.plurals import quantity
from flip.base.raised_alarm import OTHERS, Alarm, Code
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import EventDetails
from flip.process.memories import Memory, RememberingObjects
from flip.process.part import Part

DELAY = 1.0  # seconds from an event to the evaluation that it triggers
REDISCOVERY = 10.0  # seconds for a new run to find the cause of an alarm of the previous one

# The values of `Traits.event_kind` that are also recorded when the alarm ends.
ALSO_WHEN_CLEARED: frozenset[EventKind] = frozenset({"guard", "addresses"})

_Key = tuple[Code, str]  # an alarm's code and subject

_log = Logger()


class AlarmsMemory(Memory, frozen=True):
    """The alarms whose end has not been recorded.

    :ivar alarms: the code, message, subject and system of each.
    :ivar expected: the code, subject and beginning of those that have only been routine so far.
    """

    lasting: ClassVar[bool] = True

    alarms: tuple[tuple[str, str, str, str | None], ...] = ()
    expected: tuple[tuple[str, str, float], ...] = ()


class AlarmRegistry(Part):
    """The alarms that components report, together with those derived from the node's state.

    Each alarm is logged once at the level of its severity, so components do not log it themselves.

    :param alarms: returns the derived alarms.
    :ivar is_suspended: returns whether an alarm does not apply, because its system is disabled.
    :ivar is_expected: returns whether planned work explains an alarm. As long as it does, the
        alarm is logged as information, and its events are routine. If the alarm outlasts the
        explanation, it is logged and recorded a second time.
    """

    def __init__(
        self,
        clock: IReactorTime,
        journal: Journal,
        alarms: Callable[[], Iterable[Alarm]],
        is_expected: Callable[[Alarm], bool] = lambda alarm: False,
    ) -> None:
        self._clock = clock
        self._journal = journal
        self._derived = alarms
        self.is_expected = is_expected
        self.is_suspended: Callable[[Alarm], bool] = lambda alarm: False
        self._suspended: frozenset[_Key] = frozenset()  # in `_reported`, and to be logged later
        self._expected: dict[_Key, float] = {}  # when each was raised, if expected ever since
        self._reported: dict[_Key, Alarm] = {}  # raised with `set`
        self._published: dict[_Key, Alarm] = {}  # active at the last `publish`
        self._inherited: dict[_Key, Alarm] = {}  # from the previous run, and not raised again yet
        self._inherited_until = 0.0  # the time after which those count as cleared
        self._timers = Timers(clock)
        journal.on_event(self._schedule)

    def set(
        self,
        code: AlarmCode,
        message: str | None,
        system: str | None = None,
        action: str | None = None,
        *,
        detail: str = "",
    ) -> None:
        """Raise or update an alarm, or clear it if `message` is None; see `Alarm`."""
        alarm = Alarm(code, message or "", system, action, detail=detail, shows_system=False)
        before = self._reported.get(_key(alarm))
        previous_message = None if before is None else before.message
        if message == previous_message:
            return
        if message is None:
            self._clear(_key(alarm))
        else:
            self._raise(alarm)
        self._schedule()

    def _raise(self, alarm: Alarm) -> None:
        key = _key(alarm)
        is_update = key in self._reported
        self._reported[key] = alarm
        if self.is_suspended(alarm):
            self._suspended |= {key}
            return
        inherited = self._inherited.get(key)
        is_new = not is_update and inherited is None
        if is_new and key not in self._published:
            self._classify(alarm)
        _log_alarm(alarm, is_news=is_new and key not in self._expected)
        kind = alarm.code.traits.event_kind
        already_recorded = inherited is not None and inherited.message == alarm.message
        if kind is not None and not already_recorded:
            self._note(kind, alarm.message, alarm)

    def _clear(self, key: _Key) -> None:
        alarm = self._reported.pop(key)
        if key not in self._published:  # otherwise `publish` logs it
            _log_end(alarm)
        kind = alarm.code.traits.event_kind
        if kind in ALSO_WHEN_CLEARED:
            self._note(kind, f"cleared: {alarm.message}", alarm)

    def has(self, category: Category) -> bool:
        """Return whether a component has reported an alarm of this category."""
        return any(code.traits.category is category for code, _ in self._reported)

    def published(self, code: AlarmCode) -> list[Alarm]:
        """Return the alarms with this code whose end is not recorded yet."""
        raised = self._inherited | self._published
        return [alarm for alarm in raised.values() if alarm.code is code]

    def expected_for(self, alarm: Alarm) -> float:
        """Return the seconds for which an alarm has been expected; 0 if it is new."""
        now = self._clock.seconds()
        return now - self._expected.get(_key(alarm), now)

    def active(self) -> list[Alarm]:
        """Return the active alarms; more than `LISTED` with one code are summarized as a count."""
        by_code = self._by_code()
        for code, alarms in by_code.items():
            if len(alarms) > LISTED:
                summary = quantity(len(alarms) - LISTED, f"more {code} alarm")
                alarms[LISTED:] = [Alarm(code, summary, detail=OTHERS)]
        return [alarm for alarms in by_code.values() for alarm in alarms]

    def _by_code(self) -> dict[Code, list[Alarm]]:
        by_code = defaultdict[Code, list[Alarm]](list)
        for alarm in (*self._reported.values(), *self._derived()):
            if not self.is_suspended(alarm):
                by_code[alarm.code].append(alarm)
        return by_code

    def publish(self) -> None:
        """Record an event for each alarm that was raised or cleared since the last call.

        Call this periodically, because some conditions change without any other event.
        """
        before = self._inherited | self._published
        self._published = {_key(alarm): alarm for alarm in self.active()}
        for key, alarm in self._published.items():
            self._announce(alarm, is_new=key not in before)
        rediscovering = self._clock.seconds() < self._inherited_until
        self._inherited = {
            key: alarm
            for key, alarm in self._inherited.items()
            if rediscovering and key not in self._published
        }
        for key, alarm in before.items():
            if key not in self._published and key not in self._inherited:
                self._announce_end(alarm)
        reported = self._reported.items()
        self._suspended = frozenset(key for key, alarm in reported if self.is_suspended(alarm))
        raised = self._inherited | self._published
        self._expected = {key: since for key, since in self._expected.items() if key in raised}

    def _announce(self, alarm: Alarm, *, is_new: bool) -> None:
        """Log and record an active alarm if it is new, or no longer expected."""
        key = _key(alarm)
        is_logged = key in self._reported and key not in self._suspended  # by `set`
        is_overdue = key in self._expected and not self.is_explained(alarm)
        if is_overdue:
            del self._expected[key]
            _log_alarm(alarm, is_news=True)
        elif is_new and not is_logged:
            self._classify(alarm)
            _log_alarm(alarm, is_news=key not in self._expected)
        if is_new or is_overdue:
            self._note("alarm", f"ALARM: {alarm} [{alarm.code}]", alarm)

    def _announce_end(self, alarm: Alarm) -> None:
        cause = f" because {alarm.system} is disabled" if self.is_suspended(alarm) else ""
        _log_end(alarm, cause)
        self._note("alarm-ended", f"alarm cleared{cause}: {alarm.message} [{alarm.code}]", alarm)

    def _classify(self, alarm: Alarm) -> None:
        """Decide whether a new alarm is expected."""
        if self.is_explained(alarm):
            self._expected[_key(alarm)] = self._clock.seconds()

    def is_explained(self, alarm: Alarm) -> bool:
        """Return whether an alarm is expected or, for a count, all that it stands for are."""
        if not alarm.is_count:
            return self.is_expected(alarm)
        counted = self._by_code()[alarm.code][LISTED:]
        return all(map(self.is_expected, counted))

    def remembering(self) -> RememberingObjects:
        """Return this part, under the name of its memory."""
        return {"alarms": self}

    def memory(self) -> AlarmsMemory:
        """Return the alarms that the event history shows as raised."""
        raised = (self._inherited | self._published).values()
        return AlarmsMemory(
            tuple(
                (alarm.code, alarm.message, alarm.subject, alarm.shown_system) for alarm in raised
            ),
            tuple((code, subject, since) for (code, subject), since in self._expected.items()),
        )

    def resume(self, memory: AlarmsMemory) -> None:
        """Record no second event for an alarm that lasts, and the end of one that does not."""
        codes = {code.value: code for code in AlarmCode}
        alarms = (
            _remembered(codes[code], message, subject, system)
            for code, message, subject, system in memory.alarms
            if code in codes  # the previous run may have been a newer version
        )
        self._inherited = {_key(alarm): alarm for alarm in alarms}
        self._expected |= {
            (codes[code], subject): since
            for code, subject, since in memory.expected
            if code in codes
        }
        self._inherited_until = self._clock.seconds() + REDISCOVERY

    def stop(self) -> None:
        """Stop evaluating alarms after events."""
        self._timers.stop()

    def _schedule(self) -> None:
        self._timers.ensure(DELAY, self.publish)

    def _note(self, kind: EventKind, text: str, alarm: Alarm) -> None:
        about = EventDetails(
            alarm.shown_system,
            code=str(alarm.code),
            severity=alarm.severity.name.lower(),
            subject=alarm.subject or None,
            routine=_key(alarm) in self._expected,
        )
        self._journal.note_event(kind, text, about)


def _key(alarm: Alarm) -> _Key:
    return alarm.code, alarm.subject


def _remembered(code: AlarmCode, message: str, subject: str, shown_system: str | None) -> Alarm:
    """Parse an alarm of `AlarmsMemory`.

    The result has the same subject. It has `system` and `nodes` wherever a decision depends on
    them, and the rest of the subject as its `detail`.
    """
    alarm = Alarm(code, message, shown_system)
    rest = subject.removeprefix(shown_system).removeprefix("/") if shown_system else subject
    if rest in ("", OTHERS):
        return alarm._replace(detail=rest)
    if code.traits.category is Category.ABSENCE or code is AlarmCode.DISABLED_ACTIVE:
        return alarm._replace(nodes=(rest,))
    if code.traits.is_suspendable and shown_system is None:
        return alarm._replace(system=rest, shows_system=False)
    return alarm._replace(detail=rest)


def _log_alarm(alarm: Alarm, *, is_news: bool) -> None:
    """Log an alarm at the level of its severity if it is news, and otherwise as information."""
    log = _log.info
    if is_news:
        log = _log.critical if alarm.severity is Severity.CRITICAL else _log.warn
    log("{text} [{code}]", text=str(alarm), code=str(alarm.code))


def _log_end(alarm: Alarm, cause: str = "") -> None:
    _log.info(
        "alarm {code} was cleared{cause}: {text}",
        code=str(alarm.code),
        cause=cause,
        text=alarm.message,
    )
