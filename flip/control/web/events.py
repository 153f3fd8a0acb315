"""The ``/v1/events`` endpoint: pages of past events, or a stream of server-sent events.

Each streamed event carries its ID, and a client that reconnects sends the last ID it received. See
https://html.spec.whatwg.org/multipage/server-sent-events.html.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IPushProducer, IReactorTime
from twisted.web.http import Request
from zope.interface import implementer

from flip.base.timers import Timers
from flip.cluster.journal.store import Event
from flip.control.events_page import read_events
from flip.control.web.connection import CLIENT_TIMEOUT, Connection
from flip.control.web.response import Response, in_json
from flip.errors import BadRequest
from flip.monitoring.history.events import LARGEST, PAGE, EventLog, plain

HEARTBEAT = 15.0  # seconds of silence before a heartbeat, because proxies close idle connections
RETRY = 1000  # milliseconds before a browser reconnects
FIELDS = ("after", "since", "last")
STREAM = b"text/event-stream"
FRACTION = b"0123456789.eE+-"  # the characters of a JSON number
LONGEST_SHOWN = 40  # characters of an invalid value that an error message quotes


def events(
    request: Request, log: EventLog, clock: IReactorTime
) -> Deferred[Response] | EventStream:
    """Return the requested page of events, or a stream if the client accepts one.

    :raises BadRequest: a parameter is unknown or invalid.
    """
    parameters = {name.decode("latin-1"): values[-1] for name, values in request.args.items()}
    if unknown := parameters.keys() - FIELDS:
        name = next(iter(unknown))
        raise BadRequest(f"Unknown parameter {name!r}. Valid parameters: {', '.join(FIELDS)}.")
    selection = {name: _number(name, value) for name, value in parameters.items()}
    last_event_id = request.getHeader(b"Last-Event-ID")
    # A client that resumes a stream repeats its first URL, so the header takes precedence.
    start = (
        selection if last_event_id is None else {"after": _number("Last-Event-ID", last_event_id)}
    )
    if request.method == b"GET" and STREAM in (request.getHeader(b"Accept") or b""):
        return EventStream(clock, log, _position(log, start))
    return read_events(log, clock, selection or {"last": PAGE}).addCallback(in_json)


def _position(log: EventLog, selection: Mapping[str, float]) -> int | None:
    """Return the event ID that a stream starts after, with the precedence of `read_events`.

    None means that it has only new events.
    """
    if "last" in selection:
        recent = log.last(int(selection["last"]))
        return recent[0].id - 1 if recent else None
    if "since" in selection:
        return log.since(selection["since"])
    return int(selection["after"]) if "after" in selection else None


def _number(name: str, text: bytes) -> float:
    """Parse a parameter as a whole number; only `since` may have a fraction."""
    value: float = -1  # out of range, so that text that is no number is refused below
    with suppress(ValueError):  # int() also rejects numbers with thousands of digits
        if text.isdigit():
            value = int(text)
        elif name == "since" and not text.strip(FRACTION):  # float() alone would accept "nan"
            value = float(text)
    if not 0 <= value <= LARGEST:
        kind = "number" if name == "since" else "whole number"
        shown = text[:LONGEST_SHOWN].decode("latin-1")
        raise BadRequest(f"{name} must be a {kind} from 0 to {LARGEST}, not {shown!r}.")
    return value


@implementer(IPushProducer)
class EventStream:
    """A stream of server-sent events to one client.

    :param after: the ID of the last event that the client has; None streams only new events.
    """

    def __init__(self, clock: IReactorTime, events: EventLog, after: int | None) -> None:
        self._events = events
        self._after = after
        self._timers = Timers(clock)

    def begin(self, request: Request, connection: Connection) -> None:
        """Stream events until the client disconnects."""
        self._request = request
        self._connection = connection
        connection.become_stream()
        request.setHeader(b"Content-Type", STREAM)
        request.setHeader(b"X-Accel-Buffering", b"no")  # nginx would otherwise buffer the events
        request.notifyFinish().addBoth(lambda _: self.stopProducing())
        self._subscriber = self._events.follow(self._send_event, self._after)
        request.registerProducer(self, streaming=True)
        self._write(f"retry: {RETRY}\n\n")

    def _send_event(self, event: Event) -> None:
        # JSON escapes line breaks, so the event fits in one `data` line.
        self._write(f"id: {event.id}\ndata: {json.dumps(plain(event), allow_nan=False)}\n\n")

    def _write(self, text: str) -> None:
        self._timers.start(HEARTBEAT, self._heartbeat)  # replaces the pending one
        self._request.write(text.encode())

    def _heartbeat(self) -> None:
        self._write(":\n\n")  # an SSE comment, which clients ignore

    def pauseProducing(self) -> None:
        """Pause, and disconnect the client unless it catches up within `CLIENT_TIMEOUT`."""
        self._subscriber.pause()
        self._timers.ensure(CLIENT_TIMEOUT, self._connection.abort)

    def resumeProducing(self) -> None:
        """Resume the stream from the journal once the client has caught up."""
        self._timers.cancel(self._connection.abort)
        self._subscriber.resume()

    def stopProducing(self) -> None:
        """Unsubscribe and cancel the timers, because the client has disconnected."""
        self._timers.stop()
        self._subscriber.stop()
