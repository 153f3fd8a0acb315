"""What the guard knows of one data point, and of the call that runs for it: its time limits."""

from __future__ import annotations

from typing import Protocol

from flip.guard.messages import Run
from flip.programs.call import HookCall
from flip.programs.escalation import GRACE, Escalation, Signal
from flip.programs.groups import GroupCall

PART = 4  # of the timeout that is the grace, when that is shorter
LEAST = 0.01  # seconds that a hook of a group has, when the time of the group is up
LONGEST = 10.0  # seconds up to which a time limit is extended
PASSED = "its deadline has passed"
SLACK = 0.1  # seconds after its timeout in which KILL has surely come, if the guard lives


class HookStarter(Protocol):
    """Starts hooks; the end of each comes back as `GuardCore.ended`."""

    def start(self, number: int, call: HookCall, limit: float) -> int:
        """Start a hook and return its pid.

        :param limit: when it ends at the latest, should the guard die before; seconds
            of the node's clock.
        :raises OSError: it cannot be started.
        :raises ValueError: neither can it be with such arguments.
        """

    def signal(self, number: int, signal: Signal) -> None:
        """Signal its group."""


def extended(timeout: float, late: int) -> float:
    """The time limit of a hook whose last runs did not end within theirs.

    On a busy host a hook may need seconds for what is done in milliseconds otherwise, and one that
    is ended each time just before it is ready never gets there. What hangs is ended as well.

    :param late: how many runs in a row that were.
    """
    return max(timeout, min(timeout * 2.0 ** min(late, 16), LONGEST))


def grace(timeout: float) -> float:
    """The seconds between TERM and KILL, within the timeout."""
    return min(GRACE, timeout / PART)


class RunningCall:
    """One run of a call, and of the program in it whose turn it is.

    :ivar call: all of it.
    :ivar orders: who is told of its end; none for a `down` of the guard's own.
    :ivar step: the program that runs, as a call with one member.
    :ivar escalation: what was done to end that one.
    :ivar limit: when it has been killed, at the latest.
    :ivar late: whether a program did not end within its time.
    """

    __slots__ = (
        "began",
        "call",
        "escalation",
        "group_call",
        "late",
        "limit",
        "number",
        "orders",
        "step",
    )  # fmt: skip

    def __init__(self, number: int, call: HookCall, began: float, orders: list[Run]) -> None:
        self.number = number
        self.call = call
        self.began = began
        self.orders = orders
        self.group_call = GroupCall(call, LEAST)
        self.late = False

    def proceed(self, now: float) -> HookCall | None:
        """Whose turn it is now; None: the call is over."""
        step = self.group_call.next(now)
        if step is not None:
            self.step = step
            self.escalation = Escalation(now, step.timeout, grace(step.timeout))
            self.limit = now + step.timeout + SLACK
        return step

    def press(self, now: float) -> Signal | None:
        """It is due: what to send, None when there is nothing left to do."""
        self.late |= self.escalation.verdict is None  # else it was killed, for another reason
        return self.escalation.press(now)

    def kill(self, now: float, why: str) -> Signal | None:
        """End all of it at once: what to send, None when that was done before."""
        self.group_call.abandon()
        return self.escalation.kill(now, f"killed, for {why}")


class GuardedPoint:
    """One data point, while there is something to know.

    :ivar at: the deadline, None while it is not armed.
    :ivar leaving: why it is being let go of, None when it is not.
    :ivar gone: the duration of the guard's own `down` that ended well, until the
        daemon has taken note of it.
    :ivar failures: of the guard's own `down`, in a row.
    :ivar orders: those that wait; while a hook runs, none is for `down`, for it ends soon.
    """

    __slots__ = ("at", "down", "failures", "gone", "leaving", "orders", "running")

    def __init__(self) -> None:
        self.at: float | None = None
        self.down: HookCall | None = None
        self.leaving: str | None = None
        self.gone: float | None = None
        self.failures = 0
        self.running: RunningCall | None = None
        self.orders: list[Run] = []

    @property
    def guarded(self) -> bool:
        """Whether something may have to be let go of."""
        return self.at is not None or self.leaving is not None

    @property
    def idle(self) -> bool:
        """Whether there is nothing to remember."""
        return not (self.guarded or self.orders) and self.gone is None and self.running is None

    def runs(self, event: str) -> bool:
        """Whether a hook of this kind runs."""
        return self.running is not None and self.running.call.event == event

    def take_orders(self, event: str) -> list[Run]:
        """Take the orders of one kind off the list."""
        taken = [order for order in self.orders if order.call.event == event]
        self.orders = [order for order in self.orders if order.call.event != event]
        return taken

    def refusal(self, now: float) -> str | None:
        """Why an `alive` must not start, None when it may."""
        if self.leaving is not None or self.gone is not None:
            return "it was let go of in the meantime"
        if self.at is None:
            return "it is not armed"
        return PASSED if self.at <= now else None
