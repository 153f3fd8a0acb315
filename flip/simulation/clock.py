"""Virtual time: the global event queue and each machine's clock."""

from __future__ import annotations

import heapq
import math
from collections.abc import Callable
from functools import partial

RESOLUTION = 1e-9  # seconds of rounding error tolerated between two clocks


class Agenda:
    """The simulation's event queue; simultaneous events run in insertion order.

    :ivar now: seconds since the simulation started.
    """

    __slots__ = ("_count", "_heap", "now")

    def __init__(self) -> None:
        self.now = 0.0
        self._count = 0
        # (time, sequence number, call); the number keeps simultaneous events in order.
        self._heap: list[tuple[float, int, Callable[[], object]]] = []

    def after(self, delay: float, call: Callable[[], object]) -> None:
        """Schedule `call` to run in `delay` seconds."""
        self.at(self.now + delay, call)

    def at(self, time: float, call: Callable[[], object]) -> None:
        """Schedule `call` to run at `time`, or as soon as possible if `time` has passed.

        :param call: returns False if it had nothing to do.
        """
        self._count += 1
        heapq.heappush(self._heap, (time, self._count, call))

    @property
    def clear(self) -> bool:
        """True if no further event is scheduled for the current instant."""
        return not self._heap or self._heap[0][0] > self.now

    def step(self, end: float) -> bool:
        """Run the next event; return False if there is none up to `end`."""
        heap = self._heap
        while heap and heap[0][0] <= end:
            time, _, call = heapq.heappop(heap)
            if time > self.now:
                self.now = time
            if call() is not False:
                return True
        return False


class Clock:
    """A machine's monotonic clock, shared by all its processes.

    The clock reads 0 when the simulation starts, and runs fast or slow according to `drift`.
    """

    __slots__ = ("_agenda", "_base_reading", "_base_time", "_count", "_drift", "_timers")

    def __init__(self, agenda: Agenda) -> None:
        self._agenda = agenda
        # By sequence number: the reading at which a timer is due, and its call.
        self._timers: dict[int, tuple[float, Callable[[], object]]] = {}
        self._count = 0
        self._drift = 0.0
        self._base_time = 0.0  # the simulation time at the last drift change
        self._base_reading = 0.0  # what this clock read then

    @property
    def drift(self) -> float:
        """Seconds gained per second: 0.05 is 5 % fast."""
        return self._drift

    @drift.setter
    def drift(self, drift: float) -> None:
        if drift <= -1:
            raise ValueError(f"a drift of {drift} would stop the clock or run it backwards")
        self._base_reading = self.seconds()
        self._base_time = self._agenda.now
        self._drift = drift
        for number in list(self._timers):
            self._plan(number)

    def seconds(self) -> float:
        """Return the clock's current reading."""
        if not self._drift:
            return self._base_reading + (self._agenda.now - self._base_time)
        return self._base_reading + (self._agenda.now - self._base_time) * (1 + self._drift)

    def when(self, seconds: float) -> float:
        """Return the simulation time at which the clock will read `seconds` at its current rate."""
        return self._base_time + (seconds - self._base_reading) / (1 + self._drift)

    def after(self, seconds: float, call: Callable[[], object]) -> None:
        """Schedule `call` to run after `seconds` on this clock, even if the drift changes.

        :param call: returns False if it had nothing to do.
        """
        self._count += 1
        self._timers[self._count] = self.seconds() + seconds, call
        self._plan(self._count)

    def _plan(self, number: int) -> None:
        self._agenda.at(self.when(self._timers[number][0]), partial(self._fire, number))

    def _fire(self, number: int) -> object:
        due, call = self._timers.get(number, (math.inf, None))  # absent if it has already run
        if call is None or self.seconds() < due - RESOLUTION:
            return False  # stale event: the drift changed after it was scheduled
        del self._timers[number]
        return call()
