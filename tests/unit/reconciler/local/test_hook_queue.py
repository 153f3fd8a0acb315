"""Tests for `flip.reconciler.local.hook_queue`."""

from __future__ import annotations

from hamcrest import assert_that, empty, equal_to
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.base.steps import MOST_TURNS, QUIET_TURN
from flip.reconciler.local.hook_queue import TIME_SLICE, HookPriority, HookQueue, PassScheduler
from tests.support.steps import TurnClock


class HookQueueTests(SynchronousTestCase):
    """Concurrency and order of hooks.

    :ivar idle: the data points that need no hook when they are dequeued.
    :ivar slowness: the seconds that starting a hook takes.
    """

    def setUp(self) -> None:
        self.clock = Clock()
        self.begun: list[str] = []
        self.running: dict[str, Deferred[None]] = {}
        self.idle: set[str] = set()
        self.slowness = 0.0

    def queue(self, limit: int, patience: float | None = None) -> HookQueue:
        """Return a queue whose hooks the test ends."""
        self.scheduler = PassScheduler(self.clock, self.run_pass)
        self.hook_queue = HookQueue(
            self.clock, self.scheduler, concurrency=lambda: limit, stuck_after=lambda: patience
        )
        return self.hook_queue

    def run_pass(self) -> None:
        for datum in self.hook_queue.ready():
            self.begun.append(datum)
            self.clock.rightNow += self.slowness
            if datum not in self.idle:
                self.hook_queue.begun(self.run_hook(datum))

    def run_hook(self, datum: str) -> Deferred[None]:
        assert datum not in self.running
        self.running[datum] = Deferred()
        return self.running[datum]

    def end(self, datum: str) -> None:
        """End a hook and run the next pass."""
        self.running.pop(datum).callback(None)
        self.clock.advance(0)

    def end_all(self) -> None:
        while self.running:
            self.end(next(iter(self.running)))

    def test_hook_beyond_the_limit_waits_for_a_free_slot(self) -> None:
        hook_queue = self.queue(2)
        for datum in "abc":
            hook_queue.add(datum, HookPriority.ALIVE)
        self.run_pass()
        assert_that([self.begun, hook_queue.outstanding], equal_to([["a", "b"], 3]))
        self.end("b")
        assert_that(self.begun, equal_to(["a", "b", "c"]))
        self.end("a")
        self.end("c")
        assert_that(hook_queue.outstanding, equal_to(0))

    def test_lapsed_hooks_bypass_the_limit_but_occupy_slots(self) -> None:
        hook_queue = self.queue(1)
        hook_queue.add("serves", HookPriority.ALIVE)
        hook_queue.add("waits", HookPriority.DOWN)
        self.run_pass()
        for datum in ("waits", "late"):
            hook_queue.add(datum, HookPriority.LAPSED)
        hook_queue.add("last", HookPriority.ALIVE)
        self.run_pass()
        assert_that(self.begun, equal_to(["serves", "waits", "late"]))
        for datum in ("waits", "late", "serves"):
            self.end(datum)
        assert_that(self.begun, equal_to(["serves", "waits", "late", "last"]))

    def test_hooks_run_by_priority_then_in_order_of_arrival(self) -> None:
        hook_queue = self.queue(1)
        for datum, urgency in (
            ("tidy", HookPriority.CLEANING),
            ("down 1", HookPriority.DOWN),
            ("alive 1", HookPriority.ALIVE),
            ("down 2", HookPriority.DOWN),
            ("alive 2", HookPriority.ALIVE),
        ):
            hook_queue.add(datum, urgency)
        self.run_pass()
        self.end_all()
        assert_that(self.begun, equal_to(["alive 1", "alive 2", "down 1", "down 2", "tidy"]))

    def test_requeued_hook_runs_once_at_its_highest_priority(self) -> None:
        hook_queue = self.queue(1)
        hook_queue.add("tidy", HookPriority.CLEANING)
        hook_queue.add("late", HookPriority.CLEANING)
        hook_queue.add("late", HookPriority.ALIVE)
        hook_queue.add("late", HookPriority.DOWN)
        self.run_pass()
        self.end_all()
        assert_that(self.begun, equal_to(["late", "tidy"]))

    def test_unneeded_hook_takes_no_slot(self) -> None:
        hook_queue = self.queue(1)
        self.idle.add("a")
        hook_queue.add("a", HookPriority.ALIVE)
        hook_queue.add("b", HookPriority.DOWN)
        self.run_pass()
        assert_that([self.begun, hook_queue.outstanding], equal_to([["a", "b"], 1]))

    def test_synchronous_hooks_do_not_exhaust_the_stack(self) -> None:
        self.patch(self, "run_hook", lambda datum: succeed(None))
        hook_queue = self.queue(4)
        for number in range(10_000):
            hook_queue.add(str(number), HookPriority.ALIVE)
        self.run_pass()
        assert_that([len(self.begun), hook_queue.outstanding], equal_to([10_000, 0]))

    def test_slow_starts_yield_to_the_reactor(self) -> None:
        self.slowness = TIME_SLICE / 2
        hook_queue = self.queue(9)
        for number in range(7):
            hook_queue.add(str(number), HookPriority.ALIVE)
        self.run_pass()
        assert_that(len(self.begun), equal_to(3))
        self.clock.advance(0)
        assert_that(len(self.begun), equal_to(7))

    def test_stuck_hook_frees_its_slot_once(self) -> None:
        hook_queue = self.queue(1, patience=25)
        for datum in "abc":
            hook_queue.add(datum, HookPriority.ALIVE)
        self.run_pass()
        self.clock.advance(24)
        assert_that(self.begun, equal_to(["a"]))
        self.clock.advance(1)
        assert_that(self.begun, equal_to(["a", "b"]))
        self.end("a")
        assert_that([self.begun, hook_queue.outstanding], equal_to([["a", "b"], 2]))
        self.end("b")
        assert_that(self.begun, equal_to(["a", "b", "c"]))
        hook_queue.clear()
        assert_that(self.clock.getDelayedCalls(), empty())
        self.end("c")
        assert_that(hook_queue.outstanding, equal_to(0))

    def test_clear_drops_queued_hooks(self) -> None:
        hook_queue = self.queue(1)
        hook_queue.add("a", HookPriority.ALIVE)
        hook_queue.add("b", HookPriority.ALIVE)
        self.run_pass()
        hook_queue.clear()
        self.end("a")
        assert_that([self.begun, hook_queue.outstanding], equal_to([["a"], 0]))

    @given(
        limit=st.integers(1, 4),
        steps=st.lists(
            st.tuples(st.sampled_from("abcdef"), st.sampled_from(HookPriority), st.booleans())
        ),
    )
    def test_limit_always_holds_and_every_hook_runs(
        self, limit: int, steps: list[tuple[str, HookPriority, bool]]
    ) -> None:
        """Lapsed hooks are exempt from the limit and run at once."""
        self.setUp()
        added: set[str] = set()
        lapsed: set[str] = set()
        hook_queue = self.queue(limit)
        for datum, urgency, end in steps:
            if datum not in self.running:
                added.add(datum)
                hook_queue.add(datum, urgency)
                (lapsed.add if urgency is HookPriority.LAPSED else lapsed.discard)(datum)
            self.run_pass()
            added.difference_update(self.begun)
            self.begun.clear()
            assert not lapsed & added
            assert len(self.running.keys() - lapsed) <= limit
            if end and self.running:
                self.end(next(iter(self.running)))
                added.difference_update(self.begun)
                self.begun.clear()
            assert_that(hook_queue.outstanding, equal_to(len(self.running) + len(added)))
        self.end_all()
        assert_that(added - set(self.begun), empty())


class PauseTests(SynchronousTestCase):
    """A scheduler with one second between passes, just after a pass."""

    def setUp(self):
        self.clock, self.calls = Clock(), []
        self.scheduler = PassScheduler(
            self.clock,
            lambda: self.calls.append("pass"),
            lambda: 1.0,
            lambda: self.calls.append("hooks"),
        )
        self.scheduler.ask()
        self.clock.advance(0)

    def test_queued_hooks_do_not_wait(self):
        self.scheduler.hurry()
        self.scheduler.hurry()
        self.clock.advance(0.9)
        assert_that(self.calls, equal_to(["pass", "hooks"]))
        self.clock.advance(0.1)
        assert_that(self.calls, equal_to(["pass", "hooks", "pass"]))

    def test_stop_cancels_all_timers(self):
        self.scheduler.hurry()
        self.scheduler.stop()
        assert_that(self.clock.getDelayedCalls(), empty())


class LullTests(SynchronousTestCase):
    """A scheduler of long passes, on an event loop that has other work."""

    def setUp(self):
        self.clock = TurnClock()
        self.is_long = True
        self.passes = []
        self.turns = 0
        self.scheduler = PassScheduler(
            self.clock, lambda: self.passes.append(self.turns), is_long=lambda: self.is_long
        )

    def turn(self, count=1, other_work=0.0):
        for _ in range(count):
            self.turns += 1
            self.clock.rightNow += other_work
            self.clock.turn()

    def test_short_pass_does_not_wait(self):
        self.is_long = False
        self.scheduler.ask()
        self.turn(2, other_work=2 * QUIET_TURN)
        assert_that(self.passes, equal_to([1]))

    def test_long_pass_runs_in_the_first_quiet_turn(self):
        for request in (self.scheduler.ask, self.scheduler.proceed):
            request()
            self.turn(2, other_work=2 * QUIET_TURN)
            self.turn(8)
        assert_that(self.passes, equal_to([3, 13]))

    def test_busy_event_loop_and_further_requests_cannot_hold_a_pass_back(self):
        self.scheduler.proceed()
        for _ in range(2 * (MOST_TURNS + 1)):
            self.scheduler.ask()
            self.turn(other_work=2 * QUIET_TURN)
        assert_that(self.passes, equal_to([MOST_TURNS + 1, 2 * (MOST_TURNS + 1)]))
        assert_that(self.scheduler.requests, equal_to(2))

    def test_stop_cancels_a_waiting_pass(self):
        self.scheduler.ask()
        self.turn()
        self.scheduler.stop()
        self.turn(MOST_TURNS)
        assert_that(self.passes, empty())
