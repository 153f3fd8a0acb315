"""Interrupts stepwise work on virtual time, in which it would otherwise never use up its slice."""

from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import SynchronousTestCase

from flip.base import steps

TURN = 0.0001  # seconds


class TurnClock(Clock):
    """A clock on which work takes time, and which runs one turn of the event loop at a time."""

    def turn(self):
        for call in list(self.calls):
            if call.active():
                self.calls.remove(call)
                call.called = 1
                call.func(*call.args)


class _OneStep:
    """A `TimeSlicer` whose slices have room for one step."""

    def __init__(self, clock, share, longest):
        self._clock = clock

    async def checkpoint(self):
        await deferLater(self._clock, TURN)


def one_step_per_turn(case: SynchronousTestCase) -> None:
    """Make each `Stepper` that is created from now on take one step in each `TURN`."""
    case.patch(steps, "TimeSlicer", _OneStep)
