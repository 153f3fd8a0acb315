"""The ``events`` command: paginated reads of the event log, with optional long polling.

A client follows the log by repeatedly requesting the events after the last ID it has seen. A slow
client therefore costs the node nothing, and no event is lost if either side restarts.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IReactorTime

from flip.base.timers import Timers
from flip.cluster.journal.store import Event
from flip.errors import BadRequest
from flip.monitoring.history.events import LARGEST, EventLog, plain

LONGEST_WAIT = 60.0  # seconds
MOST_DATA = 5000  # data points per response, unless a single event has more

Answer = dict[str, Any]


def read_events(log: EventLog, clock: IReactorTime, request: Mapping[str, Any]) -> Deferred[Answer]:
    """Return one page of events, oldest first.

    The request must contain `after` (an event ID), `since` (Unix time) or `last` (a count); of
    several, the later in this list wins. If no event matches `after` or `since`, `wait` gives the
    seconds to wait for one. With `last`, `repeats` limits the number of repeated events.

    :returns: `events`, and `after`, the cursor for the next request.
    """
    wait = _number(request, "wait") or 0.0
    after, since, last = (_number(request, name) for name in ("after", "since", "last"))
    if last is not None:
        repeats = _number(request, "repeats")
        events = log.last(int(last), None if repeats is None else int(repeats))
        return succeed(_page(events, log.newest))
    if since is not None:
        after = log.since(since)
    if after is None:
        raise BadRequest("Specify one of: after (an event ID), since (a time) or last (a count).")
    events = log.after(int(after))
    if events or not wait:
        return succeed(_page(events, int(after)))
    return _await_page(log, clock, int(after), min(wait, LONGEST_WAIT))


def _await_page(log: EventLog, clock: IReactorTime, after: int, wait: float) -> Deferred[Answer]:
    """Wait up to `wait` seconds for an event that follows `after`, then return the page."""
    answer: Deferred[Answer] = Deferred()
    timers = Timers(clock)

    def finish(event: Event | None = None) -> None:
        """Answer at the first event or at the timeout, and cancel the other."""
        subscriber.stop()
        timers.stop()
        answer.callback(_page(log.after(after), after))

    timers.start(wait, finish)
    subscriber = log.follow(finish, after)
    return answer


def _page(events: list[Event], after: int) -> Answer:
    """Return the first events that fit `MOST_DATA`; `after` is the cursor if there are none."""
    data_points = 0
    shown: list[Event] = []
    for event in events:
        data_points += len(event.about.data)
        if shown and data_points > MOST_DATA:
            break
        shown.append(event)
    return {"events": [plain(event) for event in shown], "after": shown[-1].id if shown else after}


def _number(request: Mapping[str, Any], name: str) -> float | None:
    value = request.get(name)
    if value is None:
        return None
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 <= value <= LARGEST:
        raise BadRequest(f"{name} must be a number from 0 to {LARGEST}, not {value!r}.")
    return value
