"""The guard's state for each data point and running hook, and the hooks' time limits.

`GuardCore` owns this state. `flip.guard.interface` describes forced releases.
"""

from __future__ import annotations

from typing import Protocol

from flip.guard.messages import Run
from flip.process.programs.call import HookCall
from flip.process.programs.escalation import GRACE, Escalation, Signal
from flip.process.programs.groups import GroupCall

PART = 4  # the grace period is at most the timeout divided by this
LEAST = 0.01  # seconds that a group member's hook gets after the group's time is up
LONGEST = 10.0  # the most seconds to which a hook's timeout is extended
_MOST_DOUBLINGS = 16  # of a timeout; this only keeps the power from overflowing
PASSED = "the lease deadline passed"
KILLING = "{}: {} has not stopped, and its lease is about to end; killing its units"
SLACK = 0.1  # seconds after the timeout by which a live guard has sent SIGKILL


class HookStarter(Protocol):
    """Starts hooks, and reports each exit to `GuardCore.ended`."""

    def start(self, number: int, call: HookCall, limit: float) -> int:
        """Start a hook and return its PID.

        :param limit: the time, on the node's clock, at which the hook is ended even if the guard
            has died.
        :raises OSError: the process cannot be started.
        :raises ValueError: the arguments or the environment are invalid.
        """

    def signal(self, number: int, signal: Signal, /) -> None:
        """Signal a hook's session."""


def extended(timeout: float, late: int) -> float:
    """Return a hook's timeout, doubled for each consecutive timeout, up to `LONGEST`.

    On a busy host, a hook that normally takes milliseconds may need seconds, and would never
    complete under a fixed limit. A hook that hangs is still killed.

    :param late: the number of consecutive runs that timed out; the daemon's fallback counts all
        failures. A timeout of 2 s becomes 4, 8 and then 10 s.
    """
    # Not `backoff`: a daemon may import this module after an upgrade, and the earlier
    # `flip.base.durations` that it has loaded lacks that function.
    return max(timeout, min(timeout * 2.0 ** min(late, _MOST_DOUBLINGS), LONGEST))


def grace(timeout: float) -> float:
    """Return the seconds between SIGTERM and SIGKILL, which are part of the timeout."""
    return min(GRACE, timeout / PART)


class RunningCall:
    """A hook call in progress, which runs one program per resource of its data point.

    `step`, `escalation` and `limit` describe the present program. They exist only once `proceed`
    has returned one.

    :ivar call: the whole call.
    :ivar group_call: chooses each next program, and collects the results.
    :ivar orders: the orders that await the result; empty for a forced release.
    :ivar step: the running program, as a call for one of those resources.
    :ivar escalation: sends SIGTERM and then SIGKILL to that program. Its `verdict` is None until
        the first signal, and then says why the program was ended.
    :ivar limit: the time by which that program will have been killed.
    :ivar late: whether any program of the call timed out.
    :ivar disarmed: whether its data point was disarmed meanwhile, so that any deadline is newer.
    :ivar replaced: whether it is a `down` that was ended in favour of one that kills the units.
    """

    __slots__ = (
        "began",
        "call",
        "disarmed",
        "escalation",
        "group_call",
        "late",
        "limit",
        "number",
        "orders",
        "replaced",
        "step",
    )  # fmt: skip

    def __init__(self, number: int, call: HookCall, began: float, orders: list[Run]) -> None:
        self.number = number
        self.call = call
        self.began = began
        self.orders = orders
        self.group_call = GroupCall(call, LEAST)
        self.late = False
        self.disarmed = False
        self.replaced = False

    def proceed(self, now: float) -> HookCall | None:
        """Advance to the next program and return it, or None if the call is complete."""
        step = self.group_call.next(now)
        if step is not None:
            self.step = step
            self.escalation = Escalation(now, step.timeout, grace(step.timeout))
            self.limit = now + step.timeout + SLACK
        return step

    def escalate(self, now: float) -> Signal | None:
        """Escalate after a timeout; return the signal to send, or None after SIGKILL."""
        if self.escalation.verdict is None:  # a kill for a different reason is no timeout
            self.late = True
        return self.escalation.escalate(now)

    def kill(self, now: float, why: str) -> Signal | None:
        """Abort the whole call; return SIGKILL, or None if it has already been sent."""
        self.group_call.abandon()
        return self.escalation.kill(now, f"killed because {why}")


class GuardedPoint:
    """The guard's state for one data point, discarded when idle.

    At most one of three fields is not None, and that gives the phase:

    phase     field               next phase
    unarmed   none                armed, when the daemon sends a deadline
    armed     `at`                forcing, at the deadline or the daemon's exit; unarmed, on `down`
    forcing   `release_cause`     forced, when `down` succeeds; unarmed if the daemon has exited
    forced    `release_duration`  unarmed, if the daemon exits

    A `Disarm` from the daemon leads from any phase to unarmed. `alive` starts only while the data
    point is armed. `running` and `orders` are independent of the phase.

    :ivar at: the deadline, or None if the data point is not armed.
    :ivar down: the hook that a forced release runs.
    :ivar release_cause: the cause of the forced release in progress, if any.
    :ivar release_duration: the duration of a completed forced release, until the daemon
        acknowledges it.
    :ivar failures: the number of consecutive failures of the forced release.
    :ivar running: the hook call in progress, if any.
    :ivar orders: the queued orders. A `down` joins a running `down` instead of queueing.
    :ivar stop_time: the seconds that its units have to stop; None if they are never killed.
    :ivar kill_at: when they are killed, unless that time has come already.
    :ivar is_overdue: whether it has, so that each `down` kills them.
    """

    __slots__ = (
        "at",
        "down",
        "failures",
        "is_overdue",
        "kill_at",
        "orders",
        "release_cause",
        "release_duration",
        "running",
        "stop_time",
    )  # fmt: skip

    def __init__(self) -> None:
        self.at: float | None = None
        self.down: HookCall | None = None
        self.release_cause: str | None = None
        self.release_duration: float | None = None
        self.failures = 0
        self.running: RunningCall | None = None
        self.orders: list[Run] = []
        self.stop_time: float | None = None
        self.kill_at: float | None = None
        self.is_overdue = False

    def plan_kill(self, start: float, stop_time: float | None) -> None:
        """Have the units killed `stop_time` seconds after `start`, or never."""
        self.stop_time = stop_time
        self.kill_at = None if stop_time is None else start + stop_time
        self.is_overdue = False

    def cancel_kill(self) -> None:
        """Let the units take any time to stop."""
        self.plan_kill(0.0, None)

    @property
    def guarded(self) -> bool:
        """True if the data point is armed or being released."""
        return self.at is not None or self.release_cause is not None

    @property
    def was_forced(self) -> bool:
        """True from the start of a forced release until the daemon disarms the data point."""
        return self.release_cause is not None or self.release_duration is not None

    def disarm(self) -> None:
        """Remove the deadline, and call off or acknowledge a forced release."""
        self.at = None
        self.release_cause = None
        self.release_duration = None
        self.failures = 0
        self.cancel_kill()
        if self.running is not None:
            self.running.disarmed = True

    def begin_forced_release(self, cause: str) -> None:
        """Move from armed to forcing."""
        self.at = None
        self.release_cause = cause
        self.failures = 0

    @property
    def idle(self) -> bool:
        """True if this state can be discarded."""
        return (
            not (self.guarded or self.orders)
            and self.release_duration is None
            and self.running is None
        )

    def runs(self, event: str) -> bool:
        """Return whether a hook for this event is running."""
        return self.running is not None and self.running.call.event == event

    def take_orders(self, event: str) -> list[Run]:
        """Remove and return the queued orders for an event."""
        taken = [order for order in self.orders if order.call.event == event]
        self.orders = [order for order in self.orders if order.call.event != event]
        return taken

    def refusal(self, now: float) -> str | None:
        """Return the reason why `alive` must not start, or None if it may."""
        if self.was_forced:
            return "the lease watchdog has started a forced release"
        if self.at is None:
            return "no lease deadline is set"
        return PASSED if self.at <= now else None
