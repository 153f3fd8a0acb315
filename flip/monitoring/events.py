"""What happened to the cluster, and why: for all who want to hear of it, over restarts too.

An event is a `flip.journal.journal.Event`: whatever a node notes in its journal is one.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.journal.journal import Event, Journal
from flip.log import Logger

PAGE = 200  # events that one follower is told of at once; a probe is answered in between
LARGEST = 2**63 - 1  # id of an event that there could be

_log = Logger()


class EventLog:
    """The events of one node.

    Each has an id that is greater than those before it, also those of earlier lives of this node.
    So whoever remembers the id of the last one that it has dealt with can go on from there, after
    a restart of its own or of the node: nothing is lost nor told twice. The last 10,000 are kept.
    """

    def __init__(self, journal: Journal, clock: IReactorTime) -> None:
        self._journal = journal
        self._clock = clock
        self._followers: list[EventSubscriber] = []
        journal.on_event(self._happened)

    @property
    def newest(self) -> int:
        """The id of the last event; 0: there never was one."""
        return self._journal.newest_event

    @property
    def inherited(self) -> int:
        """The id of the last event of this node's earlier lives: to go on after, from its start."""
        return self._journal.inherited_event

    def after(self, id: int, limit: int = PAGE) -> list[Event]:
        """The first events after the one with an id, oldest first; 0: from the first one on."""
        return self._journal.events_after(id, limit)

    def last(self, count: int) -> list[Event]:
        """The last events, oldest first."""
        return self._journal.events(min(count, PAGE))

    def since(self, time: float) -> int:
        """An id to go on after, for what happened from a time on.

        :param time: seconds of the wall clock.
        """
        return min(max(int(time * 1000) - 1, 0), LARGEST)

    def follow(
        self, observer: Callable[[Event], None], after: int | None = None
    ) -> EventSubscriber:
        """Call `observer` with each event, in order, each once, soon after it happened.

        It is called by the reactor, never within this call nor in the midst of what happened, and
        must not block. Should it raise, that is logged, and it goes on with the next event.

        :param after: begin with what happened after the event with this id; None: from now on.
        :returns: `stop` it when nobody is interested any more.
        """
        follower = EventSubscriber(
            self, observer, self._clock, self.newest if after is None else after
        )
        self._followers.append(follower)
        follower.wake()
        return follower

    def stop(self) -> None:
        """Tell everybody what is left, and nothing more."""
        for follower in list(self._followers):
            follower.catch_up()
            follower.stop()

    def forget(self, follower: EventSubscriber) -> None:
        """It has stopped."""
        if follower in self._followers:
            self._followers.remove(follower)

    def _happened(self) -> None:
        for follower in self._followers:
            follower.wake()


class EventSubscriber:
    """Somebody who is told of each event; made by `EventLog.follow`.

    :ivar last: the id of the last event that it was told of.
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
        self._clock = clock
        self._call: IDelayedCall | None = None
        self._held = self._stopped = False

    def stop(self) -> None:
        """Tell it nothing more."""
        self._stopped = True
        self._events.forget(self)
        self._sleep()

    def pause(self) -> None:
        """Wait with what happens, until `resume`: whoever reads is slow."""
        self._held = True

    def resume(self) -> None:
        """Go on with the first event that it was not told of."""
        self._held = False
        self.wake()

    def catch_up(self) -> None:
        """Be told of all that has happened by now, within this call, unless it waits."""
        before = -1
        while before < self.last < self._events.newest and not (self._held or self._stopped):
            before = self.last
            self._sleep()
            try:
                self._tell()
            except Exception:  # noqa: BLE001
                _log.failure("who follows the events failed at one")

    def _sleep(self) -> None:
        if self._call is not None:
            self._call.cancel()
            self._call = None

    def wake(self) -> None:
        """There may be something to tell."""
        if self._call is None and not (self._held or self._stopped):
            self._call = self._clock.callLater(0, self._tell)

    def _tell(self) -> None:
        self._call = None
        before = self.last
        try:
            for event in self._events.after(self.last):
                if self._held or self._stopped:
                    return
                self.last = event.id
                self._observer(event)
        finally:  # also when it raised, which the reactor logs
            if before < self.last < self._events.newest:
                self.wake()


def plain(event: Event) -> dict[str, Any]:
    """An event as JSON has it; what there is nothing to say about is left out."""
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
    }
    known = {name: value for name, value in fields.items() if value is not None}
    return {"id": event.id, "time": event.time, "kind": event.kind, "text": event.text, **known}
