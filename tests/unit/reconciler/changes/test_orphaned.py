"""Tests for `flip.reconciler.changes.orphaned`."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import patch

from hamcrest import assert_that, contains_string, empty, equal_to, has_length
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.cluster.journal.store import Held
from flip.cluster.wire.claims import Phase
from flip.process.programs.call import Hook, HookCall, HookResult
from flip.reconciler.changes.orphaned import OrphanedResources
from flip.reconciler.local.hook_queue import SHARE, PassScheduler
from tests.unit.reconciler.fakes import Hooks, open_journal, phases


def held(datum: str) -> Held:
    return Held("old", datum, Phase.HELD, ("/old/down", "-v"), '{"interface": "eth7"}', (datum,))


class OrphanedResourcesTests(SynchronousTestCase):
    """Resources that no configured system can release."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.hooks = Hooks()
        self.passes = 0
        self.scheduler = PassScheduler(self.clock, self.run_pass)
        self.journal = open_journal(Path(self.mktemp()), self.clock)
        self.addCleanup(self.journal.close)
        self.orphaned = OrphanedResources(
            "me", self.clock, self.scheduler, self.journal, self.hooks
        )
        for datum in "ab":
            self.journal.hold(held(datum))
        self.orphaned.remember(self.journal.held())

    def run_pass(self) -> None:
        self.passes += 1

    def wait(self, seconds: float = 0) -> list[str]:
        self.clock.advance(seconds)
        return self.hooks.take_started()

    def end(self, datum: str, *, success: bool = True) -> None:
        (self.hooks.succeed if success else self.hooks.fail)(datum, "old")

    def test_orphans_are_claimed_and_untouched_until_the_node_acts(self) -> None:
        claims = {"old": {"a": Phase.UNSURE, "b": Phase.UNSURE}}
        assert_that([self.orphaned.claims(), self.wait(60)], equal_to([claims, []]))

    def test_orphans_are_released_in_sequence_with_the_recorded_hook(self) -> None:
        self.orphaned.act()
        self.orphaned.act()
        first = self.wait()
        assert_that(first, has_length(1))
        (call,) = self.hooks.calls
        assert_that(call.hook.argv, equal_to(("/old/down", "-v")))
        assert_that((call.event, call.config), equal_to(("down", '{"interface": "eth7"}')))
        self.end(call.datum)
        second = self.wait()
        assert_that(sorted(first + second), equal_to(["down a", "down b"]))
        self.end(self.hooks.calls[-1].datum)
        assert_that(self.wait(60), empty())
        assert_that([self.orphaned.claims(), phases(self.journal)], equal_to([{}, {}]))
        assert_that([self.passes, self.clock.getDelayedCalls()], equal_to([2, []]))

    def test_addresses_are_released_in_batches(self) -> None:
        """They need no process, and there may be thousands."""
        data = [f"10.0.0.{n}" for n in range(SHARE + 7)]
        self.orphaned.remember(
            Held("old", datum, Phase.HELD, ("address",), "{}", (datum,)) for datum in data
        )
        self.orphaned.act()
        for count in (SHARE, 7):
            assert_that(self.wait(), has_length(count))
            for call in self.hooks.calls[-count:]:
                self.end(call.datum)
        assert_that(self.orphaned.claims(), empty())

    def test_failed_release_stays_claimed_and_is_retried_with_backoff(self) -> None:
        """The failure is reported, and does not delay the other orphans."""
        self.orphaned.act()
        failing = self.hooks.calls[0].datum
        self.end(failing, success=False)
        (other,) = {"a", "b"} - {failing}
        self.wait()
        self.end(other)
        self.wait()
        assert_that(self.orphaned.claims(), equal_to({"old": {failing: Phase.UNSURE}}))
        assert_that(self.orphaned.errors["old", failing], contains_string("exit status 1"))
        for pause in (0.5, 1, 2, 4, 8, 16, 30, 30):
            assert_that(self.wait(pause - 0.01), empty())
            assert_that(self.wait(0.02), equal_to([f"down {failing}"]))
            self.end(failing, success=False)
            self.wait()
        self.orphaned.retry()
        self.end(failing)
        assert_that([self.orphaned.claims(), self.orphaned.errors], equal_to([{}, {}]))

    def test_retry_command_skips_the_backoff(self) -> None:
        self.orphaned.act()
        for _ in "ab":
            self.end(self.hooks.calls[-1].datum, success=False)
            self.wait()
        self.orphaned.retry()
        assert_that(self.wait(), has_length(1))

    def test_forced_release_drops_the_claim_even_while_down_runs(self) -> None:
        self.orphaned.act()
        running = self.hooks.calls[0].datum
        for datum in "ab":
            self.orphaned.drop(("old", datum))
        assert_that([self.orphaned.claims(), phases(self.journal)], equal_to([{}, {}]))
        self.end(running, success=False)
        assert_that([self.wait(60), self.orphaned.errors], equal_to([[f"down {running}"], {}]))

    def test_unexpected_runner_error_is_logged_and_does_not_block(self) -> None:
        self.orphaned.act()
        point, running = self.hooks.running.popitem()
        running.errback(ZeroDivisionError("what"))
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        assert_that(self.orphaned.errors, equal_to({point: "what"}))
        assert_that(self.wait(), equal_to(["down b", "down a"]))

    def end_with_bug(self, datum: str) -> None:
        """Fail a hook, and raise an exception while its result is examined."""
        with patch(
            "flip.reconciler.per_system.attempts.is_absent", side_effect=ZeroDivisionError("what")
        ):
            self.end(datum, success=False)

    def test_bug_in_one_release_is_logged_reported_and_retried(self) -> None:
        self.orphaned.act()
        self.end_with_bug("b")
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        assert_that(self.wait(), equal_to(["down b", "down a"]))
        self.end("a")
        assert_that(self.orphaned.claims(), equal_to({"old": {"b": Phase.UNSURE}}))
        assert_that(self.orphaned.errors, equal_to({("old", "b"): "what"}))
        assert_that([self.orphaned.hook_began, self.wait(0.49)], equal_to([None, []]))
        assert_that(self.wait(0.02), equal_to(["down b"]))
        self.end("b")
        assert_that([self.orphaned.claims(), self.orphaned.errors], equal_to([{}, {}]))

    def test_retry_after_a_bug_waits_for_the_rest_of_the_batch(self) -> None:
        """Two hooks never run for one data point."""
        first, second = "10.0.0.1", "10.0.0.2"
        self.orphaned.remember(
            Held("old", datum, Phase.HELD, ("address",), "{}", (datum,))
            for datum in (first, second)
        )
        self.orphaned.act()
        assert_that(self.wait(), has_length(2))
        self.end_with_bug(first)
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        assert_that(self.wait(60), empty())
        self.end(second)
        assert_that(self.wait(0.5), equal_to([f"down {first}"]))

    def test_bug_before_the_first_release_is_logged_and_retried(self) -> None:
        with patch.object(Hook, "of_record", side_effect=ZeroDivisionError):
            self.orphaned.act()
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        assert_that(self.wait(0.5), equal_to(["down b"]))

    def test_stop_starts_no_further_hook(self) -> None:
        self.orphaned.act()
        self.wait()
        self.orphaned.stop()
        self.end(self.hooks.calls[0].datum)
        assert_that([self.wait(60), self.clock.getDelayedCalls()], equal_to([[], []]))

    def test_stop_cancels_the_next_retry(self) -> None:
        self.orphaned.act()
        for _ in "ab":
            self.end(self.hooks.calls[-1].datum, success=False)
            self.wait()
        self.orphaned.stop()
        assert_that(self.clock.getDelayedCalls(), empty())

    def test_thousands_of_orphans_are_released_with_few_log_lines(self) -> None:

        class Quick:
            def run(self, call: HookCall) -> Deferred[HookResult]:
                return succeed(HookResult(0.0))

        orphaned = OrphanedResources("me", self.clock, self.scheduler, self.journal, Quick())
        with capturedLogs() as logs:
            orphaned.remember(held(str(number)) for number in range(2000))
        assert_that(logs, has_length(21))
        assert_that(formatEvent(logs[-1]), contains_string("2000"))
        orphaned.act()
        self.clock.pump([0] * 2000)
        assert_that(orphaned.claims(), empty())
