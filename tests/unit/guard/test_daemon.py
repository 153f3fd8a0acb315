"""The daemon's side of the guard, on a fake clock and with fake guard processes."""

from __future__ import annotations

from collections.abc import Callable

from hamcrest import assert_that, empty, equal_to, has_length, less_than
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.errors import HookFailed
from flip.guard.interface import (
    PATIENCE,
    RESOLUTION,
    Deadline,
    ForcedRelease,
    ReleaseStage,
)
from flip.guard.messages import (
    Arm,
    Begin,
    Disarm,
    Ended,
    GuardPong,
    HostStopping,
    Kill,
    Report,
    Run,
    Started,
    WatchExpiry,
)
from flip.guard.remote import ABSENCE, CHECK_INTERVAL, STANDBY_AFTER, RemoteGuard, longest_hook
from flip.guard.takeover import OrphanedHook
from flip.process.programs.call import HookCall, HookResult
from tests.support import phrases
from tests.support.configuration import config, system
from tests.unit.guard.fakes import FakeLink
from tests.unit.guard.harness import A, B, FakeLock, call


class RemoteGuardTestCase(SynchronousTestCase):
    """A guard in a separate process.

    :ivar local_hooks: the hooks that the daemon runs itself, in the order of their start.
    """

    def setUp(self) -> None:
        self.clock = Clock()
        self.links: list[FakeLink] = []
        self.refuses: OSError | None = None
        self.lock = FakeLock()
        self.local_hooks: list[tuple[HookCall, Deferred[HookResult]]] = []
        self.guard = RemoteGuard(self.clock, self.connect, self, self.lock, longest=1.0)
        self.steps: list[ForcedRelease] = []
        self.problems: list[str | None] = []
        self.guard.on_let_go(self.steps.append)
        self.guard.on_trouble(self.problems.append)
        self.addCleanup(lambda: assert_that(self.clock.getDelayedCalls(), empty()))
        self.addCleanup(self.guard.stop)

    def connect(self, received: Callable[[Report], None], lost: Callable[[], None]) -> FakeLink:
        if self.refuses is not None:
            raise self.refuses
        self.links.append(FakeLink(received, lost))
        return self.links[-1]

    def run(self, result: object = None) -> object:
        """Run the test case, or act as the daemon's hook runner if given a hook call."""
        if not isinstance(result, HookCall):
            return super().run(result)
        self.local_hooks.append((result, Deferred()))
        return self.local_hooks[-1][1]

    def start(self) -> FakeLink:
        """Start a guard and make it ready."""
        self.guard.start()
        assert_that(self.links[-1].take_orders()[0], equal_to(Begin(1.0)))
        return self.links[-1]

    def deadline(self, at: float, datum: str = "a") -> Deadline:
        return Deadline(at, call("down", datum))

    def wait(self, seconds: float) -> None:
        """Advance time in small steps, as a reactor does."""
        self.clock.pump([0.01] * round(seconds / 0.01))


class RemoteGuardTests(RemoteGuardTestCase):
    """Orders and reports, and their fate when a guard dies."""

    def test_guard_is_ready_after_its_first_pong(self) -> None:
        self.guard.start()
        assert_that(self.guard.condition, equal_to((7, False, 0, 0, None)))
        self.links[0].take_orders()
        assert_that(self.guard.condition, equal_to((7, True, 0, 0, None)))
        assert_that(self.problems, empty())

    def test_expiry_window_is_sent_before_the_daemon_can_stall(self) -> None:
        link = self.start()
        flushed = []
        link.flush = lambda: flushed.extend(link.orders)
        self.guard.watch_expiry(1.0, 5.0)
        assert_that(flushed, equal_to([WatchExpiry(1.0, 5.0)]))

    def test_kill_spares_the_hooks_of_other_data_points(self) -> None:
        self.refuses = OSError("no memory")
        self.guard.start()
        killed = self.guard.run(call("alive"))
        spared = self.guard.run(call("alive", "b"))
        self.guard.kill(A)
        self.failureResultOf(killed, HookFailed)
        self.assertNoResult(spared)

    def test_last_response_of_a_killed_guard_does_not_call_off_the_release(self) -> None:
        link = self.start()
        self.lock.free = False
        self.guard.arm({A: self.deadline(1.0)})
        self.wait(2)
        assert_that(link.killed, equal_to(True))
        link.pong()
        self.lock.free = True
        self.wait(0.2)
        assert_that(self.local_hooks, has_length(1))

    def test_hook_result_fires_its_deferred(self) -> None:
        link = self.start()
        good, bad = self.guard.run(call("down")), self.guard.run(call("down", "b"))
        one, two = link.take_orders()
        assert isinstance(one, Run)
        assert isinstance(two, Run)
        assert_that((one.call, two.call), equal_to((call("down"), call("down", "b"))))
        link.report(Ended(one.number, None, 0.5))
        link.report(Ended(two.number, "down: exit status 1", 0.5))
        assert_that(self.successResultOf(good).duration, equal_to(0.5))
        failure = self.failureResultOf(bad, HookFailed)
        self.assertIn("exit status 1", str(failure.value))

    def test_renewal_omits_the_known_down_hook(self) -> None:
        link = self.start()
        self.guard.arm({A: self.deadline(5.0), B: self.deadline(6.0, "b")})
        self.guard.arm({A: self.deadline(7.0)})
        assert_that(
            link.take_orders(),
            equal_to(
                [
                    Arm(((A, 5.0), (B, 6.0)), (call("down"), call("down", "b"))),
                    Arm(((A, 7.0),), ()),
                ]
            ),
        )
        assert_that(self.guard.condition.armed, equal_to(2))
        self.guard.disarm([A])
        self.guard.arm({A: self.deadline(8.0)})
        assert_that(link.take_orders(), equal_to([Disarm((A,)), Arm(((A, 8.0),), (call("down"),))]))

    def test_changed_down_hook_is_sent_again(self) -> None:
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        other = call("down", timeout=2.0)
        self.guard.arm({A: Deadline(5.0, other)})
        assert_that(link.take_orders()[1], equal_to(Arm(((A, 5.0),), (other,))))

    def test_replacement_is_told_that_the_host_is_stopping(self) -> None:
        link = self.start()
        self.guard.host_stopping()
        link.die()
        assert_that(self.links[1].orders, equal_to([Begin(1.0), HostStopping()]))

    def test_kill_is_forwarded(self) -> None:
        link = self.start()
        self.guard.kill(A)
        assert_that(link.take_orders(), equal_to([Kill(A)]))

    def test_forced_release_is_reported_and_disarms_the_data_point(self) -> None:
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        link.take_orders()
        steps = [
            ForcedRelease(A, ReleaseStage.BEGAN, "late"),
            ForcedRelease(A, ReleaseStage.ENDED, "", 0.1),
        ]
        for step in steps:
            link.report(step)
        assert_that(self.steps, equal_to(steps))
        assert_that(self.guard.condition.armed, equal_to(0))

    def test_arming_after_a_forced_release_disarms_first(self) -> None:
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        link.report(ForcedRelease(A, ReleaseStage.ENDED, "", 0.1))
        link.take_orders()
        self.guard.arm({A: self.deadline(9.0), B: self.deadline(9.0, "b")})
        disarm, arm = link.take_orders()
        assert_that(disarm, equal_to(Disarm((A,))))
        assert isinstance(arm, Arm)
        assert_that([point for point, _ in arm.deadlines], equal_to([A, B]))

    def test_dead_guard_is_replaced_and_armed_before_other_orders(self) -> None:
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        link.take_orders()
        link.die()
        pending = self.guard.run(call("alive"))
        self.clock.advance(0)
        assert_that(self.links, has_length(2))
        begin, arm, run = self.links[1].take_orders()
        assert_that(begin, equal_to(Begin(1.0)))
        assert_that(arm, equal_to(Arm(((A, 5.0),), (call("down"),))))
        assert isinstance(run, Run)
        self.links[1].report(Ended(run.number, None, 0.1))
        assert_that(self.successResultOf(pending).duration, equal_to(0.1))
        assert_that(self.guard.condition, equal_to((7, True, 1, 1, None)))
        assert_that(self.problems, equal_to(["exited unexpectedly; restarting it", None]))

    def test_new_guard_repeats_interrupted_hooks(self) -> None:
        """An orphaned `alive` is killed, whereas an orphaned `down` continues."""
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        alive, down = self.guard.run(call("alive")), self.guard.run(call("down", "b"))
        _, one, two = link.take_orders()
        assert isinstance(one, Run)
        assert isinstance(two, Run)
        link.report(Started(one.number, 1001))
        link.report(Started(two.number, 1002))
        link.die()
        assert_that(link.groups, equal_to([1001]))
        _, _, *again = self.links[1].take_orders()
        assert_that(again, equal_to([one, two]))
        for order in (one, two):
            self.links[1].report(Ended(order.number, None, 0.1))
        for done in (alive, down):
            self.successResultOf(done)

    def test_killed_alive_fails_when_the_guard_dies(self) -> None:
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        alive = self.guard.run(call("alive"))
        self.guard.kill(A)
        link.die()
        self.failureResultOf(alive, HookFailed)

    def test_hooks_wait_for_a_guard_unless_killed(self) -> None:
        self.refuses = OSError(11, "Resource temporarily unavailable")
        self.guard.start()
        alive, down = self.guard.run(call("alive")), self.guard.run(call("down", "b"))
        self.guard.kill(A)
        self.failureResultOf(alive, HookFailed)
        self.assertNoResult(down)
        assert_that(self.guard.condition.ready, equal_to(False))
        self.refuses = None
        self.clock.advance(0.05)
        assert_that(self.links[0].take_orders()[1:], has_length(1))
        self.assertIn(phrases.CANNOT_START, self.problems[0] or "")
        assert_that(self.problems[-1], equal_to(None))

    def test_failed_spawn_is_retried_with_backoff(self) -> None:
        self.refuses = OSError(12, "Cannot allocate memory")
        self.guard.start()
        self.clock.pump([0.01] * 3000)
        assert_that(len(self.problems), equal_to(12))  # 0, 0.05, 0.15 ... 6.35, 11.35 ... 26.35 s

    def test_crashing_guard_is_restarted_with_backoff(self) -> None:
        self.guard.start()
        for _ in range(1000):
            if self.links and not self.links[-1].killed:
                self.links[-1].killed = True
                self.links[-1].die()
            self.clock.advance(0.01)
        assert_that(len(self.links), equal_to(8))

    def test_orders_are_confirmed_with_one_ping_at_a_time(self) -> None:
        link = self.start()
        for at in (5.0, 6.0, 7.0):
            self.guard.arm({A: self.deadline(at)})
        assert_that(link.pings, has_length(1))
        link.report(GuardPong(link.pings.pop()))
        assert_that(link.pings, has_length(1))
        link.pong()
        self.clock.advance(60)
        assert_that(link.killed, equal_to(False))

    def test_reports_of_a_replaced_guard_are_ignored(self) -> None:
        link = self.start()
        link.die()
        number = self.links[1].pings[0]
        link.report(GuardPong(number))
        link.report(ForcedRelease(A, ReleaseStage.ENDED, ""))
        link.die()
        assert_that(self.guard.condition.ready, equal_to(False))
        assert_that((self.steps, len(self.links)), equal_to(([], 2)))

    def test_stop_closes_the_link_and_starts_no_new_guard(self) -> None:
        link = self.start()
        self.guard.arm({A: self.deadline(5.0)})
        self.successResultOf(self.guard.stop())
        link.die()
        self.clock.advance(60)
        assert_that((link.closed, len(self.links)), equal_to((True, 1)))
        assert_that(self.problems, empty())


class SlowGuardTests(RemoteGuardTestCase):
    """A guard that runs but does not answer, perhaps for lack of CPU time."""

    def setUp(self) -> None:
        super().setUp()
        self.link = self.start()
        self.guard.arm({A: self.deadline(1000.0)})

    def test_slow_guard_is_kept(self) -> None:
        self.wait(STANDBY_AFTER - 0.1)
        self.link.pong()
        self.wait(60)
        assert_that((self.link.killed, len(self.links)), equal_to((False, 1)))
        assert_that(self.problems, empty())

    def test_silent_guard_is_replaced_by_a_standby_that_answers_first(self) -> None:
        pending = self.guard.run(call("alive"))
        self.wait(STANDBY_AFTER + 0.1)
        assert_that((self.link.killed, len(self.links)), equal_to((False, 2)))
        later = self.deadline(2000.0)
        self.guard.arm({A: later})
        begin, *arms = self.links[1].take_orders()
        assert_that(begin, equal_to(Begin(1.0)))
        assert_that(arms, equal_to([Arm(((A, 1000.0),), (call("down"),)), Arm(((A, 2000.0),), ())]))
        assert_that(self.link.killed, equal_to(True))
        self.link.die()
        (run,) = self.links[1].take_orders()
        assert isinstance(run, Run)
        self.links[1].report(Ended(run.number, None, 0.1))
        self.successResultOf(pending)
        assert_that(self.guard.condition.ready, equal_to(True))
        assert_that((self.problems[-1], len(self.links)), equal_to((None, 2)))

    def test_promoted_standby_ends_the_absence_without_any_further_order(self) -> None:
        absences: list[bool] = []
        self.guard.on_absence(absences.append)
        self.guard.disarm([A])
        self.wait(ABSENCE + 1)
        standby = self.links[1]
        standby.take_orders()
        self.link.die()
        standby.take_orders()
        assert_that((absences, self.guard.condition[-1]), equal_to(([True, False], None)))

    def test_standby_is_killed_if_the_guard_answers_first(self) -> None:
        self.wait(STANDBY_AFTER + 0.1)
        self.link.pong()
        assert_that([link.killed for link in self.links], equal_to([False, True]))
        assert_that(self.problems[-1], equal_to(None))
        self.links[1].die()
        self.wait(STANDBY_AFTER)
        assert_that((len(self.links), self.local_hooks), equal_to((2, [])))

    def test_few_standbys_are_started_if_none_becomes_ready(self) -> None:
        for _ in range(10):
            self.wait(STANDBY_AFTER)
            if len(self.links) > 1 and not self.links[-1].killed:
                self.links[-1].killed = True
                self.links[-1].die()
        assert_that(len(self.links), less_than(12))
        assert_that(self.link.killed, equal_to(False))


class DeadlineTests(RemoteGuardTestCase):
    """The daemon releases a resource itself if no guard handles its deadline."""

    def hold(self, at: float = 2.0) -> FakeLink:
        link = self.start()
        self.guard.arm({A: self.deadline(at), B: self.deadline(1000.0, "b")})
        link.take_orders()
        return link

    def ran(self) -> list[str]:
        return [f"{one.event} {one.datum}" for one, _ in self.local_hooks]

    def test_unresponsive_guard_is_killed_and_the_daemon_releases(self) -> None:
        link = self.hold()
        self.wait(1.95)
        down = self.guard.run(call("down"))  # as the reconciler does
        self.wait(0.05 + RESOLUTION - 0.02)
        assert_that((link.killed, self.ran()), equal_to((True, ["down a"])))
        link.die()
        _, arm, run = self.links[1].orders
        assert isinstance(arm, Arm)
        assert isinstance(run, Run)
        self.local_hooks[0][1].callback(HookResult(0.1))
        assert_that(self.successResultOf(down).duration, equal_to(0.1))
        assert_that(
            [step.stage for step in self.steps], equal_to([ReleaseStage.BEGAN, ReleaseStage.ENDED])
        )
        assert_that(self.links[1].take_orders()[-1], equal_to(Disarm((A,))))
        assert_that((self.lock.held, self.guard.condition.armed), equal_to((False, 1)))

    def test_responsive_guard_handles_the_deadline_itself(self) -> None:
        link = self.hold()
        for _ in range(50):
            self.wait(0.1)
            self.guard.arm({B: self.deadline(1000.0, "b")})
            link.take_orders()
        assert_that((link.killed, self.local_hooks), equal_to((False, [])))

    def test_daemon_releases_without_killing_a_starting_guard(self) -> None:
        self.hold().die()
        self.wait(2.0 + CHECK_INTERVAL + 0.05)
        assert_that((self.ran(), len(self.links)), equal_to((["down a"], 2)))
        self.local_hooks[0][1].callback(HookResult(0.1))
        self.successResultOf(self.guard.run(call("down")))
        self.wait(30)
        assert_that((self.links[1].killed, self.ran()), equal_to((False, ["down a"])))
        self.guard.arm({A: self.deadline(100.0)})
        self.assertNoResult(self.guard.run(call("down")))

    def test_daemon_runs_down_and_later_reports_the_guard_absent(self) -> None:
        absences: list[bool] = []
        self.guard.on_absence(absences.append)
        self.hold(at=1000.0).die()
        down = self.guard.run(call("down"))
        assert_that(self.local_hooks, empty())
        self.wait(PATIENCE + 2 * CHECK_INTERVAL)
        assert_that(self.ran(), equal_to(["down a"]))
        self.local_hooks[0][1].callback(HookResult(0.1))
        self.successResultOf(down)
        self.wait(ABSENCE - 1)
        assert_that(absences, empty())
        self.wait(2)
        assert_that((absences, self.ran()), equal_to(([True], ["down a"])))
        self.links[-1].take_orders()
        assert_that(absences, equal_to([True, False]))

    def test_cleanup_by_the_daemon_does_not_answer_a_later_down(self) -> None:
        self.guard.start()
        cleanup = self.guard.run(call("down"))
        self.wait(PATIENCE + 2 * CHECK_INTERVAL)
        self.local_hooks[0][1].callback(HookResult(0.1))
        self.successResultOf(cleanup)
        link = self.links[0]
        link.take_orders()
        self.assertNoResult(self.guard.run(call("down")))
        (order,) = link.take_orders()
        assert_that(order.call, equal_to(call("down")))

    def test_daemon_waits_for_the_lock_and_for_orphaned_hooks(self) -> None:
        self.lock.free = False
        self.lock.left = {A: OrphanedHook(1000.0, 17)}
        self.lock.remaining = {17}
        self.hold()
        self.guard.arm({A: self.deadline(2.0)})
        self.wait(2.5)
        assert_that(self.local_hooks, empty())
        self.lock.free = True
        self.wait(0.1)
        assert_that(self.local_hooks, empty())
        self.lock.remaining.clear()
        self.wait(0.05)
        assert_that(self.ran(), equal_to(["down a"]))

    def test_abandoned_wait_for_the_lock_does_not_shorten_the_next_one(self) -> None:
        self.lock.free = False
        self.hold(at=1000.0).die()
        self.guard.run(call("down"))
        self.wait(0.5)  # the daemon waits for the lock, until the new guard responds
        self.links[1].take_orders()
        self.wait(10)
        self.links[1].die()
        self.wait(1.5)
        assert_that(self.lock.evictions, equal_to(0))
        self.wait(1)
        assert_that(self.lock.evictions, equal_to(1))

    def test_pending_alive_fails_at_the_deadline(self) -> None:
        link = self.hold()
        alive = self.guard.run(call("alive"))
        self.wait(2.5)
        assert_that(link.killed, equal_to(True))
        self.failureResultOf(alive, HookFailed)

    def test_failed_release_is_retried_until_a_guard_is_ready(self) -> None:
        link = self.hold()
        self.guard.arm({A: self.deadline(2.0)})
        self.wait(2.1)
        link.die()
        for count in (1, 2):
            assert_that(self.ran(), equal_to(["down a"] * count))
            self.local_hooks[-1][1].errback(HookFailed("down: exit status 1"))
            self.wait(0.45)
            assert_that(self.ran(), equal_to(["down a"] * count))
            self.wait(0.6)
        self.local_hooks[-1][1].errback(HookFailed("down: exit status 1"))
        self.links[1].take_orders()
        self.wait(60)
        assert_that((len(self.local_hooks), self.lock.held), equal_to((3, False)))


class LongestHookTests(SynchronousTestCase):
    """Only servers with exclusive systems need a guard."""

    def test_longest_timeout_covers_only_own_exclusive_systems(self) -> None:
        ordinary = system("ip")
        one = system("lock", exclusive=True, hook_timeout=1.0)
        two = system("leader", exclusive=True, hook_timeout=2.0)
        assert_that(longest_hook(config(ordinary)), equal_to(None))
        assert_that(longest_hook(config(ordinary, one, two)), equal_to(2.0))
        elsewhere = config(ordinary, one, servers={"me": ["ip"], "flip1": ["ip", "lock"]})
        assert_that(longest_hook(elsewhere), equal_to(None))
