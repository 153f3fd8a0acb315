"""What a request gets, and how to make it without losing much time to who asks often."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, Generic, NamedTuple, TypeVar

from twisted.internet.defer import Deferred, maybeDeferred
from twisted.internet.interfaces import IReactorTime
from twisted.web.http import Request

SHARE = 10  # of its time a node spends no more than one part on one answer
BRIEF = 0.05  # seconds that an answer is good for at least

Made = TypeVar("Made")


class Response(NamedTuple):
    """An answer over HTTP."""

    body: bytes
    code: HTTPStatus = HTTPStatus.OK
    type: bytes = b"application/json"


def in_json(value: Any, code: HTTPStatus = HTTPStatus.OK) -> Response:
    """A value that JSON can say."""
    return Response(json.dumps(value, allow_nan=False).encode() + b"\n", code)


def refusal(code: HTTPStatus, why: str) -> Response:
    """Says why there is nothing else to read."""
    return in_json({"error": why}, code)


class TimedCache(Generic[Made]):
    """Gives the same again while it is new.

    :param make: makes it; how long that takes says how long it is good for.
    """

    def __init__(self, clock: IReactorTime, make: Callable[[], Made]) -> None:
        self._clock = clock
        self._make = make
        self._made: Made | None = None

    def __call__(self) -> Made:
        made = self._made
        if made is None:
            began = self._clock.seconds()
            self._made = made = self._make()
            took = self._clock.seconds() - began
            self._clock.callLater(max(BRIEF, SHARE * took), self._forget)
        return made

    def _forget(self) -> None:
        self._made = None


class AnswerQueue:
    """Makes one answer after the other, where each request wants another one.

    The pause after each is `SHARE` times as long as it took; who leaves meanwhile loses the turn.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._waiting: deque[tuple[Deferred[Response], Callable[[], Response]]] = deque()
        self._resting = False

    def answer(self, request: Request, make: Callable[[], Response]) -> Deferred[Response]:
        """Make an answer when its turn has come."""
        turn = (Deferred[Response](), make)
        self._waiting.append(turn)
        request.notifyFinish().addErrback(lambda _: self._leave(turn))
        self._go_on()
        return turn[0]

    def _leave(self, turn: tuple[Deferred[Response], Callable[[], Response]]) -> None:
        if turn in self._waiting:
            self._waiting.remove(turn)

    def _go_on(self) -> None:
        if self._resting or not self._waiting:
            return
        answer, make = self._waiting.popleft()
        began = self._clock.seconds()
        made = maybeDeferred(make)
        self._resting = True
        self._clock.callLater(SHARE * (self._clock.seconds() - began), self._rested)
        made.chainDeferred(answer)

    def _rested(self) -> None:
        self._resting = False
        self._go_on()
