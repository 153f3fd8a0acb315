"""What happened, and what happens, in the form that browsers follow by themselves.

https://html.spec.whatwg.org/multipage/server-sent-events.html: each event has its id, and who lost
the connection says which one was the last.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IPushProducer, IReactorTime
from twisted.web.http import Request
from zope.interface import implementer

from flip.control.events_page import read_events
from flip.errors import BadRequest
from flip.journal.journal import Event
from flip.monitoring.events import LARGEST, PAGE, EventLog, plain
from flip.monitoring.parts import NodeParts
from flip.web.connection import PATIENCE, Connection
from flip.web.response import Response, in_json

BEAT = 15.0  # seconds after which something is said in any case: proxies end what is silent
RETRY = 1000  # milliseconds after which a browser that lost the connection comes back
FIELDS = ("after", "since", "last")
STREAM = b"text/event-stream"
FRACTION = b"0123456789.eE+-"  # what a number in JSON is made of
LONGEST_SHOWN = 40  # characters of what is no number


def events(
    request: Request, node: NodeParts, clock: IReactorTime
) -> Deferred[Response] | EventStream:
    """Those that a request names; or, for who asks for a stream, whatever happens from there on.

    :raises BadRequest: it cannot be understood.
    """
    asked = {name.decode("latin-1"): values[-1] for name, values in request.args.items()}
    for name in asked.keys() - FIELDS:
        raise BadRequest(f"There is no {name!r}, only: {', '.join(FIELDS)}.")
    which = {name: _number(name, value) for name, value in asked.items()}
    last = request.getHeader(b"Last-Event-ID")
    start = which if last is None else {"after": _number("Last-Event-ID", last)}
    if request.method == b"GET" and STREAM in (request.getHeader(b"Accept") or b""):
        return EventStream(clock, node.events, _position(node.events, start))
    return read_events(node.events, clock, which or {"last": PAGE}).addCallback(in_json)


def _position(log: EventLog, which: Mapping[str, float]) -> int | None:
    """Return the event ID that a stream starts after, with the precedence of `read_events`."""
    if "last" in which:
        recent = log.last(int(which["last"]))
        return recent[0].id - 1 if recent else None
    if "since" in which:
        return log.since(which["since"])
    return int(which["after"]) if "after" in which else None


def _number(name: str, text: bytes) -> float:
    value: float = -1
    with suppress(ValueError):  # Python reads no number of thousands of digits, either
        if text.isdigit():
            value = int(text)
        elif name == "since" and not text.strip(FRACTION):
            value = float(text)
    if not 0 <= value <= LARGEST:
        kind = "number" if name == "since" else "whole number"
        shown = text[:LONGEST_SHOWN].decode("latin-1")
        raise BadRequest(f"{name} has to be a {kind} from 0 to {LARGEST}, not {shown!r}.")
    return value


@implementer(IPushProducer)
class EventStream:
    """One client that follows the events of a node.

    :param after: the id of the last event that it has; None: it begins with what happens now.
    """

    def __init__(self, clock: IReactorTime, events: EventLog, after: int | None) -> None:
        self._clock = clock
        self._events = events
        self._after = after
        self._beat: IDelayedCall | None = None
        self._overdue: IDelayedCall | None = None

    def begin(self, request: Request, connection: Connection) -> None:
        """Answer with everything that happens, until the client has enough."""
        self._request, self._connection = request, connection
        connection.stay()
        request.setHeader(b"Content-Type", STREAM)
        request.setHeader(b"X-Accel-Buffering", b"no")  # nginx would hold events back
        request.notifyFinish().addBoth(lambda _: self.stopProducing())
        self._follower = self._events.follow(self._tell, self._after)
        request.registerProducer(self, True)
        self._say(f"retry: {RETRY}\n\n")

    def _tell(self, event: Event) -> None:
        # JSON has no line breaks but escaped ones.
        self._say(f"id: {event.id}\ndata: {json.dumps(plain(event), allow_nan=False)}\n\n")

    def _say(self, text: str) -> None:
        if self._beat is not None:
            self._beat.cancel()
        self._beat = self._clock.callLater(BEAT, self._live)
        self._request.write(text.encode())

    def _live(self) -> None:
        self._beat = None
        self._say(":\n\n")  # a comment

    def pauseProducing(self) -> None:
        """It has not read what it was told: that waits in the journal, and it not for long."""
        self._follower.pause()
        if self._overdue is None:
            self._overdue = self._clock.callLater(PATIENCE, self._connection.abort)

    def resumeProducing(self) -> None:
        """It reads on."""
        self._forgive()
        self._follower.resume()

    def _forgive(self) -> None:
        if self._overdue is not None and self._overdue.active():
            self._overdue.cancel()
        self._overdue = None

    def stopProducing(self) -> None:
        """It is gone."""
        self._forgive()
        self._follower.stop()
        if self._beat is not None:
            self._beat.cancel()
            self._beat = None
