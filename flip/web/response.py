"""HTTP responses, and the caching and throttling that bound the CPU time spent on them."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, Generic, NamedTuple, TypeVar

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.web.http import Request

from flip.timers import Timers

SHARE = 10  # a response is cached, or the queue paused, for this multiple of the time it took
BRIEF = 0.05  # minimum cache lifetime in seconds

Made = TypeVar("Made")


class Response(NamedTuple):
    """A complete HTTP response."""

    body: bytes
    code: HTTPStatus = HTTPStatus.OK
    type: bytes = b"application/json"


def in_json(value: Any, code: HTTPStatus = HTTPStatus.OK) -> Response:
    """Return a response with `value` as its JSON body."""
    return Response(json.dumps(value, allow_nan=False).encode() + b"\n", code)


def refusal(code: HTTPStatus, why: str) -> Response:
    """Return a JSON error response."""
    return in_json({"error": why}, code)


class TimedCache(Generic[Made]):
    """A cache for one value, which expires after `SHARE` times the time it took to compute.

    :param make: computes the value.
    """

    def __init__(self, clock: IReactorTime, make: Callable[[], Made]) -> None:
        self._clock = clock
        self._compute = make
        self._value: Made | None = None

    def __call__(self) -> Made:
        value = self._value
        if value is None:
            began = self._clock.seconds()
            value = self._compute()
            self._value = value
            took = self._clock.seconds() - began
            self._clock.callLater(max(BRIEF, SHARE * took), self._forget)
        return value

    def _forget(self) -> None:
        self._value = None


class AnswerQueue:
    """A queue that throttles the responses that cannot be cached.

    After each response the queue pauses for `SHARE` times the time that the response took. A
    request is dropped from the queue if its client disconnects.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._waiting: deque[tuple[Deferred[Response], Callable[[], Response]]] = deque()
        self._timers = Timers(clock)

    def answer(self, request: Request, make: Callable[[], Response]) -> Deferred[Response]:
        """Queue a request, and return a Deferred that fires with the result of `make`."""
        response = Deferred[Response]()
        entry = (response, make)
        self._waiting.append(entry)
        request.notifyFinish().addErrback(lambda _: self._leave(entry))
        self._process_next()
        return response

    def _leave(self, entry: tuple[Deferred[Response], Callable[[], Response]]) -> None:
        if entry in self._waiting:
            self._waiting.remove(entry)

    def _process_next(self) -> None:
        """Compute the oldest response, unless the queue is pausing after the previous one."""
        if self._timers.pending(self._process_next) or not self._waiting:
            return
        answer, make = self._waiting.popleft()
        began = self._clock.seconds()
        result = maybeDeferred(make)
        self._timers.start(SHARE * (self._clock.seconds() - began), self._process_next)
        result.chainDeferred(answer)  # only now, so that sending does not lengthen the pause
