"""Tests for `flip.reconciler.per_system.hook_log`."""

from __future__ import annotations

from hamcrest import assert_that, equal_to, has_length, string_contains_in_order
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.base.abbreviation import LISTED
from flip.reconciler.per_system.hook_log import GAP, HookLog

SHOWN = (LogLevel.info, LogLevel.error)


class HookLogTests(SynchronousTestCase):
    """The log lines for completed hooks."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.hook_log = HookLog("ip", self.clock)

    def lines(self, due: int, failing: int = 0) -> list[str]:
        """Return the log of `due` simultaneous hooks, of which the first `failing` fail."""
        with capturedLogs() as logs:
            for number in range(due):
                self.clock.advance(0.01)
                if number < failing:
                    self.hook_log.failed("alive", f"d{number}", 1, "no", due - number)
                else:
                    self.hook_log.done("alive", f"d{number}", 0.02, due - number)
            self.hook_log.idle()
        return [formatEvent(event) for event in logs if event["log_level"] in SHOWN]

    def test_success_is_logged_with_its_duration(self) -> None:
        assert_that(self.lines(1), equal_to(["ip: alive d0 done in 20 ms"]))

    def test_failure_is_logged_with_its_reason(self) -> None:
        assert_that(self.lines(1, 1), equal_to(["ip: alive d0 failed (attempt 1): no"]))

    def test_few_hooks_get_a_line_each(self) -> None:
        assert_that(self.lines(LISTED), has_length(LISTED))

    def test_many_hooks_get_one_summary(self) -> None:
        line = "ip: alive done for 500 data points in 5.0 s; the longest took 20 ms"
        assert_that(self.lines(500), equal_to([line]))

    def test_first_failures_are_listed_and_the_summary_counts_all(self) -> None:
        lines = self.lines(500, failing=100)
        assert_that(lines, has_length(LISTED + 1))
        counts = string_contains_in_order("ip: alive", " 400 ", "failed", " 100 ", " 5.0 s")
        assert_that(lines[-1], counts)

    def test_stepwise_handover_gets_one_summary(self) -> None:
        """The summary is logged even if the remaining steps never come."""
        with capturedLogs() as logs:
            for _ in range(3):
                for number in range(50):
                    self.hook_log.done("alive", f"d{number}", 0.0, 50)
                self.hook_log.idle(more=True)
                self.clock.advance(GAP / 2)
            self.clock.advance(GAP)
        lines = [formatEvent(event) for event in logs if event["log_level"] in SHOWN]
        (line,) = lines
        assert_that(line, string_contains_in_order("ip: alive", " 150 ", " 1.0 s", " 0 ms"))

    def test_hooks_are_listed_again_after_a_summary(self) -> None:
        self.lines(500)
        assert_that(self.lines(2), has_length(2))

    def test_alive_and_down_share_one_summary(self) -> None:
        with capturedLogs() as logs:
            for number in range(30):
                self.hook_log.done(
                    "down" if number % 3 else "alive", str(number), 0.01, 30 - number
                )
            self.hook_log.idle()
        shown = [formatEvent(event) for event in logs if event["log_level"] in SHOWN]
        assert_that(shown, has_length(1))
        counts = string_contains_in_order("ip: alive", " 10 ", "down", " 20 ", " 0.0 s")
        assert_that(shown[0], counts)
