"""A node's persistent event log, and subscriptions to it.

Every `flip.cluster.journal.journal.Event` that the node records in its journal is part of the log.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.interfaces import IReactorTime

from flip.base.log import Logger
from flip.base.timers import Timers
from flip.cluster.journal.journal import Journal
from flip.cluster.journal.store import Event
from flip.process.part import Part

PAGE = 200  # events per delivery batch; probes are answered between batches
LARGEST = 2**63 - 1  # the largest possible event ID

_log = Logger()


class EventLog(Part):
    """The events of one node.

    Event IDs increase monotonically, also across restarts of the node. A consumer that remembers
    the last ID it processed can resume from there after either side restarts, without gaps or
    duplicates. The last 10,000 events are retained, besides the last 5,000 repeated ones.
    """

    def __init__(self, journal: Journal, clock: IReactorTime) -> None:
        self._journal = journal
        self._clock = clock
        self._subscribers: list[EventSubscriber] = []
        journal.on_event(self._on_event)

    @property
    def newest(self) -> int:
        """The ID of the latest event, or 0 if there has never been one."""
        return self._journal.newest_event

    @property
    def inherited(self) -> int:
        """The ID of the last event of earlier runs; this run's events follow it."""
        return self._journal.inherited_event

    def after(self, id: int, limit: int = PAGE) -> list[Event]:
        """Return up to `limit` events that follow `id`, oldest first; 0 starts at the beginning."""
        return self._journal.events_after(id, limit)

    def last(self, count: int, repeats: int | None = None) -> list[Event]:
        """Return the latest `count` events, at most `PAGE`, oldest first.

        :param repeats: the most repeated events to include; by default, any number.
        """
        return self._journal.events(min(count, PAGE), repeats)

    def since(self, time: float) -> int:
        """Return the ID to pass to `after` to get the events from a given time on.

        :param time: Unix time.
        """
        # An ID is the event's Unix time in milliseconds, or higher if that is not above the last.
        return min(max(int(time * 1000) - 1, 0), LARGEST)

    def follow(
        self, observer: Callable[[Event], None], after: int | None = None
    ) -> EventSubscriber:
        """Call `observer` once for each event, in order, soon after the event is recorded.

        The observer runs from the reactor, never within this call or while an event is being
        recorded, and must not block. If it raises, the error is logged and delivery continues with
        the next event.

        :param after: start after the event with this ID; None delivers only new events.
        :returns: the subscription; call its `stop` to unsubscribe.
        """
        subscriber = EventSubscriber(
            self, observer, self._clock, self.newest if after is None else after
        )
        self._subscribers.append(subscriber)
        subscriber.wake()
        return subscriber

    def stop(self) -> None:
        """Deliver the pending events, then stop all subscriptions."""
        for subscriber in list(self._subscribers):
            subscriber.catch_up()
            subscriber.stop()

    def forget(self, subscriber: EventSubscriber) -> None:
        """Remove a subscription that has stopped."""
        if subscriber in self._subscribers:
            self._subscribers.remove(subscriber)

    def _on_event(self) -> None:
        for subscriber in self._subscribers:
            subscriber.wake()


class EventSubscriber:
    """A subscription to the event log, created by `EventLog.follow`.

    :ivar last: the ID of the last event delivered.
    """

    def __init__(
        self,
        events: EventLog,
        observer: Callable[[Event], None],
        clock: IReactorTime,
        last: int,
    ) -> None:
        self.last = last
        self._events = events
        self._observer = observer
        self._timers = Timers(clock)
        self._paused = False

    def stop(self) -> None:
        """Stop delivering events permanently."""
        self._timers.stop()
        self._events.forget(self)

    def pause(self) -> None:
        """Suspend delivery until `resume`, to apply backpressure for a slow consumer."""
        self._paused = True

    def resume(self) -> None:
        """Resume delivery with the first undelivered event."""
        self._paused = False
        self.wake()

    def catch_up(self) -> None:
        """Deliver all pending events synchronously, unless paused or stopped."""
        before = -1  # `last` before the previous batch; a batch without progress ends the loop
        while before < self.last < self._events.newest and self._delivering:
            before = self.last
            self._timers.clear()
            try:
                self._deliver()
            except Exception:  # noqa: BLE001
                _log.failure("an event subscriber failed to process an event")

    def wake(self) -> None:
        """Schedule the delivery of any pending events."""
        if self._delivering:
            self._timers.ensure(0, self._deliver)

    @property
    def _delivering(self) -> bool:
        return not (self._paused or self._timers.stopped)

    def _deliver(self) -> None:
        before = self.last
        try:
            for event in self._events.after(self.last):
                if not self._delivering:
                    return
                self.last = event.id
                self._observer(event)
        finally:  # continue even if the observer raised; the reactor logs the error
            if before < self.last < self._events.newest:  # there was progress, and there is more
                self.wake()


def plain(event: Event) -> dict[str, Any]:
    """Return the JSON representation of an event, omitting the fields that do not apply."""
    about = event.about
    fields: dict[str, Any] = {
        "system": about.system,
        "data": list(about.data) or None,
        "members": list(about.members) or None,
        "from": about.source,
        "to": about.target,
        "reason": about.reason,
        "unserved": None if about.unserved is None else round(about.unserved, 3),
        "code": about.code,
        "severity": about.severity,
        "subject": about.subject,
        "routine": about.routine or None,
        "repeated": about.repeated or None,
    }
    applicable = {name: value for name, value in fields.items() if value is not None}
    return {
        "id": event.id,
        "time": event.time,
        "kind": event.kind,
        "text": event.text,
        **applicable,
    }
