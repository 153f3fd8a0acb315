"""The daemon in its guard's place: it lets go itself of what no guard would in time.

A guard may be dead, or still starting, or get no processor, when a deadline passes. The
daemon that notices runs, so it can run `down`. It takes its turn like any guard
(`LockWaiter`): not before the last one has died, nor while something is left of its hooks.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.python.failure import Failure

from flip.guard.interface import ForcedRelease, Point, ReleaseStage
from flip.guard.running import SLACK, extended, grace
from flip.guard.takeover import POLL, LockWaiter, TakeoverLock
from flip.programs.call import HookCall, HookResult, pause
from flip.programs.runner import Runner

NOBODY = "no guard was there in time"
BATCH = 8  # hooks that are started before anything else gets its turn


class FallbackGuard:
    """Runs `down` where no guard does.

    :param longest: seconds that a hook may take, over all exclusive systems.
    :param tell: hears of each step, as of a guard's.
    """

    def __init__(
        self,
        clock: IReactorTime,
        runner: Runner,
        turn: TakeoverLock,
        longest: float,
        tell: Callable[[ForcedRelease], None],
    ) -> None:
        self._clock = clock
        self._runner = runner
        self._tell = tell
        self._watch = LockWaiter(turn)
        self.switch(longest)
        self._waiting: dict[Point, HookCall] = {}
        self._running: set[Point] = set()
        self._failures: dict[Point, tuple[int, float]] = {}  # in a row, and when to try again
        self._timer: IDelayedCall | None = None

    def switch(self, longest: float) -> None:
        """Hooks may take so long from now on."""
        self._watch.longest = longest

    def let_go(self, downs: Mapping[Point, HookCall]) -> None:
        """Let go of these now; what is under way, or has failed just now, is left as it is."""
        now = self._clock.seconds()
        for point, down in downs.items():
            _, again = self._failures.get(point, (0, now))
            if point not in self._running and again <= now:
                self._waiting[point] = down
        if self._waiting and self._timer is None:
            self._act()

    def relieve(self) -> None:
        """A guard is there: start nothing more."""
        self._waiting.clear()
        self._failures.clear()
        self._rest()

    def _act(self) -> None:
        self._timer = None
        now = self._clock.seconds()
        if self._waiting and self._watch.take(now, lambda text: None):
            free = [point for point in self._waiting if self._watch.haunted(point, now) is None]
            for point in free[:BATCH]:
                self._start(point, self._waiting.pop(point))
        if self._waiting:
            self._timer = self._clock.callLater(POLL, self._act)
        else:
            self._rest()

    def _rest(self) -> None:
        if not self._waiting:
            if self._timer is not None:
                self._timer.cancel()
                self._timer = None
            if not self._running:
                self._watch.give_up()

    def _start(self, point: Point, down: HookCall) -> None:
        now = self._clock.seconds()
        failures, _ = self._failures.get(point, (0, now))
        timeout = extended(down.timeout, failures)
        self._running.add(point)
        self._watch.extend(point, now + timeout + SLACK)
        # The runner terminates a hook at its time limit and kills it later, a guard before.
        call = down._replace(timeout=timeout - grace(timeout))
        done = self._runner.run(call)
        self._tell(ForcedRelease(point, ReleaseStage.BEGAN, NOBODY))
        done.addCallbacks(self._ended, self._failed, (point,), {}, (point,), {})

    def _ended(self, result: HookResult, point: Point) -> None:
        self._failures.pop(point, None)
        self._over(point, ForcedRelease(point, ReleaseStage.ENDED, "", result.duration))

    def _failed(self, failure: Failure, point: Point) -> None:
        failures = self._failures.get(point, (0, 0.0))[0] + 1
        self._failures[point] = failures, self._clock.seconds() + pause(failures)
        self._over(point, ForcedRelease(point, ReleaseStage.FAILED, failure.getErrorMessage()))

    def _over(self, point: Point, step: ForcedRelease) -> None:
        self._running.discard(point)
        self._watch.over(point)
        self._tell(step)  # before a guard has its turn, which may have the same order
        self._rest()
