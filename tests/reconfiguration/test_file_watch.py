"""The watch of the configuration file outlives an unexpected exception."""

from hamcrest import assert_that, equal_to, has_key, has_length

from flip.reconfiguration import file_watch
from tests.reconfiguration.case import ReconfigurationCase, with_data


def broken(*args):
    raise ZeroDivisionError


class UnexpectedErrorTests(ReconfigurationCase):
    def test_watch_logs_a_lasting_error_once_and_recovers(self):
        world = self.running()
        self.restart("n0", with_data(self.file, "d0"))
        assert_that(self.alarms("n0"), has_key("config-uncommitted"))
        patch = self.patch(file_watch, "compare", broken)
        world["n0"].file = self.file
        world.run(3 * file_watch.RETRY)
        assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
        patch.restore()
        world.run(2 * file_watch.RETRY)
        assert_that(self.alarms("n0"), equal_to({}))

    def test_error_that_returns_after_a_recovery_is_logged_again(self):
        world = self.running()
        self.restart("n0", with_data(self.file, "d0"))
        for datum in ("d1", "d2"):
            patch = self.patch(file_watch, "compare", broken)
            world["n0"].file = with_data(self.file, datum)
            world.run(file_watch.RETRY)
            assert_that(self.flushLoggedErrors(ZeroDivisionError), has_length(1))
            patch.restore()
            world.run(2 * file_watch.RETRY)
