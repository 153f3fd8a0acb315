"""The reconciler's interface to the guard (E10 in docs/internals/leases.md).

The guard (lease watchdog) is a process that runs the hooks of exclusive systems. An *armed data
point* is one for which the guard has a deadline. If that passes, or the daemon exits, the guard
runs `down` unasked, which is a *forced release*. `flip.guard.remote.RemoteGuard` implements the
interface.
"""

from __future__ import annotations

import enum
import math
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, NamedTuple, Protocol

from flip.base.points import Point

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from flip.guard.fencing import Fencing
    from flip.process.programs.call import HookCall, HookResult

PATIENCE = 0.2  # seconds that a guard may take to respond before it counts as unresponsive
RESTART = 0.1  # seconds that a new guard needs to become ready on a busy host
# The longest delay between a deadline and the start of `down`, not counting timer lag: the guard
# may stall or die at the last moment. An owner's safety margin is hook_timeout plus this value.
RESOLUTION = PATIENCE + RESTART


class Deadline(NamedTuple):
    """The time at which a data point must be released, and the hook that releases it.

    :ivar at: the time at which the guard starts `down`, in seconds on the node's clock.
    :ivar down: the `down` hook. A renewal with an unchanged hook is very cheap.
    :ivar end: in a fenced system, the end of the lease, before which the watchdog device resets
        the host unless `down` has succeeded.
    :ivar stop_time: the seconds after `at` at which units that have not stopped are killed (E18);
        None for never.
    """

    at: float
    down: HookCall
    end: float | None = None
    stop_time: float | None = None

    @property
    def kill_at(self) -> float:
        """The time at which the units are killed; infinite for never."""
        return math.inf if self.stop_time is None else self.at + self.stop_time


class CommonDeadline(Mapping[Point, Deadline]):
    """A deadline shared by many data points of a system, which a guard may handle in bulk.

    :param downs: the `down` hooks, by data point.
    """

    def __init__(
        self,
        system: str,
        downs: Mapping[str, HookCall],
        at: float,
        end: float | None = None,
        stop_time: float | None = None,
    ) -> None:
        self.system = system
        self.downs = downs
        self.at = at
        self.end = end
        self.stop_time = stop_time

    def __getitem__(self, point: Point) -> Deadline:
        system, datum = point
        if system != self.system:
            raise KeyError(point)
        return Deadline(self.at, self.downs[datum], self.end, self.stop_time)

    def __iter__(self) -> Iterator[Point]:
        return ((self.system, datum) for datum in self.downs)

    def __len__(self) -> int:
        return len(self.downs)


class ReleaseStage(enum.Enum):
    """The progress of a forced release."""

    BEGAN = "began"
    FAILED = "failed"
    ENDED = "ended"


class ForcedRelease(NamedTuple):
    """A report that the guard is running `down` on its own initiative.

    After FAILED the guard retries until it reports ENDED. The data point is then released and no
    longer armed.

    :ivar details: for BEGAN, the cause of the release; for FAILED, the hook's error.
    :ivar duration: for ENDED, the run time of the successful `down`, in seconds.
    """

    point: Point
    stage: ReleaseStage
    details: str
    duration: float = 0.0


class GuardHealth(NamedTuple):
    """The guard's state, as shown in the node's status.

    :ivar pid: None while no guard is running.
    :ivar ready: whether the guard has responded, so that `alive` hooks can start.
    :ivar armed: the number of data points with a deadline.
    :ivar restarts: the number of earlier guards that died or were replaced.
    :ivar trouble: the current problem, or None if the guard is healthy.
    """

    pid: int | None
    ready: bool
    armed: int
    restarts: int
    trouble: str | None


class Guard(Protocol):
    """Runs the hooks of exclusive systems, one at a time per data point.

    The guard runs `down` for an armed data point when its deadline passes, and for all armed data
    points when the daemon exits. It kills a running `alive` first.
    """

    def run(self, call: HookCall) -> Deferred[HookResult]:
        """Run a hook, like `flip.process.programs.runner.HookRunner.run`.

        `timeout` includes the grace period: SIGTERM is sent before it expires, SIGKILL when it
        does.

        An `alive` fails immediately unless the data point is armed with a future deadline and is
        not being released. If no guard is running, the call waits for the next one. A `down` kills
        a running `alive` of the same data point. If a forced release is running or has completed,
        the `down` shares its result.

        :returns: fires with the result, or fails with `HookFailed`.
        """

    def arm(self, deadlines: Mapping[Point, Deadline]) -> None:
        """Set the deadlines of some data points in one message, leaving the others unchanged.

        A deadline in the past expires immediately. A forced release that is running, or that the
        reconciler has not heard of yet, is not undone: its `ForcedRelease` is still delivered.
        """

    def disarm(self, points: Iterable[Point]) -> None:
        """Remove the deadlines of data points whose `down` succeeded or whose `alive` never ran.

        Call this after a `down` that the reconciler requested. A forced release (ENDED) disarms the
        data point itself.
        """

    def kill(self, point: Point) -> None:
        """Kill a running or queued `alive` and its session, which fails its `run`."""

    def on_let_go(self, observer: Callable[[ForcedRelease], None]) -> None:
        """Call `observer` at each stage of a forced release."""

    def on_trouble(self, observer: Callable[[str | None], None]) -> None:
        """Call `observer` with each problem of the guard, and with None when it recovers."""

    def on_absence(self, observer: Callable[[bool], None]) -> None:
        """Call `observer` with True after a long time without a guard, and False on recovery."""

    @property
    def condition(self) -> GuardHealth:
        """The guard's current state."""

    @property
    def fencing(self) -> Fencing | None:
        """The fenced systems and their watchdog device; None if this guard has no device."""

    def start(self) -> None:
        """Start a guard without waiting for it, and restart it whenever it dies."""

    def stop(self) -> Deferred[None]:
        """Disconnect from the guard, which releases whatever is still armed and then exits.

        :returns: fires when the connection is closed, not when the guard has exited.
        """
