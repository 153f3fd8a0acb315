"""Long work on a node's live state, in steps between which the event loop runs.

A node renews its leases and answers probes only between two calls of the event loop. Work that
grows with the configuration is therefore a generator, which yields wherever it may be interrupted.
The state can change at each yield. Work on immutable values alone, such as the comparison of two
configurations, can run in a thread instead.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Iterable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from flip.base.log import Logger
from flip.base.time_slicer import TimeSlicer
from flip.base.timers import Timers

PORTION = 25  # systems between two yields; a few milliseconds of CPU time
POINTS = 500  # data points that cost about as much
# While other work makes the turns long, steps get this part of that work's time, up to a limit in
# seconds. The limit is for a host that is short of CPU time, where every turn is long.
SHARE = 0.4
LONGEST_SLICE = 0.25
QUIET_TURN = 0.015  # seconds; the longest turn of the event loop that is a lull
MOST_TURNS = 4  # that work waits for a lull

type Steps[Result] = Generator[None, None, Result]

_log = Logger()


class Pace:
    """Counts the work in a loop over systems. A small configuration is never interrupted."""

    def __init__(self) -> None:
        self._done = 0.0  # in small systems

    def after(self, points: int = 0) -> Iterable[None]:
        """Count a system with this many data points; `yield from` the result to pause if due."""
        self._done += weight(points)
        if self._done < PORTION:
            return ()
        self._done = 0.0
        return (None,)


def weight(points: int) -> float:
    """Return how many small systems cost as much as one with this many data points."""
    return max(1.0, PORTION * points / POINTS)


def at_once[Result](steps: Steps[Result]) -> Result:
    """Take all steps without interruption, and return the result."""
    try:
        while True:
            next(steps)
    except StopIteration as end:
        result: Result = end.value
        return result


def timed[Result](clock: IReactorTime, steps: Steps[Result]) -> Steps[tuple[Result, float]]:
    """Return the result and the seconds that its steps took, without the pauses between them."""
    spent = 0.0
    while True:
        began = clock.seconds()
        try:
            next(steps)
        except StopIteration as end:
            return end.value, spent + clock.seconds() - began
        spent += clock.seconds() - began
        yield


class Computation[Result](Deferred[Result]):
    """The pending result of some steps; cancelling it ends them."""

    def __init__(self, steps: Steps[Result]) -> None:
        super().__init__()
        self._steps = steps

    def advance(self) -> None:
        """Take the next step, and fire after the last."""
        try:
            next(self._steps)
        except StopIteration as end:
            self.callback(end.value)
        except Exception:  # noqa: BLE001 - the caller gets it
            self.errback(Failure())


class Stepper:
    """Runs all stepwise work of a node within one time slice of each turn of the event loop.

    The computations in one queue run in their order, so that a burst of requests does not delay the
    first. The queues take turns, so that a scrape does not hold up an operator's command.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self.clock = clock
        self._slicer = TimeSlicer(clock, SHARE, LONGEST_SLICE)
        self._slicer.urgent = True  # or a busy node would not answer before its clients give up
        self._queues: dict[str, deque[Computation[Any]]] = {}  # the next one first

    def run[Result](self, steps: Steps[Result], queue: str) -> Computation[Result]:
        """Begin a computation. A short one has usually finished when this returns."""
        computation = Computation(steps)
        is_working = bool(self._queues)
        self._queues.setdefault(queue, deque()).append(computation)
        if not is_working:
            Deferred.fromCoroutine(self._work())
        return computation

    async def _work(self) -> None:
        while self._queues:
            await self._slicer.checkpoint()
            self._advance(next(iter(self._queues)))

    def _advance(self, name: str) -> None:
        """Take one step in a queue, and move that behind the others."""
        queue = self._queues[name]
        if not queue[0].called:  # otherwise it was cancelled
            queue[0].advance()
        if queue[0].called:
            queue.popleft()
        del self._queues[name]
        if queue:
            self._queues[name] = queue


class Lull:
    """Finds a turn of the event loop with little other work, for work that cannot be divided.

    Otherwise one turn can have that work, the results of its previous round and a peer's reply.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._turns = 0  # that the work has waited
        self._asked = 0.0  # when, in the last of them

    def has_come(self) -> bool:
        """Return whether to work now; if not, ask again in the next turn."""
        now = self._clock.seconds()
        is_quiet = self._turns > 0 and now - self._asked < QUIET_TURN
        if is_quiet or self._turns == MOST_TURNS:
            self._turns = 0
            return True
        self._turns += 1
        self._asked = now
        return False


class Backlog:
    """Makes small calls in their order: the first `PORTION` of a turn at once, the rest in steps.

    It is for the log line and the event that each system gets when all of them change at once.
    """

    def __init__(self, stepper: Stepper) -> None:
        self._stepper = stepper
        self._timers = Timers(stepper.clock)
        self._waiting: deque[Callable[[], object]] = deque()
        self._made = 0  # calls in this turn, without steps

    def add(self, call: Callable[[], object]) -> None:
        """Make a call now, or after the waiting ones."""
        if not self._waiting and self._made < PORTION:
            self._made += 1
            self._timers.ensure(0, self._next_turn)
            call()
            return
        self._waiting.append(call)
        if len(self._waiting) == 1:
            self._stepper.run(self._steps(), queue="backlog")

    def flush(self) -> None:
        """Make all waiting calls now."""
        at_once(self._steps())

    def _next_turn(self) -> None:
        self._made = 0

    def _steps(self) -> Steps[None]:
        while self._waiting:
            with _log.failuresHandled("unexpected error while reporting a change"):
                self._waiting.popleft()()
            yield
