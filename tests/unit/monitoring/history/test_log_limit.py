"""Tests for `flip.monitoring.history.log_limit`."""

from hamcrest import assert_that, contains_string, equal_to, has_item, has_length, less_than
from twisted.internet.task import Clock
from twisted.logger import LogLevel, capturedLogs, formatEvent
from twisted.trial.unittest import SynchronousTestCase

from flip.base import log
from flip.monitoring.history.log_limit import ALLOWANCE, GRACE, HOUR, LIFTED, LogLimit

_log = log.Logger()


class LogLimitTests(SynchronousTestCase):
    def setUp(self):
        self.clock = Clock()
        self.limit = LogLimit(self.clock.seconds)
        log.set_limit(self.limit.admits)
        self.addCleanup(log.set_limit, None)
        self.logs = self.enterContext(capturedLogs())
        self.attempt = 0

    def flood(self, seconds, extra="db: retrying"):
        """Fail every 10 s, and return the lines that were logged."""
        self.logs.clear()
        for _ in range(int(seconds / 10)):
            self.clock.advance(10)
            self.attempt += 1
            _log.warn("db: alive failed (attempt {number}): exit status 1", number=self.attempt)
            _log.info(extra, number=self.attempt)
        return [formatEvent(event) for event in self.logs]

    def is_logged(self, level, text):
        self.logs.clear()
        _log.emit(level, text)
        return text in map(formatEvent, self.logs)

    def test_beginning_of_a_failure_is_logged_in_full(self):
        assert_that(self.flood(GRACE), has_length(60))

    def test_each_later_hour_has_a_sample_and_notices(self):
        self.flood(600)
        for _ in range(3):
            lines = self.flood(HOUR)
            assert_that(lines, has_length(ALLOWANCE + 6))
            assert_that(lines, has_item(contains_string("omitted 120 repeated lines")))

    def test_notice_has_the_level_of_the_worst_omitted_line(self):
        _log.info("db: retrying")
        self.flood(1200)
        self.flood(1200)
        assert_that({event["log_level"] for event in self.logs}, equal_to({LogLevel.warn}))

    def test_lines_that_differ_each_time_are_limited_too(self):
        for extra in ("db: alive output: tmp{number}x", "db: d{number} is assigned to n1"):
            self.flood(600, extra)
            assert_that(len(self.flood(HOUR, extra)), less_than(60))

    def test_new_failures_and_other_systems_are_logged(self):
        self.flood(900, "db: alive output: tmp{number}x")
        lines = [(LogLevel.warn, "db: alive failed (attempt 1): exit status 2")]
        lines += [(LogLevel.warn, f"db: 10.0.0.{number} is missing") for number in range(30)]
        lines += [(LogLevel.info, "web: retrying")]
        for level, text in lines:
            assert_that(self.is_logged(level, text), text)

    def test_news_lifts_the_limit_briefly_and_restores_the_preceding_lines(self):
        self.flood(900)
        self.logs.clear()
        self.limit.lift()
        assert_that(self.logs, has_length(2))
        assert_that(self.is_logged(LogLevel.info, "db: retrying"))
        self.clock.advance(LIFTED)
        assert_that(not self.is_logged(LogLevel.info, "db: retrying"))

    def test_later_incident_is_logged_in_full(self):
        self.flood(900)
        self.clock.advance(HOUR)
        assert_that(self.flood(GRACE), has_length(60))

    def test_debugging_omits_nothing(self):
        log.set_level("debug")
        self.addCleanup(log.set_level, "info")
        assert_that(self.flood(900), has_length(180))
