"""Tests for `GuardCore`, on a fake clock and with hooks that the test ends."""

from __future__ import annotations

import errno
import math
import sys

from hamcrest import assert_that, close_to, empty, equal_to, has_length
from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.core import BATCH
from flip.guard.interface import ForcedRelease, ReleaseStage
from flip.guard.messages import (
    Disarm,
    Ended,
    GuardPing,
    GuardPong,
    HostStopping,
    Kill,
    Run,
    Started,
    decode_order,
    encode,
)
from flip.guard.running import LONGEST, PASSED, SLACK, extended
from flip.guard.takeover import EVICTION, OrphanedHook
from flip.process.programs.call import UNITS_PROGRAM, Hook
from tests.support import phrases
from tests.support.samples import examples
from tests.unit.guard.harness import TIMEOUT, A, B, GuardHarness, call


class GuardCoreTestCase(SynchronousTestCase):
    """A guard with nothing armed."""

    def setUp(self) -> None:
        self.guard = GuardHarness()


class SignalTests(GuardCoreTestCase):
    """Conditions under which the guard obeys a signal to exit."""

    def test_failing_down_prevents_exit_until_the_host_shuts_down(self) -> None:
        core = self.guard.core
        self.guard.arm(A)
        core.lost()
        core.act()
        self.guard.end(failure="exit status 1")
        assert_that(core.dispensable, equal_to(False))
        core.receive(decode_order(encode(HostStopping())))
        assert_that(core.dispensable, equal_to(True))


class OrderTests(GuardCoreTestCase):
    """Hooks that the daemon orders."""

    def test_down_runs_unarmed_and_reports_its_pid_and_result(self) -> None:
        number = self.guard.order("down")
        assert_that(self.guard.take_started(), equal_to(["down a"]))
        self.guard.clock.advance(0.25)
        self.guard.end()
        assert_that(
            self.guard.reports, equal_to([Started(number, 1001), Ended(number, None, 0.25)])
        )

    def test_death_while_starting_the_units_hook_does_not_block_the_next_guard(self):
        """The hook has no time limit, and the next guard does not know its PID."""
        hook = Hook("units", (UNITS_PROGRAM,), ("db.service",))
        self.guard.hooks.start = lambda *_: sys.exit()
        self.guard.core.receive(Run(1, call("down", timeout=86400)._replace(hook=hook)))
        self.assertRaises(SystemExit, self.guard.core.act)
        assert_that(self.guard.lock.noted[A].until, equal_to(self.guard.clock.seconds() + SLACK))

    def test_down_that_the_daemon_has_run_itself_keeps_the_next_deadline(self) -> None:
        self.guard.order("down")
        self.guard.core.receive(Disarm((A,)))
        self.guard.arm(A)
        self.guard.order("alive")
        self.guard.end()
        assert_that(self.guard.take_started(), equal_to(["down a", "alive a"]))

    def test_failure_names_the_hook_reason_and_last_output(self) -> None:
        number = self.guard.order("down")
        self.guard.end(failure="exit status 1", last_line="no such device")
        reason = "down: exit status 1 (last output: no such device)"
        assert_that(self.guard.ended(number), equal_to([reason]))

    def test_spawn_error_is_reported_as_a_failure(self) -> None:
        self.guard.hooks.refuses = OSError(errno.EMFILE, "too many")
        number = self.guard.order("down")
        (reason,) = self.guard.ended(number)
        self.assertIn("too many open files", reason or "")

    def test_alive_runs_before_its_deadline(self) -> None:
        self.guard.arm(A)
        number = self.guard.order("alive")
        self.guard.end()
        assert_that(self.guard.take_started(), equal_to(["alive a"]))
        assert_that(self.guard.ended(number), equal_to([None]))

    def test_alive_is_refused_without_a_deadline(self) -> None:
        """Nothing would release the resource in time."""
        number = self.guard.order("alive")
        assert_that(self.guard.ended(number), equal_to([f"alive: {phrases.NO_DEADLINE}"]))
        assert_that(self.guard.take_started(), empty())

    def test_queued_alive_is_refused_after_its_deadline(self) -> None:
        self.guard.lock.free = False
        self.guard.arm(A, after=0.005)
        number = self.guard.order("alive")
        self.guard.lock.free = True
        self.guard.wait(0.02)
        assert_that(self.guard.ended(number), equal_to([f"alive: {PASSED}"]))
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_down_kills_a_running_alive_and_follows_it(self) -> None:
        self.guard.arm(A)
        alive = self.guard.order("alive")
        down = self.guard.order("down")
        assert_that(self.guard.hooks.signals, equal_to(["KILL a"]))
        assert_that(self.guard.take_started(), equal_to(["alive a"]))
        self.guard.end(failure="killed by SIGKILL")
        assert_that(self.guard.take_started(), equal_to(["down a"]))
        assert_that(
            self.guard.ended(alive), equal_to(["alive: killed because the down hook was requested"])
        )
        self.guard.end()
        assert_that(self.guard.ended(down), equal_to([None]))

    def test_repeated_alive_orders_each_get_a_result(self) -> None:
        self.guard.arm(A)
        self.guard.order("down")
        self.guard.arm(A)
        numbers = [self.guard.order("alive"), self.guard.order("alive")]
        self.guard.end()
        self.guard.arm(A)
        numbers += [self.guard.order("alive"), self.guard.order("alive")]
        self.guard.end()
        self.guard.end()
        ended = [self.guard.ended(number) for number in numbers]
        assert_that(ended, equal_to([*[[f"alive: {phrases.NO_DEADLINE}"]] * 2, [None], [None]]))

    def test_kill_signals_only_a_running_alive_and_only_once(self) -> None:
        self.guard.arm(A)
        self.guard.order("alive")
        self.guard.core.receive(Kill(A))
        self.guard.core.receive(Kill(A))
        self.guard.core.receive(Kill(B))
        assert_that(self.guard.hooks.signals, equal_to(["KILL a"]))
        self.guard.end(failure="killed by SIGKILL")
        self.guard.order("down")
        self.guard.core.receive(Kill(A))
        assert_that(self.guard.hooks.signals, equal_to(["KILL a"]))

    def test_kill_cancels_a_queued_alive(self) -> None:
        self.guard.lock.free = False
        self.guard.arm(A)
        number = self.guard.order("alive")
        self.guard.core.receive(Kill(A))
        assert_that(self.guard.ended(number), equal_to(["alive: cancelled"]))
        self.guard.lock.free = True
        self.guard.wait(1)
        assert_that(self.guard.take_started(), empty())

    def test_disarm_completes_a_queued_down_without_running_it(self) -> None:
        self.guard.lock.free = False
        number = self.guard.order("down")
        self.guard.core.receive(Disarm((A,)))
        assert_that(self.guard.ended(number), equal_to([None]))
        self.guard.lock.free = True
        self.guard.wait(1)
        assert_that(self.guard.take_started(), empty())

    def test_ping_is_answered_at_once(self) -> None:
        self.guard.core.receive(GuardPing(7))
        assert_that(self.guard.reports, equal_to([GuardPong(7)]))


class TimeoutTests(GuardCoreTestCase):
    """Hooks that do not end."""

    def test_timeout_sends_term_then_kill_then_warns_once(self) -> None:
        """TERM comes at three quarters of a short timeout, and KILL at its end."""
        number = self.guard.order("down")
        self.guard.wait(0.74)
        assert_that(self.guard.hooks.signals, empty())
        self.guard.wait(0.02)
        assert_that(self.guard.hooks.signals, equal_to(["TERM a"]))
        self.guard.wait(0.23)
        assert_that(self.guard.hooks.signals, equal_to(["TERM a"]))
        self.guard.wait(0.02)
        assert_that(self.guard.hooks.signals, equal_to(["TERM a", "KILL a"]))
        self.guard.wait(60)
        assert_that(self.guard.hooks.signals, equal_to(["TERM a", "KILL a"]))
        (note,) = self.guard.notes()
        self.assertIn("after SIGKILL", note)
        self.guard.end(failure="killed by SIGKILL")
        (reason,) = self.guard.ended(number)
        self.assertIn(f" 1 s: {phrases.ESCALATED}", reason or "")

    def test_grace_period_is_at_most_one_second(self) -> None:
        self.guard.core.receive(Run(1, call("down", timeout=10.0)))
        self.guard.core.act()
        self.guard.wait(8.99)
        assert_that(self.guard.hooks.signals, empty())
        self.guard.wait(0.02)
        assert_that(self.guard.hooks.signals, equal_to(["TERM a"]))

    def test_exit_status_zero_after_term_is_a_failure(self) -> None:
        """The hook may have left work undone."""
        number = self.guard.order("down")
        self.guard.wait(0.8)
        self.guard.end()
        (reason,) = self.guard.ended(number)
        self.assertIn("terminated", reason or "")

    def test_hook_gets_a_hard_limit_just_after_its_timeout(self) -> None:
        self.guard.order("down")
        assert_that(self.guard.hooks.limits[0] - self.guard.clock.seconds(), close_to(1.1, 0.001))


class DeadlineTests(GuardCoreTestCase):
    """Armed resources are released in time."""

    def test_down_starts_exactly_at_the_deadline_and_is_reported(self) -> None:
        self.guard.hold(A, after=2.0)
        self.guard.wait(1.999)
        assert_that(self.guard.take_started(), empty())
        self.guard.wait(0.001)
        assert_that(self.guard.take_started(), equal_to(["down a"]))
        self.guard.clock.advance(0.5)
        self.guard.end()
        assert_that(
            self.guard.reports[-2:],
            equal_to(
                [
                    ForcedRelease(A, ReleaseStage.BEGAN, PASSED),
                    ForcedRelease(A, ReleaseStage.ENDED, "", 0.5),
                ]
            ),
        )
        assert_that(self.guard.core.armed, equal_to(False))

    def test_loop_is_due_only_at_the_deadline(self) -> None:
        assert_that(self.guard.core.due(), equal_to(None))
        self.guard.arm(A, after=2.0)
        assert_that(self.guard.core.due(), equal_to(102.0))
        self.guard.core.receive(Disarm((A,)))
        self.guard.wait(5)
        assert_that(self.guard.core.due(), equal_to(None))

    def test_new_deadline_replaces_the_old_one_in_both_directions(self) -> None:
        self.guard.hold(A, after=2.0)
        self.guard.arm(A, after=4.0)
        self.guard.wait(3.9)
        assert_that(self.guard.take_started(), empty())
        self.guard.arm(A, after=0.05)
        self.guard.wait(0.06)
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_past_deadline_releases_at_once(self) -> None:
        self.guard.arm(A, after=-5.0)
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_many_releases_start_in_batches_without_a_limit(self) -> None:
        """Orders are read between the batches."""
        points = [("ip", f"p{n}") for n in range(3 * BATCH)]
        self.guard.hold(*points, after=1.0)
        self.guard.clock.advance(1.0)
        self.guard.core.act()
        assert_that(self.guard.take_started(), has_length(BATCH))
        assert_that(self.guard.core.due(), equal_to(self.guard.clock.seconds()))
        self.guard.core.act()
        self.guard.core.act()
        assert_that(self.guard.take_started(), has_length(2 * BATCH))

    def test_deadline_kills_a_running_alive_and_runs_down(self) -> None:
        self.guard.arm(A, after=0.5)
        number = self.guard.order("alive")
        self.guard.wait(0.5)
        assert_that(self.guard.hooks.signals, equal_to(["KILL a"]))
        self.guard.end(failure="killed by SIGKILL")
        (reason,) = self.guard.ended(number)
        self.assertIn(PASSED, reason or "")
        assert_that(self.guard.take_started(), equal_to(["alive a", "down a"]))

    def test_successful_ordered_down_satisfies_the_deadline(self) -> None:
        self.guard.hold(A, after=0.5)
        self.guard.order("down")
        self.guard.wait(0.6)
        self.guard.end()
        self.guard.wait(5)
        assert_that(self.guard.take_started(), equal_to(["down a"]))
        assert_that(self.guard.forced_releases(), empty())
        assert_that(self.guard.core.armed, equal_to(False))

    def test_failed_ordered_down_is_followed_by_a_forced_release(self) -> None:
        self.guard.hold(A, after=0.5)
        self.guard.order("down")
        self.guard.wait(0.6)
        self.guard.end(failure="exit status 1")
        assert_that(self.guard.take_started(), equal_to(["down a", "down a"]))
        assert_that(self.guard.forced_releases(), equal_to([("a", ReleaseStage.BEGAN)]))

    def test_ordered_down_shares_a_running_forced_release(self) -> None:
        self.guard.hold(A, after=0.5)
        self.guard.wait(0.5)
        number = self.guard.order("down")
        self.guard.end()
        assert_that(self.guard.take_started(), equal_to(["down a"]))
        assert_that(self.guard.ended(number), equal_to([None]))

    def test_down_ordered_after_a_forced_release_succeeds_without_a_hook(self) -> None:
        self.guard.hold(A, after=0.5)
        self.guard.wait(0.5)
        self.guard.end()
        self.guard.take_started()
        number = self.guard.order("down")
        assert_that((self.guard.ended(number), self.guard.take_started()), equal_to(([None], [])))

    def test_released_data_point_cannot_be_armed_until_disarmed(self) -> None:
        """Renewals in transit were sent before the daemon knew of the release."""
        self.guard.hold(A, after=0.5)
        self.guard.wait(0.5)
        self.guard.arm(A)
        self.guard.end()
        self.guard.arm(A, after=1.0)
        self.guard.take_started()
        self.guard.wait(5)
        assert_that(self.guard.take_started(), empty())
        number = self.guard.order("alive")
        (reason,) = self.guard.ended(number)
        self.assertIn("forced release", reason or "")
        self.guard.core.receive(Disarm((A,)))
        self.guard.arm(A)
        number = self.guard.order("alive")
        self.guard.end()
        assert_that(self.guard.ended(number), equal_to([None]))

    def test_failed_forced_release_is_retried_with_backoff(self) -> None:
        self.guard.hold(A, after=0.5)
        times = []
        self.guard.wait(0.5)
        for pause in (0.5, 1.0, 2.0):
            assert_that(self.guard.take_started(), equal_to(["down a"]))
            times.append(self.guard.clock.seconds())
            self.guard.end(failure="exit status 1")
            self.guard.wait(pause - 0.01)
            assert_that(self.guard.take_started(), empty())
            self.guard.wait(0.01)
        self.guard.end()
        self.guard.wait(100)
        assert_that(self.guard.take_started(), equal_to(["down a"]))
        stages = [stage for _, stage in self.guard.forced_releases()]
        assert_that(
            stages, equal_to([ReleaseStage.BEGAN, *[ReleaseStage.FAILED] * 3, ReleaseStage.ENDED])
        )

    def test_ordered_down_skips_the_backoff(self) -> None:
        self.guard.hold(A, after=0.5)
        self.guard.wait(0.5)
        self.guard.end(failure="exit status 1")
        self.guard.take_started()
        self.guard.order("down")
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_disarm_stops_the_retries(self) -> None:
        self.guard.hold(A, after=0.5)
        self.guard.wait(0.5)
        self.guard.end(failure="exit status 1")
        self.guard.take_started()
        self.guard.core.receive(Disarm((A,)))
        self.guard.wait(100)
        assert_that(self.guard.take_started(), empty())


class LostTests(GuardCoreTestCase):
    """The daemon is gone."""

    def test_everything_is_released_before_the_guard_finishes(self) -> None:
        self.guard.hold(A, B)
        self.guard.lose_daemon()
        assert_that(sorted(self.guard.take_started()), equal_to(["down a", "down b"]))
        assert_that(self.guard.core.finished, equal_to(False))
        self.guard.end("a")
        self.guard.end("b")
        assert_that(self.guard.core.finished, equal_to(True))
        assert_that(self.guard.lock.held, equal_to(False))

    def test_guard_finishes_at_once_if_nothing_is_armed(self) -> None:
        self.guard.lose_daemon()
        assert_that(self.guard.core.finished, equal_to(True))

    def test_running_alive_is_killed_before_down(self) -> None:
        self.guard.arm(A)
        self.guard.order("alive")
        self.guard.lose_daemon()
        assert_that(
            (self.guard.hooks.signals, self.guard.take_started()),
            equal_to((["KILL a"], ["alive a"])),
        )
        self.guard.end(failure="killed by SIGKILL")
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_running_alive_is_killed_even_if_disarmed(self) -> None:
        """Nothing would ever release the resource that it starts."""
        self.guard.arm(A)
        self.guard.order("alive")
        self.guard.core.receive(Disarm((A,)))
        self.guard.lose_daemon()
        assert_that(self.guard.hooks.signals, equal_to(["KILL a"]))

    def test_queued_down_is_left_to_the_next_daemon(self) -> None:
        self.guard.lock.free = False
        self.guard.order("down", "b")
        self.guard.lose_daemon()
        self.guard.lock.free = True
        self.guard.wait(1)
        assert_that((self.guard.take_started(), self.guard.core.finished), equal_to(([], True)))

    def test_queued_alive_is_discarded(self) -> None:
        self.guard.lock.free = False
        self.guard.arm(A)
        self.guard.order("alive")
        self.guard.lose_daemon()
        self.guard.lock.free = True
        self.guard.wait(0.02)
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_running_down_is_supervised_to_its_end_even_if_unarmed(self) -> None:
        self.guard.order("down", "b")
        self.guard.lose_daemon()
        assert_that(self.guard.core.finished, equal_to(False))
        self.guard.wait(1.0)
        assert_that(self.guard.hooks.signals, equal_to(["TERM b", "KILL b"]))
        self.guard.end("b", failure="killed by SIGKILL")
        assert_that(self.guard.core.finished, equal_to(True))

    def test_failing_down_is_retried_until_a_newer_guard_takes_over(self) -> None:
        self.guard.hold(A)
        self.guard.lose_daemon()
        self.guard.end(failure="exit status 1")
        assert_that((self.guard.lock.held, self.guard.core.finished), equal_to((False, False)))
        self.guard.wait(0.5)
        assert_that((self.guard.lock.held, len(self.guard.take_started())), equal_to((True, 2)))
        self.guard.end(failure="exit status 1")
        self.guard.lock.free = False
        self.guard.wait(2)
        assert_that(self.guard.core.finished, equal_to(True))
        (_, note) = self.guard.notes()
        self.assertIn("taken over", note)


class StallTests(GuardCoreTestCase):
    """The guard was not scheduled for a while."""

    def test_deadline_does_not_expire_while_a_renewal_may_be_unread(self) -> None:
        self.guard.hold(A, after=1.0)
        read = self.guard.clock.seconds()
        self.guard.clock.advance(5.0)
        self.guard.core.act(read)
        self.guard.arm(A, after=1.0)
        assert_that((self.guard.take_started(), self.guard.forced_releases()), equal_to(([], [])))
        self.guard.clock.advance(5.0)
        self.guard.core.act()
        assert_that(self.guard.take_started(), equal_to(["down a"]))


class TimeoutExtensionTests(GuardCoreTestCase):
    """Hooks that time out, because they hang or get no CPU time."""

    def test_timeout_doubles_up_to_a_limit_and_resets_on_success(self) -> None:
        taken = []
        for _ in range(6):
            self.guard.order("down")
            began = self.guard.clock.seconds()
            self.guard.wait(60)
            taken.append(self.guard.hooks.limits[-1] - began - SLACK)
            self.guard.end(failure="killed by SIGTERM")
        assert_that([round(one, 3) for one in taken], equal_to([1, 2, 4, 8, LONGEST, LONGEST]))
        for limit in (LONGEST, TIMEOUT):
            self.guard.order("down")
            took = self.guard.hooks.limits[-1] - self.guard.clock.seconds() - SLACK
            assert_that(took, close_to(limit, 0.001))
            self.guard.end()

    def test_alive_timeouts_do_not_extend_the_down_timeout(self) -> None:
        """`down` must fit within the lease margin."""
        self.guard.arm(A, after=1000.0)
        for event in ("alive", "alive", "down"):
            self.guard.order(event)
            took = self.guard.hooks.limits[-1] - self.guard.clock.seconds() - SLACK
            if event == "alive":
                self.guard.wait(60)
            self.guard.end(failure="killed by SIGTERM")
        assert_that(took, close_to(TIMEOUT, 0.001))

    def test_long_timeout_is_not_extended(self) -> None:
        assert_that(extended(30.0, 5), equal_to(30.0))


class LockTests(GuardCoreTestCase):
    """A previous guard may still be releasing resources."""

    def test_hooks_wait_for_the_lock_with_one_note(self) -> None:
        self.guard.lock.free = False
        self.guard.order("down")
        self.guard.wait(0.5)
        assert_that(self.guard.take_started(), empty())
        assert_that(self.guard.notes(), has_length(1))
        self.guard.lock.free = True
        self.guard.wait(0.02)
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_lock_is_held_only_while_something_runs_or_is_armed(self) -> None:
        self.guard.order("down")
        assert_that(self.guard.lock.held, equal_to(True))
        self.guard.end()
        assert_that(self.guard.lock.held, equal_to(False))
        self.guard.arm(A)
        assert_that(self.guard.lock.held, equal_to(True))

    def test_guard_that_holds_the_lock_too_long_is_evicted(self) -> None:
        self.guard.lock.free = False
        self.guard.order("down")
        self.guard.wait(TIMEOUT + EVICTION - 0.05)
        assert_that(self.guard.lock.evictions, equal_to(0))
        self.guard.wait(0.1)
        assert_that(self.guard.lock.evictions, equal_to(1))

    def test_orphaned_hook_delays_only_its_own_data_point(self) -> None:
        self.guard.lock.left = {A: OrphanedHook(self.guard.clock.seconds() + 0.7, None)}
        self.guard.order("down", "a")
        self.guard.order("down", "b")
        assert_that(self.guard.take_started(), equal_to(["down b"]))
        self.guard.wait(0.69)
        assert_that(self.guard.take_started(), empty())
        self.guard.wait(0.02)
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_orphaned_hook_is_recorded_for_the_next_guard(self) -> None:
        """Taking the lock clears its record, and this guard may die before the hook exits."""
        orphan = OrphanedHook(self.guard.clock.seconds() + 0.7, 17)
        self.guard.lock.left = {A: orphan}
        self.guard.lock.remaining = {17}
        self.guard.order("down", "a")
        assert_that(self.guard.lock.noted, equal_to({A: orphan}))

    def test_wait_ends_when_the_orphaned_process_exits(self) -> None:
        self.guard.lock.left = {A: OrphanedHook(self.guard.clock.seconds() + 0.7, 17)}
        self.guard.lock.remaining = {17}
        self.guard.order("down", "a")
        self.guard.wait(0.3)
        assert_that(self.guard.take_started(), empty())
        self.guard.lock.remaining.clear()
        self.guard.wait(0.02)
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_wait_is_bounded_for_a_deadline_from_before_a_reboot(self) -> None:
        self.guard.lock.left = {A: OrphanedHook(1e9, 17)}
        self.guard.lock.remaining = {17}
        self.guard.order("down")
        self.guard.wait(LONGEST + EVICTION + 0.01)
        assert_that(self.guard.take_started(), equal_to(["down a"]))

    def test_running_hooks_are_recorded_with_pid_and_deadline(self) -> None:
        """This includes `alive`, which can also outlive the guard."""
        self.guard.arm(A)
        for event in ("alive", "down"):
            self.guard.order(event)
            until, pid = self.guard.lock.noted[A]
            assert_that(until, close_to(self.guard.clock.seconds() + 1.1, 0.001))
            assert_that(pid, equal_to(1000 + self.guard.hooks.running["a"][0]))
            self.guard.end()
            assert_that(self.guard.lock.noted[A], equal_to((0.0, None)))


class GuardRun:
    """Applies steps to a guard, and tracks what its hooks have done.

    :ivar live: the data points for which `alive` has started and no `down` has succeeded since.
    :ivar numbers: the numbers of all orders.
    """

    def __init__(self) -> None:
        self.guard = GuardHarness()
        self.live: set[str] = set()
        self.numbers: list[int] = []

    def step(self, step: tuple[object, ...]) -> None:
        guard = self.guard
        match step:
            case ("alive" | "down" as event, str(datum)):
                self.numbers.append(guard.order(event, datum))
            case ("arm", str(datum), float(after)):
                guard.arm(("ip", datum), after=after)
            case ("disarm", str(datum)) if datum not in self.live:
                guard.core.receive(Disarm((("ip", datum),)))
            case ("kill", str(datum)):
                guard.core.receive(Kill(("ip", datum)))
            case ("end", str(datum), bool(good)) if datum in guard.hooks.running:
                self._end(datum, good=good)
            case ("wait", float(seconds)):
                guard.wait(seconds)
        self._track_started()

    def end_all_hooks(self) -> None:
        """Let hooks succeed until no further one starts."""
        while self.guard.hooks.running:
            self._end(next(iter(self.guard.hooks.running)), good=True)
            self._track_started()

    def lose_daemon(self) -> None:
        """Lose the daemon, and let hooks succeed until the guard has finished."""
        self.guard.core.lost()
        for _ in range(100):
            self.guard.wait(0.6)
            self._track_started()
            for datum in list(self.guard.hooks.running):
                self._end(datum, good=True)
            self._track_started()
            if self.guard.core.finished:
                break

    def _end(self, datum: str, *, good: bool) -> None:
        hooks = self.guard.hooks
        _, call = hooks.running[datum]
        killed = any(signal.endswith(datum) for signal in hooks.signals)
        self.guard.end(datum, None if good else "exit status 1")
        hooks.signals = [signal for signal in hooks.signals if not signal.endswith(datum)]
        if call.event == "down" and good and not killed:
            self.live.discard(datum)

    def _track_started(self) -> None:
        for hook in self.guard.take_started():
            event, datum = hook.split()
            if event == "alive":
                self.live.add(datum)


class InvariantTests(SynchronousTestCase):
    """Arbitrary sequences of orders and hook results."""

    STEPS = st.lists(
        st.one_of(
            st.tuples(st.sampled_from(["alive", "down", "disarm", "kill"]), st.sampled_from("ab")),
            st.tuples(st.just("arm"), st.sampled_from("ab"), st.floats(-0.5, 3.0)),
            st.tuples(st.just("end"), st.sampled_from("ab"), st.booleans()),
            st.tuples(st.just("wait"), st.floats(0.0, 1.5)),
        ),
        max_size=30,
    )

    @examples(500)
    @given(steps=STEPS)
    def test_every_order_ends_once_and_nothing_stays_active(
        self, steps: list[tuple[object, ...]]
    ) -> None:
        """Hooks of a data point never overlap, and all are released once the daemon is lost."""
        run = GuardRun()
        guard = run.guard
        for step in steps:
            run.step(step)
        run.end_all_hooks()
        assert_that([n for n in run.numbers if len(guard.ended(n)) != 1], empty())
        run.lose_daemon()
        assert_that((guard.core.finished, run.live), equal_to((True, set())))
        due = guard.core.due()
        assert_that(due is None or due < math.inf, equal_to(True))
