"""Tests for `flip.process.host_shutdown`."""

from pathlib import Path

from hamcrest import assert_that, empty, equal_to
from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.process.host_shutdown import INTERVAL, HostShutdownWatch, host_is_stopping


class HostShutdownTests(SynchronousTestCase):
    def test_systemd_decides_with_the_nologin_file_as_fallback(self):
        no_login = Path(self.mktemp())
        queries = (["echo", "stopping"], ["echo", "starting"], ["false"], ["/absent"])
        found = [host_is_stopping(query, no_login) for query in queries]
        assert_that(found, equal_to([True, False, False, False]))
        no_login.touch()
        found = [host_is_stopping(query, no_login) for query in queries]
        assert_that(found, equal_to([True, False, True, True]))

    def test_shutdown_that_begins_later_is_detected_once(self):
        clock, answers, detected = Clock(), iter([False, False, True]), []
        HostShutdownWatch(clock, lambda: succeed(next(answers)), lambda: detected.append(1)).start()
        clock.pump([INTERVAL] * 5)
        assert_that(detected, equal_to([1]))

    def test_answer_after_stop_schedules_nothing(self):
        clock, answer = Clock(), Deferred()
        watch = HostShutdownWatch(clock, lambda: answer, self.fail)
        watch.start()
        clock.advance(INTERVAL)
        watch.stop()
        answer.callback(False)
        assert_that(clock.getDelayedCalls(), empty())
