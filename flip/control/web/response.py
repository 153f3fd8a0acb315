"""HTTP responses, and the caching and throttling that bound the CPU time spent on them."""

from __future__ import annotations

import json
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure
from twisted.web.http import Request

from flip.base.steps import Steps, timed
from flip.base.timers import Timers

SHARE = 10  # a response is cached, or the queue paused, for this multiple of the time it took
BRIEF = 0.05  # minimum cache lifetime in seconds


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


class TimedCache[Made]:
    """A cache for one value, which expires after `SHARE` times the time that its steps took.

    :param make: computes the value.
    :ivar value: None unless one is cached.
    """

    def __init__(self, clock: IReactorTime, make: Callable[[], Steps[Made]]) -> None:
        self.value: Made | None = None
        self._clock = clock
        self._make = make
        self._timers = Timers(clock)

    def steps(self) -> Steps[Made]:
        """Return the cached value, or compute it."""
        if self.value is None:
            self.value, took = yield from timed(self._clock, self._make())
            self._timers.start(max(BRIEF, SHARE * took), self._forget)
        return self.value

    def _forget(self) -> None:
        self.value = None


class SteppedPage:
    """A handler whose response may take several turns of the event loop, and is then cached.

    Requests that arrive meanwhile share the response. The computation outlasts its clients, so that
    it serves a scraper's next attempt, and so that clients cannot evade the cache by leaving.

    :param run: begins a computation.
    """

    def __init__(
        self,
        clock: IReactorTime,
        run: Callable[[Steps[Response]], Deferred[Response]],
        make: Callable[[], Steps[Response]],
    ) -> None:
        self._run = run
        self._cache = TimedCache(clock, make)
        self._waiting: dict[Request, Deferred[Response]] = {}
        self._is_computing = False

    def __call__(self, request: Request) -> Response | Deferred[Response]:
        if self._cache.value is not None:
            return self._cache.value
        answer = Deferred[Response]()
        self._waiting[request] = answer
        request.notifyFinish().addErrback(lambda _: self._leave(request))
        if not self._is_computing:
            self._is_computing = True
            self._run(self._cache.steps()).addBoth(self._finish)
        return answer

    def _finish(self, result: Response | Failure) -> None:
        """Answer the clients that still wait; each of them logs a failure."""
        answers = list(self._waiting.values())
        self._waiting.clear()
        self._is_computing = False
        for answer in answers:
            _deliver(result, answer)

    def _leave(self, request: Request) -> None:
        self._waiting.pop(request, None)


class AnswerQueue:
    """A queue that throttles the responses that cannot be cached.

    After each response the queue pauses for `SHARE` times the time that its steps took. A request
    that still waits for its turn is dropped if its client disconnects.

    :param run: begins a computation.
    """

    def __init__(
        self, clock: IReactorTime, run: Callable[[Steps[Response]], Deferred[Response]]
    ) -> None:
        self._clock = clock
        self._run = run
        self._waiting: dict[Deferred[Response], Steps[Response]] = {}  # the oldest first
        self._is_busy = False  # with a response, or with the pause after it
        self._took = 0.0  # seconds for the last response

    def answer(self, request: Request, steps: Steps[Response]) -> Deferred[Response]:
        """Queue a request, and return a Deferred that fires with the result of `steps`."""
        answer = Deferred[Response]()
        self._waiting[answer] = steps
        request.notifyFinish().addErrback(lambda _: self._leave(answer))
        if not self._is_busy:
            self._process_next()
        return answer

    def _leave(self, answer: Deferred[Response]) -> None:
        self._waiting.pop(answer, None)

    def _process_next(self) -> None:
        self._is_busy = bool(self._waiting)
        if self._waiting:
            answer, steps = next(iter(self._waiting.items()))
            self._run(self._timed(steps)).addBoth(self._finish, answer)

    def _timed(self, steps: Steps[Response]) -> Steps[Response]:
        response, self._took = yield from timed(self._clock, steps)
        return response

    def _finish(self, result: Response | Failure, answer: Deferred[Response]) -> None:
        self._clock.callLater(SHARE * self._took, self._process_next)
        if self._waiting.pop(answer, None) is not None:  # otherwise the client has left
            _deliver(result, answer)


def _deliver(result: Response | Failure, answer: Deferred[Response]) -> None:
    if isinstance(result, Failure):
        answer.errback(result)
    else:
        answer.callback(result)
