"""The watch of the configuration file goes on for as long as it is needed."""

from hamcrest import assert_that, equal_to, has_key, has_length

from flip.node.reconfiguration import file_watch
from flip.simulation.host import SimulatedHost
from tests.unit.node.reconfiguration.case import ReconfigurationCase, with_data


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


class FormerAddressTests(ReconfigurationCase):
    def test_file_of_an_invitation_is_watched_until_it_has_the_address(self):
        """Such a file never counts as behind the cluster."""
        self.patch(SimulatedHost, "finds_id_by_address", lambda host, id, file: True)
        world = self.running()
        servers = {
            id: {"ip": one["ip"], "port": one["port"]} for id, one in self.file["servers"].items()
        }
        outdated = servers | {"n1": servers["n1"] | {"ip": "10.0.0.99"}}
        self.restart("n1", {"key": self.file["key"], "servers": outdated})
        world.run(10)
        assert_that(self.alarms("n1"), has_key("server-address-outdated"))
        world["n1"].file = {"key": self.file["key"], "servers": servers}
        world.run(2 * file_watch.SLOW_PAUSE)
        assert_that(self.alarms("n1"), equal_to({}))
