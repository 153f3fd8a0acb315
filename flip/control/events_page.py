"""Events for who asks on the control socket: a page at a time, or as soon as something happens.

Who follows asks again and again, each time for what came after the last that it has. So nobody's
slowness costs the node anything, and a restart of either side loses nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from flip.errors import BadRequest
from flip.journal.journal import Event
from flip.monitoring.events import LARGEST, EventLog, plain

LONGEST_WAIT = 60.0  # seconds
MOST_DATA = 5000  # data points that one answer names, unless a single event has more

Answer = dict[str, Any]


def read_events(log: EventLog, clock: IReactorTime, request: Mapping[str, Any]) -> Deferred[Answer]:
    """Answer a request for events, oldest first.

    Of these one has to be there: `after`, the id of an event; `since`, seconds of the wall clock;
    or `last`, how many. With `wait` an empty answer comes only after so many seconds.

    :returns: `events`, and `after`: what to ask with for those that follow.
    """
    wait = _number(request, "wait") or 0.0
    after, since, last = (_number(request, name) for name in ("after", "since", "last"))
    if last is not None:
        events = log.last(int(last))
        return succeed(_page(events, log.newest))
    if since is not None:
        after = log.since(since)
    if after is None:
        raise BadRequest("It has to say which: after (an id), since (a time) or last (how many).")
    events = log.after(int(after))
    if events or not wait:
        return succeed(_page(events, int(after)))
    return _next(log, clock, int(after), min(wait, LONGEST_WAIT))


def _next(log: EventLog, clock: IReactorTime, after: int, wait: float) -> Deferred[Answer]:
    """What comes after an event that is the last one by now."""
    answer: Deferred[Answer] = Deferred()

    def finish(event: Event | None = None) -> None:
        follower.stop()
        if late.active():
            late.cancel()
        answer.callback(_page(log.after(after), after))

    late: IDelayedCall = clock.callLater(wait, finish)
    follower = log.follow(finish, after)
    return answer


def _page(events: list[Event], after: int) -> Answer:
    named = 0
    shown: list[Event] = []
    for event in events:
        named += len(event.about.data)
        if shown and named > MOST_DATA:
            break
        shown.append(event)
    return {"events": [plain(event) for event in shown], "after": shown[-1].id if shown else after}


def _number(request: Mapping[str, Any], name: str) -> float | None:
    value = request.get(name)
    if value is None:
        return None
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= LARGEST:
        raise BadRequest(f"{name} has to be a number from 0 to {LARGEST}, not {value!r}.")
    return value
