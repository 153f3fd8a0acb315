"""Tests for `DeviceKeeper` and `Fencing` with a watchdog device that refuses an operation."""

from hamcrest import assert_that, contains_string, equal_to, has_key, none
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from flip.guard.fence import DeviceState, UnusableDevice
from flip.guard.fencing import DeviceAccess, Fencing
from flip.guard.remote import RemoteGuard
from flip.simulation.watchdog import DEVICE, WatchdogHandle
from tests.unit.guard.fakes import FakeLink
from tests.unit.guard.fenced_host import LEASE, TIMEOUT, Host
from tests.unit.guard.harness import A, FakeLock


def refuse(*arguments):
    raise UnusableDevice("refused")


class KeeperErrorTests(SynchronousTestCase):
    """A host with a lease on one data point."""

    def setUp(self):
        self.host = Host()
        self.host.renew(A)

    def expect_survival(self):
        for _ in range(2 * TIMEOUT):
            self.host.renew(A)
            self.host.run(1)
        assert_that((self.host.is_reset, self.host.device.armed), equal_to((False, True)))

    def test_device_that_cannot_be_opened_admits_nothing_and_leaves_no_record(self):
        """With a record, a successor would take a different program's device for its own."""
        self.patch(WatchdogHandle, "open", refuse)
        assert_that(self.host.acquire(A), contains_string("refused"))
        assert_that(self.host.device.arming, none())

    def test_successor_keeps_the_record_and_retries_before_the_reset(self):
        self.host.acquire(A)
        fault = self.patch(WatchdogHandle, "open", refuse)
        self.host.replace()
        self.host.run(TIMEOUT - 0.5)
        fault.restore()
        self.expect_survival()

    def test_failed_keepalive_is_retried_before_the_reset(self):
        self.host.acquire(A)
        fault = self.patch(WatchdogHandle, "feed", refuse)
        self.host.run(TIMEOUT - 0.2)
        fault.restore()
        self.expect_survival()

    def test_fenced_data_point_is_refused_once_no_device_is_configured(self):
        self.host.keeper.use(None, TIMEOUT)
        assert_that(self.host.acquire(A), contains_string("not armed"))


class FencingErrorTests(SynchronousTestCase):
    """The daemon's view of the device."""

    def setUp(self):
        self.host = Host()
        self.access = DeviceAccess(WatchdogHandle(self.host.device), lambda configured: DEVICE)

    def fencing(self):
        return Fencing(lambda: self.host.agenda.now, self.access)

    def test_missing_device_excludes_the_system_before_a_guard_has_tried_it(self):
        self.host.device.defect = "missing"
        fencing = self.fencing()
        fencing.switch(None, {"ip": LEASE})
        assert_that(fencing.problems(), has_key("ip"))

    def test_timeout_that_the_driver_has_rounded_up_too_far_excludes_the_system(self):
        fencing = self.fencing()
        fencing.switch(None, {"ip": LEASE})
        assert_that(fencing.problems(), equal_to({}))
        self.host.device.timeout = 30
        fencing.reported(DeviceState(False, 30, TIMEOUT, None))
        assert_that(fencing.problems(), has_key("ip"))

    def test_device_that_was_left_armed_counts_even_if_it_cannot_be_inspected(self):
        self.host.renew(A)
        self.host.acquire(A)
        self.patch(WatchdogHandle, "inspect", refuse)
        assert_that(self.fencing().armed, equal_to(True))

    def test_daemon_holds_the_device_until_the_reset_during_a_shutdown(self):
        """systemd would open a freed device, and postpone the reset."""
        clock = Clock()
        guard = RemoteGuard(clock, FakeLink, None, FakeLock(), 1.0, self.access)
        guard.use_device(None, {"ip": LEASE})
        keeper = guard.fencing.keeper
        keeper.use(DEVICE, TIMEOUT)
        keeper.extend({A: LEASE})
        assert_that(keeper.admit(A), none())
        guard.host_stopping()
        while clock.seconds() < LEASE:
            clock.advance(0.1)
            keeper.act(locked=True)
        assert_that(keeper.holds_device, equal_to(True))
