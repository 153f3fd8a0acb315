"""The active alarms of a node, with an event when each is raised and cleared."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.alarms import Alarm, AlarmCode
from flip.journal.journal import EventDetails, Journal
from flip.log import LISTED, Logger

DELAY = 1.0  # seconds from an event to the evaluation that it triggers

# These alarms also have an event kind of their own, which predates the codes.
EVENT_KINDS = {
    AlarmCode.DUPLICATE_ID: "double",
    AlarmCode.REALTIME_DENIED: "realtime",
    AlarmCode.HTTP_UNAVAILABLE: "http",
    AlarmCode.CONFIG_UNCOMMITTED: "edited",
    AlarmCode.GUARD_UNAVAILABLE: "guard",
    AlarmCode.KERNEL_UNAVAILABLE: "addresses",
    AlarmCode.ADDRESS_NOT_RENEWED: "addresses",
    AlarmCode.ADDRESS_UNMANAGED: "addresses",
    AlarmCode.ROUTE_FAILED: "addresses",
}
ALSO_WHEN_CLEARED = frozenset({"guard", "addresses"})

_Key = tuple[AlarmCode, str]

_log = Logger()


class AlarmRegistry:
    """The alarms that components report, together with those derived from the node's state.

    :param alarms: returns the derived alarms.
    """

    def __init__(
        self, clock: IReactorTime, journal: Journal, alarms: Callable[[], Iterable[Alarm]]
    ) -> None:
        self._clock = clock
        self._journal = journal
        self._derived = alarms
        self._reported: dict[_Key, Alarm] = {}
        self._published: dict[_Key, Alarm] = {}
        self._call: IDelayedCall | None = None
        self._stopped = False
        journal.on_event(self._schedule)

    def set(self, code: AlarmCode, message: str | None, subject: str = "") -> None:
        """Raise or update an alarm, or clear it if `message` is None."""
        before, kind = self._reported.get((code, subject)), EVENT_KINDS.get(code)
        if message == (before and before.message):
            return
        if message is None:
            alarm = self._reported.pop((code, subject))
            _log.info("alarm {code} was cleared: {text}", code=code.value, text=alarm.message)
            if kind in ALSO_WHEN_CLEARED:
                self._note(kind, f"cleared: {alarm.message}", alarm)
        else:
            alarm = self._reported[code, subject] = Alarm(code, message, subject)
            _log.critical("{text} [{code}]", text=str(alarm), code=code.value)
            if kind is not None:
                self._note(kind, message, alarm)
        self._schedule()

    def has(self, *codes: AlarmCode) -> bool:
        """Return whether a component has reported an alarm with one of these codes."""
        return any(code in codes for code, _ in self._reported)

    def active(self) -> list[Alarm]:
        """Return the active alarms; more than `LISTED` with one code are summarized as a count."""
        by_code = defaultdict[AlarmCode, list[Alarm]](list)
        for alarm in (*self._reported.values(), *self._derived()):
            by_code[alarm.code].append(alarm)
        for code, alarms in by_code.items():
            if len(alarms) > LISTED:
                alarms[LISTED:] = [Alarm(code, f"{len(alarms) - LISTED} more {code} alarms", "*")]
        return [alarm for alarms in by_code.values() for alarm in alarms]

    def publish(self) -> None:
        """Record an event for each alarm that was raised or cleared since the last call.

        Call this periodically, because some conditions change without any other event.
        """
        before = self._published
        self._published = {(alarm.code, alarm.subject): alarm for alarm in self.active()}
        for key, alarm in self._published.items():
            if key not in before:
                self._note("alarm", f"ALARM: {alarm} [{alarm.code}]", alarm)
        for key, alarm in before.items():
            if key not in self._published:
                self._note("alarm-ended", f"alarm cleared: {alarm.message} [{alarm.code}]", alarm)

    def stop(self) -> None:
        """Stop evaluating alarms after events."""
        self._stopped = True
        if self._call is not None and self._call.active():
            self._call.cancel()

    def _schedule(self) -> None:
        if not self._stopped and (self._call is None or not self._call.active()):
            self._call = self._clock.callLater(DELAY, self.publish)

    def _note(self, kind: str, text: str, alarm: Alarm) -> None:
        about = EventDetails(
            alarm.system,
            code=alarm.code.value,
            severity=alarm.code.severity.name.lower(),
            subject=alarm.subject or None,
        )
        self._journal.note_event(kind, text, about)
