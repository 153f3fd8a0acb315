"""HTTP responses, and the caching and throttling that bound the CPU time spent on them."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable, Generator
from http import HTTPStatus
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure
from twisted.web.http import Request

from flip.base.timers import Timers

SHARE = 10  # a response is cached, or the queue paused, for this multiple of the time it took
BRIEF = 0.05  # minimum cache lifetime in seconds


class Response(NamedTuple):
    """A complete HTTP response."""

    body: bytes
    code: HTTPStatus = HTTPStatus.OK
    type: bytes = b"application/json"


# Computes a response, and yields wherever the event loop should get a turn.
Steps = Generator[None, None, Response]


def in_json(value: Any, code: HTTPStatus = HTTPStatus.OK) -> Response:
    """Return a response with `value` as its JSON body."""
    return Response(json.dumps(value, allow_nan=False).encode() + b"\n", code)


def refusal(code: HTTPStatus, why: str) -> Response:
    """Return a JSON error response."""
    return in_json({"error": why}, code)


class TimedCache[Made]:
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


class SteppedPage:
    """A handler whose response takes several turns of the event loop to compute.

    Requests that arrive meanwhile share the response. It is then cached as by `TimedCache`, but for
    a multiple of only the time in its own steps.
    """

    def __init__(self, clock: IReactorTime, make: Callable[[], Steps]) -> None:
        self._clock = clock
        self._make = make
        self._response: Response | None = None
        self._waiting: dict[Request, Deferred[Response]] = {}
        self._is_computing = False

    def __call__(self, request: Request) -> Response | Deferred[Response]:
        if self._response is not None:
            return self._response
        answer = Deferred[Response]()
        self._waiting[request] = answer
        request.notifyFinish().addErrback(lambda _: self._leave(request))
        if not self._is_computing:
            self._is_computing = True
            self._step(self._make(), 0.0)
        return answer

    def _step(self, steps: Steps, spent: float) -> None:
        """Run the next step; the earlier ones took `spent` seconds."""
        began = self._clock.seconds()
        try:
            next(steps)
        except StopIteration as end:
            spent += self._clock.seconds() - began
            self._response = end.value
            self._clock.callLater(max(BRIEF, SHARE * spent), self._forget)
            for answer in self._finish():
                answer.callback(end.value)
        except Exception:  # noqa: BLE001 - each waiting request logs it
            failure = Failure()
            for answer in self._finish():
                answer.errback(failure)
        else:
            spent += self._clock.seconds() - began
            self._clock.callLater(0, self._step, steps, spent)

    def _finish(self) -> list[Deferred[Response]]:
        """End the computation, and return the answers that clients still wait for."""
        answers = list(self._waiting.values())
        self._waiting.clear()
        self._is_computing = False
        return answers

    def _leave(self, request: Request) -> None:
        self._waiting.pop(request, None)

    def _forget(self) -> None:
        self._response = None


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
